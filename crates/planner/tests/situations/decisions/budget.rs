//! When the workers can spare a machine.

use guestcluster_api::requests::Request;
use guestcluster_simulator::world::Step;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::{Edit, Snapshot, workers};

const POOL: [&str; 3] = ["g-a-1", "g-a-2", "g-a-3"];

fn rollout(outdated: &[&str], max_unavailable: i32) -> Snapshot {
    let mut guest = workers();
    guest.outdate(outdated);
    guest.edit_spec(|spec| spec.workers[0].rollout.max_unavailable = max_unavailable);
    guest
}

fn begin_removals(guest: &mut Snapshot, names: &[&str]) {
    for name in names {
        guest.record_removal(name, "Outdated");
        guest.drain(name);
    }
}

/// Shrinks pool `a` to `replicas`, and adds one worker to pool `b`.
fn handover(replicas: i32) -> Snapshot {
    let mut guest = workers();
    guest.edit_spec(|spec| (spec.workers[0].replicas, spec.workers[1].replicas) = (replicas, 2));
    guest
}

#[test]
fn rollout_does_not_count_on_a_restarting_worker() {
    let mut guest = rollout(&POOL, 1);
    begin_removals(&mut guest, &POOL[..1]);
    guest.assert_removes(&["g-a-1 Outdated"]);
    guest.drain("g-a-2");
    guest.assert_removes(&[]);
}

#[rstest]
#[case(&POOL, &[])]
#[case(&POOL[..2], &["g-a-1 Outdated"])]
fn unready_workers_stay_until_the_new_spec_works_in_their_pool(
    #[case] outdated: &[&str],
    #[case] removed: &[&str],
) {
    let mut guest = rollout(outdated, 1);
    guest.node("g-a-1").ready = false;
    guest.node("g-a-2").ready = false;
    guest.assert_removes(removed);
}

#[test]
fn rollout_does_not_select_a_worker_that_is_being_evicted() {
    let mut guest = rollout(&POOL, 2);
    guest.evict("g-a-1");
    guest.assert_removes(&["g-a-2 Outdated"]);
}

#[test]
fn slow_drain_still_counts_against_its_pool() {
    let mut guest = workers();
    guest.edit_spec(|spec| spec.workers[0].replicas = 1);
    guest.record_removal("g-a-1", "Surplus");
    guest.drain("g-a-1");
    guest.world.skip(SignedDuration::from_mins(1));
    guest.assert_removes(&["g-a-1 Surplus"]);
}

#[test]
fn parallel_drains_leave_a_worker_in_their_own_pool() {
    let mut guest = rollout(&POOL, 3);
    begin_removals(&mut guest, &POOL[..2]);
    guest.assert_removes(&["g-a-1 Outdated", "g-a-2 Outdated"]);
}

#[rstest]
#[case::drained(|g: &mut Snapshot| g.drain("g-a-1"), true)]
#[case::just_failed(|g: &mut Snapshot| g.node("g-a-1").ready = false, true)]
#[case::without_vmi(|g: &mut Snapshot| drop(g.observed.vmis.remove("g-a-1")), true)]
#[case::dead_host(|g: &mut Snapshot| {
    g.node("g-a-1").ready = false;
    g.put_on_dead_host("g-a-1");
}, false)]
#[case::one_is_removed(|g: &mut Snapshot| begin_removals(g, &POOL[..1]), false)]
#[case::all_are_removed(|g: &mut Snapshot| begin_removals(g, &POOL), true)]
#[case::itself_unusable(|g: &mut Snapshot| {
    g.drain("g-a-1");
    g.node("g-b-1").ready = false;
}, false)]
fn eviction_waits_for_a_worker_of_another_pool(#[case] edit: Edit, #[case] waits: bool) {
    let mut guest = workers();
    guest.evict("g-b-1");
    edit(&mut guest);
    guest.assert_reports("Evicting g-b-1", true);
    guest.assert_reports("another usable worker", waits);
}

#[test]
fn eviction_waits_for_ten_minutes_in_all() {
    let mut guest = workers();
    guest.evict("g-b-1");
    guest.drain("g-a-1");
    for _ in 0..2 {
        assert_eq!(guest.plan().held_evictions, ["g-b-1"]);
        let next = guest.status();
        guest.edit_status(|status| *status = next);
        guest.world.skip(SignedDuration::from_mins(5));
    }
    assert_eq!(guest.plan().held_evictions, [""; 0]);
}

#[test]
fn requested_restart_waits_for_a_drain_in_another_pool() {
    let mut guest = workers();
    guest.world.request(Request::Restart, "g-b-1", true);
    guest.assert_reports("Restarting g-b-1", true);
    guest.drain("g-a-1");
    guest.assert_reports("g-a-1 is being drained", true);
}

#[test]
fn requested_restart_keeps_the_surplus_of_a_handover() {
    let mut guest = handover(2);
    guest.stop("g-a-1");
    guest.world.request(Request::Restart, "g-a-2", true);
    guest.assert_reports("too few usable workers", true);
}

#[test]
fn handover_makes_room_only_for_a_machine_that_fits() {
    let mut guest = handover(2);
    guest.assert_removes(&[]);
    guest.edit_spec(|spec| spec.workers[1].rollout.max_unavailable = 1);
    guest.assert_removes(&["g-a-1 Surplus"]);
    guest.edit_spec(|spec| spec.workers[1].machine.memory = "2Ti".into());
    guest.assert_removes(&[]);
}

#[test]
fn handover_does_not_wait_for_a_stopped_worker() {
    let mut guest = handover(1);
    guest.stop("g-b-1");
    guest.assert_removes(&["g-a-1 Surplus"]);
}

#[test]
fn handover_outlasts_the_failure_of_one_worker() {
    let mut guest = handover(2);
    guest.node("g-a-2").ready = false;
    guest.assert_removes(&[]);
    guest.guest().nodes.remove("g-a-2");
    guest.assert_removes(&[]);
}

#[test]
fn earlier_scale_down_is_no_handover() {
    let mut guest = handover(2);
    guest.edit_status(|status| status.workers[0].desired_replicas = Some(2));
    guest.assert_removes(&["g-a-1 Surplus"]);
}

#[rstest]
#[case::shrunk(2, false, [(Some(2), true), (Some(2), false)])]
#[case::draining_hosts(0, false, [(Some(0), true), (Some(2), false)])]
#[case::paused(2, true, [(Some(3), false), (Some(1), false)])]
fn status_records_a_handover_once_it_can_begin(
    #[case] replicas: i32,
    #[case] paused: bool,
    #[case] expected: [(Option<u32>, bool); 2],
) {
    let mut guest = handover(replicas);
    guest.world.step(Step::Pause(paused));
    let pools = guest.status().workers.into_iter();
    let found: Vec<_> = pools
        .map(|pool| (pool.desired_replicas, pool.awaits_other_pools))
        .collect();
    assert_eq!(found, expected);
}

#[test]
fn handover_ends_with_its_surplus() {
    let mut guest = workers();
    guest.edit_status(|status| status.workers[0].awaits_other_pools = true);
    assert!(!guest.status().workers[0].awaits_other_pools);
}

#[test]
fn status_records_the_size_of_a_pool_without_machines() {
    let mut guest = workers();
    guest.edit_spec(|spec| spec.workers[1].name = "c".into());
    let mut pools = guest.status().workers.into_iter();
    let pool = pools.find(|pool| pool.name == "c").unwrap();
    assert_eq!(pool.desired_replicas, Some(1));
}
