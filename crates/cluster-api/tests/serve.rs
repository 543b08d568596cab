//! Provider tests against a fake cluster in which writes take effect immediately.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod addresses;
mod blocked;
mod capk_regressions;
mod clusterctl_move;
mod endpoints;
mod etcd_members;
mod evictions;
mod external_infra;
mod extras;
mod forced;
mod machines;
mod nodes;
mod paused_vms;
mod priority;
mod readiness;
mod rejected_deletion;
mod templates;
mod unreachable;
mod user_data;
pub(crate) mod world;

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::{is_progress, plan};
use guestcluster_external_apis::capk::{Endpoint, KubevirtMachineStatus};
use serde_json::{Value, json};
use world::{World, condition};

fn kinds(actions: &[Action]) -> Vec<&'static str> {
    actions.iter().map(Action::kind).collect()
}

#[test]
fn provisions_endpoint_then_vm() {
    let mut world = World::new(Schema::V1Beta1);
    world.add_machine("c-cp-1", true);
    let first = world.step();
    assert_eq!(
        kinds(&first),
        ["AddFinalizer", "ApplyService", "AddFinalizer"],
        "no machine before the endpoint"
    );
    assert_eq!(
        world.reason("c-cp-1", "VMProvisioned"),
        "WaitingForClusterInfrastructure"
    );
    world.load_balancer("10.9.9.9");
    assert_eq!(kinds(&world.step()), ["SetEndpoint"]);
    assert!(
        !world.observed.infra.clone().unwrap().status.unwrap().ready,
        "the endpoint must be set before ready"
    );
    assert_eq!(kinds(&world.step()), ["KeepAddress"]);
    let reported = world.observed.infra.clone().unwrap();
    let endpoint = Endpoint {
        host: "10.9.9.9".to_owned(),
        port: 6443,
    };
    assert_eq!(reported.spec.control_plane_endpoint, Some(endpoint));
    assert!(reported.status.unwrap().ready);
    world.set_provisioned();
    assert_eq!(world.step(), [], "no bootstrap data yet");
    assert_eq!(
        world.reason("c-cp-1", "VMProvisioned"),
        "WaitingForBootstrapData"
    );
    world.set_bootstrap_data("c-cp-1");
    assert_eq!(kinds(&world.step()), ["WriteUserData", "CreateVm"]);
    assert_eq!(world.step(), [], "booting");
    world.start("c-cp-1", "host-1");
    assert_eq!(world.step(), [], "no Node yet");
    assert_eq!(
        world.reason("c-cp-1", "BootstrapExecSucceeded"),
        "BootstrapFailed"
    );
    world.join("c-cp-1");
    assert_eq!(kinds(&world.step()), ["SetProviderId", "SetNodeProviderId"]);
    assert_eq!(world.step(), []);
    let status = world.status("c-cp-1");
    assert!(status.ready && status.nodeupdated, "{status:?}");
    world.set_node_ref("c-cp-1");
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    assert_eq!(world.step(), [], "settled");
}

#[test]
fn settled_cluster_is_idle() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::settled(schema, 3, 2);
        let before = (
            world.observed.infra.clone(),
            world.observed.machines.clone(),
        );
        assert_eq!(world.step(), [], "{schema:?}");
        let after = (
            world.observed.infra.clone(),
            world.observed.machines.clone(),
        );
        assert_eq!(before.0, after.0, "{schema:?}");
        for (name, machine) in &before.1 {
            assert_eq!(machine.object, after.1[name].object, "{schema:?}");
        }
        assert!(
            !guestcluster_cluster_api::serve::needs_guest_probe(&world.observed),
            "{schema:?}"
        );
    }
}

#[test]
fn formats_status_per_schema() {
    let reported = |schema, contract| {
        let mut world = World::new(schema);
        world.observed.contract = contract;
        world.observed.zones = ["a", "b"].map(str::to_owned).into();
        world.step();
        world.load_balancer("10.9.9.9");
        world.step();
        world.step();
        serde_json::to_value(world.observed.infra.unwrap().status).unwrap()
    };
    let (old, new) = (Schema::V1Beta1, Schema::V1Beta2);
    let unread = reported(new, old);
    assert!(unread.get("failureDomains").is_none(), "{unread}");
    let (old, new) = (reported(old, old), reported(new, new));
    assert_eq!(old["failureDomains"]["b"], json!({ "controlPlane": true }));
    assert_eq!(
        new["failureDomains"][1],
        json!({ "name": "b", "controlPlane": true })
    );
    assert!(old.get("initialization").is_none());
    assert_eq!(new["initialization"]["provisioned"], true);
}

#[test]
fn annotation_limits_failure_domains() {
    let reported = |named: &str| {
        let mut world = World::settled(Schema::V1Beta2, 1, 0);
        world.observed.zones = ["a", "b", "gpu"].map(str::to_owned).into();
        let annotations = &mut world.observed.infra.as_mut().unwrap().metadata.annotations;
        let limit = (capi::FAILURE_DOMAINS.to_owned(), named.to_owned());
        annotations.get_or_insert_default().extend([limit]);
        world.step();
        let zones = world
            .observed
            .infra
            .unwrap()
            .status
            .unwrap()
            .failure_domains;
        zones.map_or(0, |zones| zones.as_array().unwrap().len())
    };
    assert_eq!(reported("a, b, elsewhere"), 2);
    assert_eq!(reported(""), 0);
}

#[test]
fn clears_zones_after_schema_change() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.observed.zones = ["a", "b"].map(str::to_owned).into();
    world.step();
    (world.observed.schema, world.observed.contract) = (Schema::V1Beta2, Schema::V1Beta2);
    assert_eq!(kinds(&world.step()), ["ForgetZones"]);
    assert_eq!(world.step(), []);
    let status = world.observed.infra.unwrap().status.unwrap();
    assert!(status.failure_domains.unwrap().is_array());
}

#[test]
fn finalizer_waits_for_resources() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.delete("c-w-1");
    assert_eq!(kinds(&world.step()), ["DeleteVm"]);
    assert_eq!(world.step(), [], "the VM is terminating");
    assert_eq!(world.reason("c-w-1", "VMProvisioned"), "Deleting");
    world.remove_vm("c-w-1");
    assert_eq!(world.step(), [], "the VMI is terminating");
    world.remove_vmi("c-w-1");
    assert_eq!(kinds(&world.step()), ["DeleteUserData", "RemoveFinalizer"]);
    world.delete_cluster();
    assert_eq!(world.step(), [], "a machine is left");
    world.delete("c-cp-1");
    world.step();
    world.remove_vm("c-cp-1");
    world.remove_vmi("c-cp-1");
    world.step();
    world.collect_garbage();
    assert_eq!(kinds(&world.step()), ["DeleteService"]);
    assert_eq!(kinds(&world.step()), ["RemoveFinalizer"]);
}

#[test]
fn deletes_machine_without_owner_or_cluster() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.observed.cluster = None;
    world.observed.infra = None;
    world.observed.machines.get_mut("c-cp-1").unwrap().owner = None;
    world.delete("c-cp-1");
    world.step();
    world.remove_vm("c-cp-1");
    world.remove_vmi("c-cp-1");
    assert_eq!(kinds(&world.step()), ["DeleteUserData", "RemoveFinalizer"]);
}

#[test]
fn pause_stops_actions() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::new(schema);
        world.add_machine("c-w-1", false);
        world.observed.cluster.as_mut().unwrap().spec.paused = true;
        assert_eq!(world.step(), []);
        let reported = condition(
            world.observed.infra.clone().unwrap().status.as_ref(),
            "Paused",
        );
        match schema {
            Schema::V1Beta1 => assert_eq!(reported, None),
            Schema::V1Beta2 => assert_eq!(reported.unwrap()["status"], "True"),
        }
        world.observed.cluster.as_mut().unwrap().spec.paused = false;
        assert_ne!(world.step(), []);
    }
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.object.metadata.annotations = Some([(capi::PAUSED.to_owned(), String::new())].into());
    world.evict("c-w-1");
    assert_eq!(world.step(), [], "the machine is paused");
}

#[test]
fn pause_stops_deletion() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.observed.cluster.as_mut().unwrap().spec.paused = true;
    world.delete("c-w-1");
    world.delete_cluster();
    assert_eq!(world.step(), [], "VMs must survive clusterctl move");
    world.observed.cluster.as_mut().unwrap().spec.paused = false;
    assert_eq!(kinds(&world.step()), ["DeleteVm"]);
}

#[test]
fn ignores_externally_managed_cluster() {
    let mut world = World::new(Schema::V1Beta1);
    let infra = world.observed.infra.as_mut().unwrap();
    infra.metadata.annotations = Some([(capi::MANAGED_BY.to_owned(), "x".to_owned())].into());
    let plan = plan(&world.observed, world.now);
    assert_eq!((plan.actions, plan.cluster), (vec![], None));
}

#[test]
fn reports_rejected_vm() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    world.vm_rejection =
        Some("spec.template.spec.domain.memory.guest: must be positive".to_owned());
    world.step();
    assert_eq!(world.step(), [], "backing off");
    assert_eq!(world.reason("c-w-1", "VMProvisioned"), "VMCreateFailed");
    assert!(
        world
            .message("c-w-1", "VMProvisioned")
            .contains("must be positive")
    );
}

#[test]
fn reports_deleted_or_terminal_vm() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.remove_vm("c-w-1");
    world.remove_vmi("c-w-1");
    assert_eq!(world.step(), [], "the VM must not be recreated");
    assert_eq!(
        world.status("c-w-1").failure_reason.as_deref(),
        Some("UpdateError")
    );
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let labels = world.vm_labels("c-w-1");
    labels.insert(capi::TERMINAL.to_owned(), "disk-broken".to_owned());
    world.step();
    let message = world.status("c-w-1").failure_message.unwrap();
    assert!(message.contains("disk-broken"), "{message}");
    world.vm_labels("c-w-1").remove(capi::TERMINAL);
    world.step();
    assert_eq!(
        world.status("c-w-1").failure_message,
        None,
        "it has recovered"
    );
}

#[test]
fn clears_failure_left_by_capk() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let status = machine.object.status.as_mut().unwrap();
    status.failure_reason = Some("CreateError".to_owned());
    status.failure_message = Some("stale failure".to_owned());
    // An apply would keep fields owned by another manager.
    assert_eq!(kinds(&world.step()), ["ForgetFailure"]);
    assert_eq!(world.step(), []);
}

#[test]
fn ignores_foreign_vm() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.vm_labels("c-w-1").clear();
    assert_eq!(world.step(), []);
    assert_eq!(world.reason("c-w-1", "VMProvisioned"), "VMCreateFailed");
    world.delete("c-w-1");
    assert_eq!(kinds(&world.step()), ["DeleteUserData", "RemoveFinalizer"]);
}

#[test]
fn reports_provider_id_conflict() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.object.status.as_mut().unwrap().nodeupdated = false;
    world.provider_id("c-w-1", "other://x");
    world.step();
    let message = world.message("c-w-1", "VMProvisioned");
    assert!(message.contains("other://x"), "{message}");
}

#[test]
fn reports_colocated_control_plane() {
    let mut world = World::settled(Schema::V1Beta1, 3, 0);
    let reported = |world: &World| {
        let infra = world.observed.infra.clone().unwrap();
        condition(infra.status.as_ref(), "PlacementHealthy").unwrap()
    };
    assert_eq!(reported(&world)["status"], "True");
    world.start("c-cp-2", "host-of-c-cp-1");
    world.step();
    let message = reported(&world)["message"].to_string();
    assert!(message.contains("c-cp-1 and c-cp-2"), "{message}");
}

#[test]
fn only_progress_updates_can_be_delayed() {
    let status = |change: fn(&mut Value)| -> KubevirtMachineStatus {
        let mut status = json!({ "ready": false, "conditions": [{
            "type": "Ready", "status": "False", "severity": "Info", "reason": "DVPending",
        }]});
        change(&mut status);
        serde_json::from_value(status).unwrap()
    };
    let before = status(|_| ());
    let can_wait = |change| is_progress(Some(&before), &status(change));
    assert!(can_wait(
        |s| s["conditions"][0]["reason"] = json!("DVNotReady")
    ));
    assert!(can_wait(
        |s| s["addresses"] = json!([{ "type": "InternalIP", "address": "10.0.0.1" }])
    ));
    assert!(
        is_progress(None, &before),
        "the first status is only progress"
    );
    assert!(!can_wait(
        |s| s["conditions"][0]["severity"] = json!("Error")
    ));
    assert!(!can_wait(|s| s["conditions"][0]["status"] = json!("True")));
    assert!(!can_wait(|s| s["ready"] = json!(true)));
    assert!(!can_wait(|s| s["failureReason"] = json!("UpdateError")));
}

#[test]
fn adds_ssh_key_only_if_configured() {
    let keys = |named: Option<&str>| {
        let mut world = World::settled(Schema::V1Beta1, 1, 0);
        let infra = world.observed.infra.as_mut().unwrap();
        infra.spec.ssh_keys.data_secret_name = named.map(str::to_owned);
        world.add_machine("c-w-1", false);
        world.set_bootstrap_data("c-w-1");
        world.step().into_iter().find_map(|action| match action {
            Action::WriteUserData { ssh_keys, .. } => Some(json!(ssh_keys)),
            _ => None,
        })
    };
    assert_eq!(keys(None), Some(Value::Null));
    assert_eq!(keys(Some("mine")), Some(json!("mine")));
}
