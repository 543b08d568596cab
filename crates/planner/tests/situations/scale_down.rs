//! Which machine a scale-down removes.

use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use rstest::rstest;

use super::{MAX_TICKS, prod, settled, until, until_planned};

fn removed(plan: Plan) -> Vec<String> {
    plan.removals.unwrap_or_default().into_keys().collect()
}

#[test]
fn removes_marked_then_cordoned_then_unready_workers() {
    let mut world = settled(cluster("prod").workers("w", 4).build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 3);
    world.node_mut("prod-w-2").unwrap().ready = false;
    assert_eq!(removed(world.dry_run().0), ["prod-w-2"]);
    world.node_mut("prod-w-3").unwrap().unschedulable = true;
    assert_eq!(removed(world.dry_run().0), ["prod-w-3"]);

    let mut observed = world.observe();
    observed.vms.get_mut("prod-w-1").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run_with(&observed).0), ["prod-w-1"]);
    world.node_mut("prod-w-4").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run().0), ["prod-w-4"]);
}

#[test]
fn removes_marked_member_unless_another_is_unready() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.control_plane.replicas = 1);
    world.node_mut("prod-cp-3").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run().0), ["prod-cp-3"]);
    world.node_mut("prod-cp-2").unwrap().ready = false;
    assert_eq!(removed(world.dry_run().0), ["prod-cp-2"]);
}

#[test]
fn rollout_starts_with_cordoned_worker() {
    let mut world = settled(cluster("prod").workers("w", 2).build());
    world.node_mut("prod-w-2").unwrap().unschedulable = true;
    world.edit(|cluster| {
        cluster.spec.workers[0].machine.cpu = 2;
        cluster.spec.workers[0].rollout.max_unavailable = 1;
    });
    assert_eq!(removed(world.dry_run().0), ["prod-w-2"]);
}

/// Scales a pool of one up, until the join of the new machine is interrupted or under way.
#[rstest]
#[case::failed_worker(|size| cluster("prod").workers("w", size), 2, "prod-w-2", "Failed")]
#[case::booting_worker(|size| cluster("prod").workers("w", size), 2, "prod-w-2", "Booting")]
#[case::failed_member(|size| cluster("prod").control_plane(size), 3, "prod-cp-2", "Failed")]
fn scaling_back_removes_the_new_machine_as_previewed(
    #[case] guest: fn(i32) -> guestcluster_simulator::build::ClusterBuilder,
    #[case] size: i32,
    #[case] new: &str,
    #[case] phase: &str,
) {
    let parse = |world: &World| Desired::parse(world.cluster().unwrap(), &Settings::default());
    let is =
        |world: &World, phase| recorded(&world.status()).any(|m| m.name == new && m.phase == phase);
    let mut world = settled(guest(1).build());
    let before = world.running();
    world.edit(|cluster| cluster.spec = guest(size).build().spec);
    until(&mut world, |world| is(world, "Booting"));
    let mut observed = world.observe();
    if phase == "Failed" {
        let line = "guestcluster: bootstrap failed: kubeadm join".to_owned();
        observed.consoles.insert(new.to_owned(), vec![line]);
    }
    // The backoff of earlier attempts keeps the failed machine.
    let mut status = world.dry_run_with(&observed).1;
    let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now());
    (
        status.control_plane.repairs,
        status.control_plane.last_repair,
    ) = (3, Some(now.clone()));
    for pool in &mut status.workers {
        (pool.repairs, pool.last_repair) = (3, Some(now.clone()));
    }
    if phase == "Failed" {
        world.hang(new);
    }
    let current = parse(&world).unwrap();
    world.edit(|cluster| {
        (cluster.spec, cluster.status) = (guest(1).build().spec, Some(status.clone()));
    });
    assert!(is(&world, phase));

    let change = Change {
        current: Some(&current),
        desired: &parse(&world).unwrap(),
        status: &status,
        observed: None,
    };
    let steps = preview(&change, world.now()).steps;
    assert_eq!(steps.first().map(|step| &*step.machine), Some(new));
    assert!(steps.iter().all(|step| !before.contains(&step.machine)));
    // Well within the backoff of eight minutes.
    assert!(world.run_until_settled(100), "{}", world.log());
    assert_eq!(world.running(), before);
}

#[test]
fn last_disk_of_a_removed_machine_starts_no_new_one_after_status_is_lost() {
    let mut world = settled(prod().build());
    world.step(Step::Scale(1));
    let is_disk = |action: &Action| action.id().starts_with("Delete DataVolume prod-cp-");
    until_planned(&mut world, is_disk);
    world.reconcile(ReconcileFault::None);
    world.step(Step::LoseStatus);
    world.step(Step::Scale(3));
    for _ in 0..5 {
        world.reconcile(ReconcileFault::None);
    }
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn no_machine_boots_from_a_disk_that_is_being_deleted() {
    let mut world = settled(cluster("prod").workers("w", 1).build());
    world.step(Step::DisconnectGuest);
    world.step(Step::AddWorker);
    until(&mut world, |world| {
        world.observe().disks.contains_key("prod-w-2-root")
    });
    world.step(Step::ReconnectGuest);
    let boots = |action: &Action| matches!(action, Action::WriteUserData(_));
    until_planned(&mut world, boots);
    let mut observed = world.observe();
    let disk = observed.disks.get_mut("prod-w-2-root").unwrap();
    disk.meta.deleting = true;
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!plan.actions.iter().any(boots));
    let mut causes = plan.blockers.iter().map(|blocker| &blocker.message);
    assert!(causes.any(|cause| cause.contains("prod-w-2-root to be deleted")));
}
