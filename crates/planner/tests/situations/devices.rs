//! Machines with GPUs or other host devices.

use guestcluster_api::conditions::Reason;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::spec::{Device, DeviceKind};
use guestcluster_capacity::Quantity;
use guestcluster_planner::model::action::{Action, Kind, Plan};
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{ReconcileFault, World};

use super::{MAX_TICKS, assert_plan, world};

const GPU: &str = "nvidia.com/GA102GL_A10";
const MACHINE: &str = "prod-gpu-1";

/// Returns a migratable cluster with one GPU worker.
fn prod() -> ClusterBuilder {
    let cluster = cluster("prod").control_plane(3).workers("gpu", 1);
    cluster.migratable().with(|spec| {
        spec.workers[0].devices = vec![Device {
            device_name: GPU.to_owned(),
            kind: DeviceKind::Gpu,
            count: 1,
        }];
    })
}

/// Gives the first hosts these numbers of GPUs.
fn with_gpus(gpus: &[u64]) -> World {
    let mut world = world(prod().build());
    world.set_n_plus_one(true);
    for (host, number) in world.infra_mut().hosts.iter_mut().zip(gpus) {
        host.allocatable
            .insert(GPU.into(), Quantity::units(*number));
    }
    world
}

fn settled(gpus: &[u64]) -> World {
    let mut world = with_gpus(gpus);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

fn host_of(world: &World) -> Option<String> {
    world.observe().vmis.get(MACHINE)?.host.clone()
}

/// Returns a condition's status, reason and message.
fn condition(world: &World, type_: &str) -> (String, String, String) {
    let mut all = world.status().conditions.into_iter();
    let found = all.find(|condition| condition.type_ == type_);
    found.map_or_else(Default::default, |c| (c.status, c.reason, c.message))
}

fn migrates(action: &Action) -> bool {
    let of_machine = |name: &str| name.starts_with(MACHINE);
    matches!(action, Action::Create(object) if object.kind == Kind::Migration && of_machine(&object.name))
}

#[test]
fn reports_device_pool_as_not_migratable() {
    let (status, reason, message) = condition(&settled(&[1, 1]), "LiveMigratable");
    assert_eq!((&*status, &*reason), ("False", "NotMigratable"));
    assert_eq!(
        message,
        "Machines in pool gpu (nvidia.com/GA102GL_A10) use host devices and cannot live-migrate. A \
         host drain restarts them on another host with free devices. Other machines can live-migrate"
    );
}

#[test]
fn restarts_on_host_with_free_device() {
    let mut world = settled(&[1, 1]);
    let source = host_of(&world).unwrap_or_default();
    world.start_maintenance(&source, CapacityPolicy::Enforce);
    let is_moved = |world: &World| host_of(world).is_some_and(|host| host != source);
    let ended = world.run_until(MAX_TICKS, |world, plan: &Plan| {
        plan.actions.iter().any(migrates) || is_moved(world)
    });
    assert!(ended && is_moved(&world), "{}", world.log());
    assert!(
        ["host-1", "host-2"]
            .map(String::from)
            .contains(&host_of(&world).unwrap_or_default())
    );
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

/// A future KubeVirt release may report such a VMI as migratable.
#[test]
fn never_migrates_machine_with_devices() {
    let mut world = settled(&[1, 1]);
    let source = host_of(&world).unwrap_or_default();
    world.start_maintenance(&source, CapacityPolicy::Enforce);
    let mut observed = world.observe();
    for vmi in observed.vmis.values_mut() {
        vmi.migratable = guestcluster_planner::model::observed::Migratable::Yes;
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!plan.actions.iter().any(migrates), "{:#?}", plan.actions);
    let drains =
        |action: &Action| matches!(action, Action::SetDrain { node, .. } if node == MACHINE);
    assert!(plan.actions.iter().any(drains), "{:#?}", plan.actions);
}

#[test]
fn eviction_waits_for_free_device() {
    let mut world = settled(&[1]);
    let source = host_of(&world).unwrap_or_default();
    world.start_maintenance(&source, CapacityPolicy::Enforce);
    world.run_until(50, |_, _| false);
    assert_eq!(host_of(&world), Some(source));
    let (plan, _) = world.dry_run();
    let is_blocked = |blocker: &guestcluster_planner::model::action::Blocker| {
        let named = blocker
            .message
            .contains(&format!("has 0 {GPU} allocatable, the machine needs 1"));
        blocker.reason == Reason::NoOtherHost && blocker.message.starts_with(MACHINE) && named
    };
    assert!(plan.blockers.iter().any(is_blocked), "{:#?}", plan.blockers);
}

#[test]
fn n_plus_one_accounts_for_devices() {
    let (status, reason, message) = condition(&settled(&[1]), "CapacityAvailable");
    assert_eq!((&*status, &*reason), ("False", "HostLossNotSurvived"));
    assert!(
        message.contains(&format!("no host fits tenant-a/{MACHINE}")),
        "{message}"
    );
    assert!(message.contains(&format!("1 {GPU}")), "{message}");
    let (status, ..) = condition(&settled(&[1, 1]), "CapacityAvailable");
    assert_eq!(status, "True");
}

#[test]
fn reports_unavailable_device() {
    let mut world = with_gpus(&[]);
    world.run_until(MAX_TICKS, |world, _| {
        let vmi = &world.observe().vmis;
        vmi.get(MACHINE)
            .is_some_and(|vmi| vmi.unschedulable.is_some())
    });
    world.reconcile(ReconcileFault::None);
    let (status, reason, message) = condition(&world, "PlacementHealthy");
    assert_eq!((&*status, &*reason), ("False", "Unschedulable"));
    assert!(
        message.contains(&format!("no host offers {GPU}")),
        "{message}"
    );
}

#[test]
fn rolls_delete_first_without_spare_device() {
    let mut world = settled(&[1]);
    world.edit(|cluster| {
        let pool = &mut cluster.spec.workers[0];
        pool.machine.cpu = 5;
        pool.rollout.max_unavailable = 1;
    });
    world.reconcile(ReconcileFault::None);
    assert_plan!("devices_roll_delete_first", world);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(condition(&world, "UpToDate").0, "True");
}
