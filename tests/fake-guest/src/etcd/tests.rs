use std::collections::BTreeSet;

use super::*;

struct Running(BTreeSet<&'static str>, Instant);

impl Connectivity for Running {
    fn since(&self, machine: &str) -> Option<Instant> {
        self.0.contains(machine).then_some(self.1)
    }
}

const TIMING: EtcdTiming = EtcdTiming {
    election: Duration::from_secs(1),
    health: Duration::from_secs(5),
    sync: Duration::from_secs(1),
};

fn member(id: u64, learner: bool, start: Instant) -> Member {
    Member {
        id,
        machine: format!("m{id}"),
        peer_url: format!("https://10.0.0.{id}:2380"),
        learner,
        started: Some(start),
    }
}

fn three_members(start: Instant) -> Etcd {
    let mut etcd = Etcd::new(7, member(1, false, start));
    etcd.members.push(member(2, false, start));
    etcd.members.push(member(3, false, start));
    etcd
}

fn env(connectivity: &Running, after: u64) -> Environment<'_> {
    Environment {
        connectivity,
        timing: TIMING,
        now: connectivity.1 + Duration::from_secs(after),
    }
}

#[test]
fn rejects_changes_without_quorum() {
    let start = Instant::now();
    let one = Running(["m1"].into(), start);
    let mut etcd = three_members(start);
    etcd.elect(&one, TIMING, start);
    assert_eq!(etcd.leader, None);
    assert_eq!(etcd.remove(3, 1, env(&one, 9)), Err(TIMED_OUT));
}

#[test]
fn elects_new_leader() {
    let start = Instant::now();
    let two = Running(["m2", "m3"].into(), start);
    let mut etcd = three_members(start);
    etcd.elect(&two, TIMING, start);
    assert_eq!(etcd.leader, None);
    etcd.elect(&two, TIMING, start + TIMING.election);
    assert_eq!((etcd.leader, etcd.term), (Some(2), 3));
}

#[test]
fn allows_one_learner_and_promotes_it_in_sync() {
    let start = Instant::now();
    let all = Running(["m1", "m2", "m3", "m4"].into(), start);
    let mut etcd = three_members(start);
    let fourth = member(4, true, start);
    let early = env(&all, 1);
    assert_eq!(etcd.add(fourth.clone(), 1, early), Err(UNHEALTHY));
    let later = env(&all, 6);
    assert_eq!(etcd.add(fourth.clone(), 1, later), Ok(()));
    assert_eq!(etcd.add(fourth, 1, later), Err(EXISTS));
    let fifth = member(5, true, start);
    assert_eq!(etcd.add(fifth, 1, later), Err(TOO_MANY_LEARNERS));
    assert_eq!(etcd.promote(4, env(&all, 0)), Err(NOT_READY));
    assert_eq!(etcd.promote(4, env(&all, 1)), Ok(()));
    assert_eq!(etcd.promote(4, env(&all, 1)), Err(NOT_A_LEARNER));
}

#[test]
fn rejects_removal_that_risks_quorum() {
    let start = Instant::now();
    let two = Running(["m1", "m2"].into(), start);
    let mut etcd = three_members(start);
    assert_eq!(etcd.remove(2, 1, env(&two, 9)), Err(UNHEALTHY));
    assert_eq!(etcd.remove(3, 1, env(&two, 9)), Ok(()), "it is down");
    assert_eq!(etcd.remove(3, 1, env(&two, 9)), Err(NO_SUCH_MEMBER));
}

#[test]
fn single_member_accepts_learner_immediately() {
    let start = Instant::now();
    let one = Running(["m1"].into(), start);
    let mut etcd = Etcd::new(7, member(1, false, start));
    assert_eq!(etcd.add(member(2, true, start), 1, env(&one, 0)), Ok(()));
}

#[test]
fn newly_connected_peers_are_unhealthy() {
    let start = Instant::now();
    let all = Running(["m1", "m2", "m3"].into(), start);
    let mut etcd = three_members(start);
    assert_eq!(etcd.remove(3, 1, env(&all, 1)), Err(UNHEALTHY), "too soon");
    assert_eq!(etcd.remove(3, 1, env(&all, 6)), Ok(()));
}

#[test]
fn rejects_removing_last_member() {
    let start = Instant::now();
    let one = Running(["m1"].into(), start);
    let mut etcd = Etcd::new(7, member(1, false, start));
    assert_eq!(etcd.remove(1, 1, env(&one, 9)), Err(NOT_STARTED));
}

#[test]
fn transfers_only_from_leader_to_voter() {
    let start = Instant::now();
    let all = Running(["m1", "m2", "m3"].into(), start);
    let mut etcd = three_members(start);
    assert_eq!(etcd.transfer(2, 3, env(&all, 0)), Err(NOT_LEADER));
    assert_eq!(etcd.transfer(1, 9, env(&all, 0)), Err(BAD_TRANSFEREE));
    assert_eq!(etcd.transfer(1, 3, env(&all, 0)), Ok(()));
    assert_eq!(etcd.leader, Some(3));
}

#[test]
fn metrics_show_connected_peers() {
    let start = Instant::now();
    let two = Running(["m1", "m2"].into(), start);
    let (mut etcd, local) = (three_members(start), member(1, false, start));
    let body = serde_json::Value::Null;
    let reply = crate::gateway::handle(&mut etcd, &local, env(&two, 2), "/metrics", &body, 0);
    let expected = r#"etcd_network_peer_received_bytes_total{From="2"} 2000
etcd_network_peer_received_bytes_total{From="3"} 0
"#;
    let crate::reply::Reply::Text(200, text) = reply else {
        panic!("{reply:?}");
    };
    let peers = text
        .lines()
        .filter(|line| line.contains("peer_received_bytes"));
    assert_eq!(peers.collect::<Vec<_>>().join("\n"), expected.trim_end());
}
