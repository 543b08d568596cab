//! Which machine is removed, and which must stay.

use guestcluster_api::requests::Request;
use guestcluster_api::restore::RestorePhase;
use guestcluster_simulator::world::ReconcileFault;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::{Edit, Snapshot, control_plane, workers};
use crate::situations::until;

/// Leaves `g-a-3` as the only adopted machine that must leave its host.
fn displace(guest: &mut Snapshot) {
    guest.vm("g-a-2").meta.adopted = true;
    guest.vm("g-a-3").meta.adopted = true;
    guest.evict("g-a-3");
}

#[rstest]
#[case::outdated(|g: &mut Snapshot| g.outdate(&["g-a-2"]))]
#[case::adopted(|g: &mut Snapshot| {
    g.outdate(&["g-a-1", "g-a-2"]);
    g.vm("g-a-2").meta.adopted = true;
})]
#[case::fullest_host(|g: &mut Snapshot| g.vmi("g-a-1").host = Some("host-4".to_owned()))]
#[case::oldest_is_stopped(|g: &mut Snapshot| g.stop("g-a-1"))]
#[case::already_drained(|g: &mut Snapshot| {
    g.record_removal("g-a-1", "Surplus");
    g.record_removal("g-a-2", "Surplus");
    g.drain("g-a-2");
})]
#[case::already_surplus(|g: &mut Snapshot| {
    g.record_removal("g-a-1", "Outdated");
    g.record_removal("g-a-2", "Surplus");
})]
#[case::newest_running_after_a_cancelled_request(|g: &mut Snapshot| {
    g.record("g-a-1", |machine| machine.replacement_requested = true);
    g.stop("g-a-3");
})]
fn scale_down_prefers_another_to_the_oldest(#[case] edit: Edit) {
    let mut guest = workers();
    guest.edit_spec(|spec| spec.workers[0].replicas = 1);
    guest.assert_removes(&["g-a-1 Surplus"]);
    edit(&mut guest);
    guest.assert_removes(&["g-a-2 Surplus"]);
}

#[test]
fn rollout_takes_displaced_then_requested_machines_first() {
    let mut guest = workers();
    guest.outdate(&["g-a-1", "g-a-2", "g-a-3"]);
    guest.edit_spec(|spec| spec.workers[0].rollout.max_unavailable = 1);
    guest.assert_removes(&["g-a-1 Outdated"]);
    guest.world.request(Request::Replace, "g-a-2", true);
    guest.assert_removes(&["g-a-2 Outdated"]);
    displace(&mut guest);
    guest.assert_removes(&["g-a-3 Displaced"]);
}

#[test]
fn removed_pool_frees_a_draining_host_first() {
    let mut guest = workers();
    guest.edit_spec(|spec| drop(spec.workers.remove(0)));
    displace(&mut guest);
    guest.assert_removes(&["g-a-3 Surplus"]);
}

#[rstest]
#[case::worker(workers(), "g-a-2", &[])]
#[case::member(control_plane(3, 3), "g-cp-2", &["g-cp-2 Unhealthy"])]
fn only_workers_wait_for_fencing(
    #[case] mut guest: Snapshot,
    #[case] name: &str,
    #[case] removed: &[&str],
) {
    guest.fail(name);
    guest.assert_removes(&[&format!("{name} Unhealthy")]);
    guest.put_on_dead_host(name);
    guest.assert_removes(removed);
}

#[test]
fn scale_down_during_a_restore_removes_only_machines_without_earlier_data() {
    let mut world = workers().world;
    world.take_backup();
    // This keeps the restore from finishing.
    world.break_node("g-cp-2");
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Joining)
            && world.usable_workers() == 4
            && world.is_idle()
    });
    let observed = world.observe();
    let mut guest = Snapshot { world, observed };
    guest.edit_spec(|spec| spec.workers[0].replicas = 2);
    guest.assert_removes(&[]);

    let mut booting = guest.clone();
    booting.unjoin("g-a-2");
    booting.assert_removes(&["g-a-2 Surplus"]);

    guest.edit_status(|status| {
        let restore = status.restore.as_mut().unwrap();
        restore.last_ordinals.insert("a".to_owned(), 2);
    });
    // The restore first copies its status to the Secrets.
    guest.world.reconcile(ReconcileFault::None);
    guest.observed = guest.world.observe();
    guest.assert_removes(&["g-a-3 Surplus"]);
}

#[test]
fn scale_down_during_a_freeze_keeps_a_replacement_that_has_joined() {
    let mut guest = workers();
    let end = Time(guest.world.now() + SignedDuration::from_hours(1));
    guest.edit_spec(|spec| {
        spec.maintenance.frozen_until = Some(end);
        spec.workers[0].replicas = 1;
    });
    guest.outdate(&["g-a-1", "g-a-2"]);
    guest.assert_removes(&["g-a-1 Surplus"]);
}

#[test]
fn outdated_surge_machine_goes_first_only_if_it_cannot_start() {
    let mut guest = control_plane(4, 3);
    guest.outdate(&["g-cp-1", "g-cp-2", "g-cp-3", "g-cp-4"]);
    guest.record_removal("g-cp-1", "Outdated");
    guest.unjoin("g-cp-4");
    for phase in ["Running", "Scheduling"] {
        phase.clone_into(&mut guest.vmi("g-cp-4").phase);
        guest.assert_removes(&["g-cp-1 Outdated"]);
    }
    let vmi = guest.vmi("g-cp-4");
    (vmi.host, vmi.unschedulable) = (None, Some("Insufficient memory".to_owned()));
    guest.assert_removes(&["g-cp-4 Outdated"]);
}
