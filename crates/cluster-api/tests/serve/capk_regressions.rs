//! Regression tests for known CAPK bugs.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::{Refusal, Schema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::kinds;
use super::world::World;

#[test]
fn service_selects_own_control_plane() {
    let mut world = World::new(Schema::V1Beta1);
    world.step();
    let selector = json!({
        labels::CAPI_ROLE: "control-plane", labels::CAPI_CLUSTER: "c", capi::MACHINE_NAMESPACE: "ns",
    });
    assert_eq!(world.applied["spec"]["selector"], selector);
    assert_eq!(world.applied["spec"]["type"], "LoadBalancer");
}

#[test]
fn reports_rejected_service() {
    let mut world = World::new(Schema::V1Beta1);
    let refused = |is_due| {
        let message = "provided port is already allocated".to_owned();
        Some(Refusal {
            why: message,
            is_due,
        })
    };
    world.observed.refused = refused(false);
    assert!(!kinds(&world.step()).contains(&"ApplyService"));
    assert_eq!(
        world.cluster_message(),
        "provided port is already allocated"
    );
    world.observed.refused = refused(true);
    assert_eq!(kinds(&world.step()), ["ApplyService"], "retried");
}

#[test]
fn first_cluster_wins_service_name() {
    let mut world = World::new(Schema::V1Beta1);
    world.observed.conflicting_cluster = Some("another/c".to_owned());
    assert!(!kinds(&world.step()).contains(&"ApplyService"));
    assert!(world.cluster_message().contains("another/c"));
    world.observed.conflicting_cluster = None;
    assert_eq!(kinds(&world.step()), ["ApplyService"]);
    world.load_balancer("10.9.9.9");
    world.observed.conflicting_cluster = Some("another/c".to_owned());
    // The first step sets the endpoint.
    world.step();
    world.step();
    assert_eq!(world.cluster_reason(), "", "it has the Service already");
}

#[test]
fn deletes_service_once() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    world.delete_cluster();
    let service = world.observed.service.clone();
    assert_eq!(kinds(&world.step()), ["DeleteService"]);
    let mut terminating = service.unwrap();
    terminating.metadata.deletion_timestamp = Some(Time(world.now));
    world.observed.service = Some(terminating);
    assert_eq!(world.step(), [], "already terminating");
}

#[test]
fn externally_managed_cluster_needs_no_ssh_keys() {
    let mut world = World::new(Schema::V1Beta1);
    let infra = world.observed.infra.as_mut().unwrap();
    infra.metadata.annotations = Some([(capi::MANAGED_BY.to_owned(), "x".to_owned())].into());
    world.set_provisioned();
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    assert_eq!(
        kinds(&world.step()),
        ["AddFinalizer", "WriteUserData", "CreateVm"],
        "no Service is needed"
    );
}

/// A ClusterClass reapplies the whole spec, so fields added by a provider would flap.
#[test]
fn writes_only_endpoint_and_provider_id_to_specs() {
    let mut world = World::new(Schema::V1Beta1);
    let before = world.observed.infra.clone().unwrap().spec;
    let settled = World::settled(Schema::V1Beta1, 1, 1);
    let mut after = settled.observed.infra.clone().unwrap().spec;
    assert!(after.control_plane_endpoint.take().is_some());
    assert_eq!(before, after);
    world.add_machine("c-w-1", false);
    let before = world.observed.machines["c-w-1"].object.spec.clone();
    let mut after = settled.observed.machines["c-w-1"].object.spec.clone();
    assert!(after.provider_id.take().is_some());
    assert_eq!(before, after);
}

#[test]
fn reuses_cloud_init_volume() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    let template = &mut world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .object
        .spec;
    let body = &mut template.virtual_machine_template.spec["template"]["spec"];
    let network = json!({ "networkDataSecretRef": { "name": "lan" } });
    body["volumes"] = json!([{ "name": "seed", "cloudInitNoCloud": network }]);
    world.step();
    let spec = &world.vm("c-w-1")["spec"]["template"]["spec"];
    let seed = json!({
        "networkDataSecretRef": { "name": "lan" }, "secretRef": { "name": "c-w-1-boot-userdata" },
    });
    assert_eq!(
        spec["volumes"],
        json!([{ "name": "seed", "cloudInitNoCloud": seed }])
    );
    let disk = json!([{ "name": "seed", "disk": { "bus": "virtio" } }]);
    assert_eq!(spec["domain"]["devices"]["disks"], disk);
}

#[test]
fn fixes_user_data_of_stopped_vm() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let secret = machine.user_data.as_mut().unwrap();
    secret.is_scrubbed = false;
    let joined = secret.joined.clone().unwrap();
    world.remove_vmi("c-w-1");
    let done = world.step();
    assert!(
        matches!(&done[..], [Action::ScrubUserData { joined: same, .. }] if *same == joined),
        "{done:?}"
    );
    assert_eq!(world.step(), []);
}

/// A world with a worker whose root disk is a container image, as in CAPK's own templates.
fn with_container_disk() -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 2);
    let template = &mut world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .object
        .spec;
    let body = &mut template.virtual_machine_template.spec["template"]["spec"];
    body["volumes"] = json!([{ "name": "root", "containerDisk": { "image": "node" } }]);
    body["domain"]["devices"]["disks"] = json!([{ "name": "root", "disk": {} }]);
    world
}

#[test]
fn reports_restart_from_ephemeral_disk() {
    let mut world = with_container_disk();
    assert_eq!(world.step(), []);
    assert!(world.status("c-w-1").ready);
    for machine in ["c-w-1", "c-w-2"] {
        let machine = world.observed.machines.get_mut(machine).unwrap();
        machine.vmi.as_mut().unwrap().metadata.uid = Some("another".to_owned());
    }
    world.step();
    let message = world.status("c-w-1").failure_message.unwrap();
    assert!(message.contains("DataVolume"), "{message}");
    assert_eq!(
        world.status("c-w-2").failure_message,
        None,
        "it has its disk"
    );
}

#[test]
fn replaces_evicted_ephemeral_machine() {
    let mut world = with_container_disk();
    world.evict("c-w-1");
    assert_eq!(world.step(), [], "it is not restarted");
    let message = world.status("c-w-1").failure_message.unwrap();
    assert!(message.contains("empty disk"), "{message}");
}

#[test]
fn ignores_live_migrate_eviction() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let template = &mut world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .object
        .spec;
    let body = &mut template.virtual_machine_template.spec["template"]["spec"];
    body["evictionStrategy"] = json!("LiveMigrate");
    world.evict("c-w-1");
    assert_eq!(world.step(), []);
    assert!(world.status("c-w-1").ready);
}

#[test]
fn uncordons_after_cancelled_eviction() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.evict("c-w-1");
    assert_eq!(world.step(), [], "the condition is set first");
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    assert!(world.node("c-w-1").unschedulable);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let status = machine.vmi.as_mut().unwrap().status.as_mut().unwrap();
    status.evacuation_node_name = None;
    let cancelled = world.step();
    assert!(matches!(
        &cancelled[..],
        [Action::SetDrain { since: None, .. }]
    ));
    assert!(!world.node("c-w-1").unschedulable);
}

#[test]
fn reports_and_retries_rejected_vm_deletion() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.delete("c-w-1");
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.refused = Some(Refusal {
        why: "deletion protection".to_owned(),
        is_due: false,
    });
    assert_eq!(world.step(), []);
    let message = world.message("c-w-1", "VMProvisioned");
    assert!(message.contains("deletion protection"), "{message}");
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.refused.as_mut().unwrap().is_due = true;
    assert_eq!(kinds(&world.step()), ["DeleteVm"]);
}
