//! With a fault that never heals, an operation completes, or status names the cause.

#![cfg(test)]

use guestcluster_api::conditions::ConditionType::{Reconciling, Stalled};
use guestcluster_api::restore::RestorePhase;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::{Fault, RestoreKind, Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

const fn inject(fault: Fault) -> Step {
    Step::Inject(fault, true)
}

/// Each fault, with the words that name it.
const FAULTS: &[(Step, &str)] = &[
    (inject(Fault::ImageBroken), "manifest unknown"),
    (inject(Fault::ClonesHang), "-root: Pending"),
    (inject(Fault::NoLoadBalancer), "no load balancer address"),
    (inject(Fault::MigrationsHang), "to finish migrating"),
    (inject(Fault::MigrationsFail), "migration"),
    (inject(Fault::NoMigrationPolicies), "MigrationPolicy"),
    (inject(Fault::GuestUnreachable), "does not answer"),
    (inject(Fault::VolumesHidden), "PersistentVolume"),
    (inject(Fault::BackupUnreadable), "the backup is unreadable"),
    (inject(Fault::VmiQuota), "exceeded quota"),
    (inject(Fault::ZoneFull), "nodes are available"),
    (inject(Fault::MountsFail), "MountVolume.SetUp failed"),
    (inject(Fault::MirrorDown), "https://mirror.example.com"),
    (Step::KillHost(0), "host-1"),
    (Step::Stop(usize::MAX), "stopped"),
    (Step::BreakBootstrap(true), "preKubeadmCommands"),
    (Step::BreakStorageClass(true), "StorageClass"),
];

fn is_done(world: &World) -> bool {
    let mut vmis = world.observe().vmis.into_values();
    world.is_ready()
        && world.is_up_to_date()
        && world.endpoint_serves()
        && !(world.is_true(Reconciling) || world.is_true(Stalled))
        && matches!(
            world.requested_restore(),
            None | Some(RestorePhase::Completed)
        )
        && vmis.all(|vmi| vmi.evicted_from.is_none())
}

#[rstest]
#[case::create(None)]
#[case::scale(Some(Step::AddWorker))]
#[case::upgrade(Some(Step::Upgrade(4)))]
#[case::bake(Some(Step::RemoveImage))]
#[case::drain(Some(Step::Drain(0)))]
#[case::restore(Some(Step::Restore(RestoreKind::Plain)))]
#[case::resume(Some(Step::Hibernate(false)))]
fn completes_or_names_the_cause(#[case] operation: Option<Step>) {
    let spec = cluster("prod").control_plane(1).workers("general", 1);
    let mut guest = World::new(0, spec.without_cni().migratable().build()).single_step();
    if operation.is_some() {
        settle(&mut guest);
        guest.step(Step::Backup);
        guest.step(Step::Hibernate(operation == Some(Step::Hibernate(false))));
        settle(&mut guest);
    }
    let mut silent = Vec::new();
    for (fault, cause) in FAULTS {
        let mut world = guest.clone();
        for step in std::iter::once(*fault).chain(operation) {
            world.step(step);
        }
        settle(&mut world);
        // Past every timeout, whose message could displace the cause.
        world.skip(SignedDuration::from_hours(2));
        settle(&mut world);
        assert_eq!(world.violations(), [""; 0], "{fault:?}");
        let conditions = world.status().conditions.into_iter();
        let lines = conditions.map(|c| format!("\n{} {}: {}", c.type_, c.reason, c.message));
        let restore = world.status().restore.and_then(|restore| restore.message);
        let text = lines.chain(restore).collect::<Vec<_>>().concat();
        if !(is_done(&world) || text.contains(cause)) {
            silent.push(format!("=== {fault:?}{text}"));
        }
    }
    assert!(silent.is_empty(), "{}", silent.join("\n"));
}
