//! VMs that KubeVirt has paused for an I/O error or for a user.

use guestcluster_planner::model::observed::Pause;
use guestcluster_simulator::world::{Fault, ReconcileFault, World};
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{prod, settled, until, world};

fn run_for_an_hour(world: &mut World) {
    for _ in 0..60 {
        world.advance(30);
        world.reconcile(ReconcileFault::None);
    }
}

#[rstest]
fn a_paused_machine_is_reported_and_never_replaced(
    #[values("prod-general-1", "prod-cp-2")] machine: &str,
    #[values((Pause::StorageError, "StorageError"), (Pause::User, "MachinePaused"))] pause: (
        Pause,
        &str,
    ),
) {
    let mut world = settled(prod().build());
    let before = world.object_names();
    world.pause_vm(machine, Some(pause.0));
    run_for_an_hour(&mut world);
    for type_ in ["Ready", "Stalled"] {
        assert_has(&condition(&world.status(), type_), pause.1);
        assert_has(&condition(&world.status(), type_), machine);
    }
    world.pause_vm(machine, None);
    until(&mut world, World::is_ready);
    assert_eq!(world.object_names(), before);
}

#[test]
fn a_machine_that_stays_unhealthy_after_its_pause_is_replaced() {
    let mut world = settled(prod().build());
    world.pause_vm("prod-general-1", Some(Pause::StorageError));
    run_for_an_hour(&mut world);
    world.pause_vm("prod-general-1", None);
    world.break_node("prod-general-1");
    until(&mut world, |world| !world.has_node("prod-general-1"));
}

#[rstest]
fn the_pause_explains_an_unreachable_guest_and_names_the_volume(
    #[values(false, true)] is_paused: bool,
) {
    let mut world = settled(prod().control_plane(1).build());
    world.pause_vm("prod-cp-1", Some(Pause::StorageError));
    world.set(Fault::GuestUnreachable, true);
    world.edit(|guest| guest.spec.paused = is_paused);
    let mut observed = world.observe();
    let vmi = observed.vmis.entry("prod-cp-1".to_owned()).or_default();
    vmi.warning = Some("IO error at the volume: data".to_owned());
    let status = world.dry_run_with(&observed).1;
    for type_ in ["Ready", "Stalled"] {
        assert_has(&condition(&status, type_), "at the volume: data");
    }
}

#[rstest]
#[case(Pause::User, true)]
#[case(Pause::StorageError, false)]
fn only_a_users_pause_holds_up_a_rollout(#[case] pause: Pause, #[case] is_kept: bool) {
    let mut world = settled(prod().build());
    world.pause_vm("prod-general-1", Some(pause));
    world.edit(|guest| guest.spec.workers[0].machine.cpu += 1);
    run_for_an_hour(&mut world);
    assert_eq!(world.has_node("prod-general-1"), is_kept, "{}", world.log());
}

#[test]
fn a_paused_guest_can_be_deleted() {
    let mut world = settled(prod().build());
    world.pause_vm("prod-cp-1", Some(Pause::StorageError));
    world.delete_cluster();
    until(&mut world, |world| world.observe().vms.is_empty());
}

#[rstest]
#[case::too_slow(None, None, "Failed")]
#[case::longer_timeout(Some(1200), None, "Booting")]
#[case::paused(None, Some(Pause::StorageError), "Booting")]
fn a_bootstrap_gets_the_time_that_kubeadm_needs(
    #[case] timeout: Option<i32>,
    #[case] pause: Option<Pause>,
    #[case] phase: &str,
) {
    let mut world = world(prod().build());
    world.edit(|guest| guest.spec.kubeadm_timeout_seconds = timeout);
    until(&mut world, |world| {
        world
            .observe()
            .vmis
            .values()
            .any(|vmi| vmi.phase == "Running")
    });
    let mut observed = world.observe();
    let vmi = observed.vmis.entry("prod-cp-1".to_owned()).or_default();
    vmi.scheduled_at = vmi
        .scheduled_at
        .map(|placed| placed - std::time::Duration::from_mins(40));
    vmi.pause = pause;
    assert_eq!(
        world.dry_run_with(&observed).1.control_plane.machines[0].phase,
        phase
    );
}
