use guestcluster_capacity::{Launcher, Quantity};

use super::*;

/// Hosts named `host-1`, `host-2`, … running 4-CPU machines.
struct Fixture {
    hosts: Vec<Host>,
    usage: Usage,
    held: Vec<Allocation>,
    apart: bool,
    waiting: Vec<String>,
}

fn requests() -> Requests {
    Launcher::new(4, Quantity::units(8 << 30)).requests()
}

fn host(number: usize, cpus: u64) -> Host {
    let label = |key: &str| (key.to_owned(), "true".to_owned());
    let amount = |name: &str, units| (name.to_owned(), Quantity::units(units));
    Host {
        name: format!("host-{number}"),
        labels: [
            label("kubevirt.io/schedulable"),
            label("kubevirt.io/cpumanager"),
        ]
        .into(),
        ready: true,
        allocatable: [
            amount("cpu", cpus),
            amount("memory", 256 << 30),
            amount("ephemeral-storage", 100 << 30),
            amount("pods", 110),
        ]
        .into(),
        ..Host::default()
    }
}

/// Places one control-plane machine on each of the first hosts.
fn control_plane(cpus: &[u64], machines: &[&str]) -> Fixture {
    let mut fixture = Fixture {
        hosts: (1..).zip(cpus).map(|(n, cpus)| host(n, *cpus)).collect(),
        usage: Usage::default(),
        held: Vec::new(),
        apart: true,
        waiting: Vec::new(),
    };
    for (number, machine) in (1..).zip(machines) {
        fixture.place(machine, number);
    }
    fixture
}

impl Fixture {
    fn place(&mut self, machine: &str, host: usize) {
        let allocation = Allocation {
            machine: machine.to_owned(),
            host: format!("host-{host}"),
            requests: requests(),
        };
        self.usage.allocate(&allocation.host, &allocation.requests);
        self.held.push(allocation);
    }

    /// Adds CPU requests of unrelated Pods to a host.
    fn busy(mut self, host: usize, cpus: u64) -> Self {
        let pods = Requests::new().with("cpu", Quantity::units(cpus));
        self.usage.allocate(&format!("host-{host}"), &pods);
        self
    }

    fn waiting(mut self, machine: &str) -> Self {
        self.waiting.push(machine.to_owned());
        self
    }

    fn replacing(&self, leaving: &str) -> Rollout {
        rollout(&Replacement {
            hosts: &self.hosts,
            usage: &self.usage,
            requirements: &Requirements::default(),
            requests: &requests(),
            held: &self.held,
            apart: self.apart,
            waiting: &self.waiting,
            leaving,
        })
    }
}

const CP: [&str; 3] = ["prod-cp-1", "prod-cp-2", "prod-cp-3"];

#[test]
fn surges_onto_spare_host() {
    let fixture = control_plane(&[8, 8, 8, 8], &CP);
    let host = "host-4".to_owned();
    assert_eq!(fixture.replacing("prod-cp-1"), Rollout::Surge { host });
}

#[test]
fn deletes_first_without_spare_host() {
    let result = control_plane(&[32, 32, 32], &CP).replacing("prod-cp-2");
    assert!(matches!(&result, Rollout::DeleteFirst { host, .. } if host == "host-2"));
    assert_eq!(
        result.to_string(),
        "surge does not fit: host-1 already runs prod-cp-1; host-2 already runs prod-cp-2; host-3 \
         already runs prod-cp-3"
    );
}

#[test]
fn reports_shortage_on_full_spare_host() {
    let fixture = control_plane(&[8, 8, 8, 8], &CP).busy(4, 6);
    assert_eq!(
        fixture.replacing("prod-cp-1").to_string(),
        "surge does not fit: host-1 already runs prod-cp-1; host-2 already runs prod-cp-2; host-3 \
         already runs prod-cp-3; host-4 has 2 cpu free, the machine needs 4.015"
    );
}

#[test]
fn replacement_reuses_released_capacity() {
    let fixture = control_plane(&[5, 5, 5], &CP);
    assert!(matches!(
        fixture.replacing("prod-cp-3"),
        Rollout::DeleteFirst { host, .. } if host == "host-3"
    ));
}

#[test]
fn keeps_machine_if_replacement_fits_nowhere() {
    let mut fixture = control_plane(&[8, 8, 8], &CP);
    fixture.hosts[0].unschedulable = true;
    let result = fixture.replacing("prod-cp-1");
    assert_eq!(
        result.to_string(),
        "the replacement does not fit even after the old machine is deleted: host-1 is cordoned \
         (kubectl uncordon); host-2 already runs prod-cp-2; host-3 already runs prod-cp-3"
    );
    assert!(matches!(result, Rollout::Neither { .. }));
}

#[test]
fn colocated_machine_blocks_replacement() {
    let mut fixture = control_plane(&[32], &["prod-cp-1"]);
    fixture.place("prod-cp-2", 1);
    assert!(matches!(
        fixture.replacing("prod-cp-1"),
        Rollout::Neither { why } if why[0].1 == Refusal::Carries("prod-cp-2".into())
    ));
}

#[test]
fn reserves_capacity_for_pending_machine() {
    let fixture = control_plane(&[8, 8, 8], &CP[..2]).waiting("prod-cp-3");
    assert_eq!(
        fixture.replacing("prod-cp-1").to_string(),
        "surge does not fit: host-1 already runs prod-cp-1; host-2 already runs prod-cp-2; host-3 \
         has capacity only for prod-cp-3, which also needs a host"
    );
    assert!(
        matches!(fixture.replacing("prod-cp-3"), Rollout::DeleteFirst { host, .. } if host == "host-3"),
        "the replacement gets the pending machine's reservation"
    );
}

#[test]
fn migrating_machine_releases_both_hosts() {
    let mut fixture = control_plane(&[5, 5], &["prod-cp-1"]);
    fixture.place("prod-cp-1", 2);
    assert!(matches!(
        fixture.replacing("prod-cp-1"),
        Rollout::DeleteFirst { host, .. } if host == "host-1"
    ));
}

#[test]
fn workers_share_hosts() {
    let mut fixture = control_plane(&[9], &["prod-w-1"]);
    fixture.apart = false;
    let host = "host-1".to_owned();
    assert_eq!(fixture.replacing("prod-w-1"), Rollout::Surge { host });
    let fixture = fixture.busy(1, 2);
    assert_eq!(
        fixture.replacing("prod-w-1").to_string(),
        "surge does not fit: host-1 has 2.985 cpu free, the machine needs 4.015"
    );
}

#[test]
fn reports_no_hosts() {
    assert_eq!(
        control_plane(&[], &[]).replacing("prod-cp-1").to_string(),
        "the replacement does not fit even after the old machine is deleted: there are no hosts"
    );
}
