//! Launcher Pods, guest components and node settings that fail to start or apply.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::model::observed::{Observed, Vmi};
use guestcluster_simulator::world::{Fault, World};

use super::spec::{assert_has, condition};
use super::{prod, settled, until, world};

const ERROR: &str = "exceeded quota";

fn with_rejected_pod(world: &mut World, machine: &str) -> Observed {
    until(world, |world| world.observe().vmis.contains_key(machine));
    let mut observed = world.observe();
    let meta = observed.vmis[machine].meta.clone();
    let vmi = Vmi {
        meta,
        failure: Some(ERROR.to_owned()),
        ..Vmi::default()
    };
    observed.vmis.insert(machine.to_owned(), vmi);
    observed
}

#[test]
fn quotes_rejected_pod_of_first_machine() {
    let mut world = world(prod().build());
    let observed = with_rejected_pod(&mut world, "prod-cp-1");
    assert_has(&condition(&world.dry_run_with(&observed).1, "Ready"), ERROR);
}

#[test]
fn quotes_rejected_pod_of_surge_machine() {
    let mut world = settled(prod().build());
    world.edit(|guest| guest.spec.workers[0].machine.cpu += 1);
    let observed = with_rejected_pod(&mut world, "prod-general-2");
    assert_has(
        &condition(&world.dry_run_with(&observed).1, "UpToDate"),
        ERROR,
    );
}

#[test]
fn rejected_pod_causes_no_remediation() {
    let mut world = settled(prod().build());
    let observed = with_rejected_pod(&mut world, "prod-general-1");
    let status = world.dry_run_with(&observed).1;
    world.edit(|guest| guest.status = Some(status));
    world.advance(200);
    let remediating = condition(&world.dry_run_with(&observed).1, "Remediating");
    assert_has(&remediating, "waits with its disks");
    assert_has(&remediating, ERROR);
}

#[test]
fn quotes_rejected_migration_pod() {
    let mut world = settled(prod().migratable().build());
    world.set(Fault::MigrationsHang, true);
    let host = world.observe().vmis["prod-cp-1"].host.clone().unwrap();
    world.start_maintenance(&host, CapacityPolicy::Warn);
    until(&mut world, |world| !world.observe().migrations.is_empty());
    let mut observed = world.observe();
    for vmi in observed.vmis.values_mut() {
        vmi.warning = Some(ERROR.to_owned());
    }
    assert_has(
        &condition(&world.dry_run_with(&observed).1, "Reconciling"),
        ERROR,
    );
}

#[test]
fn warnings_appear_in_ready_and_outlast_the_console() {
    let mut world = settled(prod().build());
    let mut observed = world.observe();
    observed.component_failure = Some("CoreDNS exited".to_owned());
    let line = "guestcluster: warning: postKubeadmCommands failed".to_owned();
    observed.consoles.insert("prod-cp-2".to_owned(), vec![line]);
    let status = world.dry_run_with(&observed).1;
    assert_has(
        &condition(&status, "Ready"),
        "True Available: CoreDNS exited",
    );
    world.edit(|guest| guest.status = Some(status));
    assert_has(
        &condition(&world.dry_run().1, "Ready"),
        "prod-cp-2: postKubeadmCommands failed",
    );
}
