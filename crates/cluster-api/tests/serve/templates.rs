//! Templates that rely on defaults, instancetypes and CDI.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::{plan, shares_cpus};
use guestcluster_planner::model::n_plus_one::Feasibility;
use serde_json::{Value, json};

use super::kinds;
use super::world::{World, read};

const WORKER: &str = "c-w-1";

/// A worker with this KubevirtMachine spec, after its first reconcile.
fn worker(spec: Value) -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine(WORKER, false);
    world.set_bootstrap_data(WORKER);
    world.machine(WORKER).object.spec = read(spec);
    world.step();
    world
}

fn with_default_strategy(strategy: &str) -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.template(WORKER)["evictionStrategy"] = Value::Null;
    let vmi = world.machine(WORKER).vmi.as_mut().unwrap();
    vmi.spec = read(json!({ "evictionStrategy": strategy }));
    world
}

#[test]
fn a_cluster_wide_external_strategy_drains_the_node() {
    let mut world = with_default_strategy("External");
    world.evict(WORKER);
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn a_cluster_wide_live_migrate_strategy_prevents_a_restart() {
    let mut world = with_default_strategy("LiveMigrate");
    world.vmi_status(WORKER).conditions[1].status = "True".to_owned();
    let drained = (CapacityPolicy::Ignore, Feasibility::Fits);
    world.observed.draining_hosts = [(format!("host-of-{WORKER}"), drained)].into();
    world.step();
    assert_eq!(world.step(), []);
    assert_eq!(world.reason(WORKER, "HostLeft"), "Staying");
}

#[test]
fn an_empty_vm_namespace_is_unset() {
    let world = worker(json!({ "virtualMachineTemplate": { "metadata": { "namespace": "" } } }));
    assert_eq!(world.vm(WORKER)["metadata"]["namespace"], "ns");
}

#[test]
fn an_empty_service_namespace_is_unset() {
    let mut world = World::new(Schema::V1Beta1);
    world.observed.infra.as_mut().unwrap().spec =
        read(json!({ "controlPlaneServiceTemplate": { "metadata": { "namespace": "" } } }));
    world.step();
    assert_eq!(world.applied["metadata"]["namespace"], "ns");
}

#[test]
fn an_empty_provider_id_is_unset() {
    let mut world = worker(json!({ "providerID": "" }));
    assert_eq!(world.status(WORKER).failure_message, None);
    assert!(world.machine(WORKER).vm.is_some());
}

#[test]
fn a_resource_policy_that_cannot_be_applied_is_reported() {
    let mut world = worker(json!({ "virtualMachineTemplate": {
        "metadata": { "annotations": { "guestcluster.dev/resource-policy": "Guaranteed" } },
        "spec": { "instancetype": { "name": "u1.large" } },
    }}));
    world.start(WORKER, "host-2");
    world.join(WORKER);
    while !world.step().is_empty() {}
    let message = world.message(WORKER, "ResourcePolicyApplied");
    assert!(message.contains("instancetype"), "{message}");
    assert_eq!(world.reason(WORKER, "Ready"), "", "it is only a warning");
}

#[test]
fn a_failing_import_is_reported_with_cdis_message() {
    for (vm_status, cdi_reason, reason) in [
        ("Provisioning", "ImagePullFailed", "DVImagePullFailed"),
        ("Provisioning", "ContainerCreating", "DVNotReady"),
        ("DataVolumeError", "Error", "DVFailed"),
    ] {
        let mut world = worker(json!({ "virtualMachineTemplate": { "spec": {
            "dataVolumeTemplates": [{ "metadata": { "name": "root" } }],
        }}}));
        let machine = world.machine(WORKER);
        machine.vm.as_mut().unwrap().status = read(json!({ "printableStatus": vm_status }));
        machine.data_volumes = read(json!([{
            "metadata": { "name": "c-w-1-root" }, "spec": {},
            "status": { "phase": "ImportInProgress", "conditions": [
                { "type": "Bound", "status": "False", "message": "target PVC is pending" },
                { "type": "Running", "status": "False", "reason": cdi_reason, "message": "the cause" },
            ]},
        }]));
        world.step();
        assert_eq!(world.reason(WORKER, "VMProvisioned"), reason);
        let message = world.message(WORKER, "VMProvisioned");
        assert!(
            message.ends_with("DataVolume c-w-1-root: the cause"),
            "{message}"
        );
        assert!(plan(&world.observed, world.now).requeue_at.is_some());
    }
}

#[test]
fn only_pinned_machines_need_a_host_with_the_cpu_manager() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    assert!(shares_cpus(world.machine(WORKER)));
    world.template(WORKER)["domain"]["cpu"]["dedicatedCpuPlacement"] = json!(true);
    assert!(!shares_cpus(world.machine(WORKER)));
    world
        .machine(WORKER)
        .object
        .spec
        .virtual_machine_template
        .spec = json!({ "instancetype": {} });
    for (qos, shares) in [("Guaranteed", false), ("Burstable", true)] {
        world.vmi_status(WORKER).qos_class = Some(qos.to_owned());
        assert_eq!(shares_cpus(world.machine(WORKER)), shares);
    }
}

#[test]
fn only_restarted_machines_keep_their_claims() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    for (name, expected) in [("c-w-1", vec!["c-w-1-root", "data"]), ("c-cp-1", vec![])] {
        let machine = world.machine(name);
        let spec = &mut machine.object.spec.virtual_machine_template.spec;
        spec["dataVolumeTemplates"] = json!([{ "metadata": { "name": "root" } }]);
        spec["template"]["spec"]["volumes"] = json!([
            { "name": "a", "dataVolume": { "name": "root" } },
            { "name": "b", "persistentVolumeClaim": { "claimName": "data" } },
        ]);
        assert_eq!(
            guestcluster_cluster_api::serve::kept_claims(machine),
            expected
        );
    }
}
