//! Builds a KubevirtMachineTemplate from the planner's VM.

use guestcluster_api::labels::{self, Role};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Value, json};

use super::metadata::{metadata, template_name};
use crate::capi;

/// Group and kind.
pub(super) const KIND: (&str, &str) = (capi::INFRASTRUCTURE, "KubevirtMachineTemplate");

/// Machine-specific fields are removed after rendering, so any name works.
const PLACEHOLDER_NAME: &str = "machine";
/// Dropped, because CAPK adds its own cloud-init volume.
const CLOUD_INIT_VOLUME: &str = "cloud-init";

pub(super) fn template(desired: &Desired, pool: &Pool, tenant: Option<&str>) -> Value {
    let mut meta = json!({ "labels": pool.machine.labels });
    meta["labels"][labels::POOL] = json!(pool.name);
    if let Some(tenant) = tenant {
        meta["labels"][labels::TENANT] = json!(tenant);
    }
    if !pool.machine.annotations.is_empty() {
        meta["annotations"] = json!(pool.machine.annotations);
    }
    let vm = manifests::virtual_machine(desired, pool, PLACEHOLDER_NAME, None).body;
    let spec = json!({ "template": { "spec": {
        // CAPK's `ssh` check needs an SSH server in the image, and the control plane's readiness
        // probe is more informative.
        "virtualMachineBootstrapCheck": { "checkStrategy": "none" },
        "virtualMachineTemplate": {
            "metadata": meta,
            "spec": {
                "runStrategy": vm["spec"]["runStrategy"],
                "dataVolumeTemplates": disks(desired, pool, &vm["spec"]["template"]["spec"]["volumes"]),
                "template": {
                    // The Pod gets only these labels, and topology spread depends on them.
                    "metadata": meta,
                    "spec": vmi_spec(desired, pool, &vm["spec"]["template"]["spec"]),
                },
            },
        },
    }}});
    json!({
        "apiVersion": format!("{}/v1alpha1", KIND.0),
        "kind": KIND.1,
        "metadata": metadata(desired, &template_name(desired, pool, &spec)),
        "spec": spec,
    })
}

/// Strips machine-specific and operator-specific fields from a rendered VMI spec.
fn vmi_spec(desired: &Desired, pool: &Pool, rendered: &Value) -> Value {
    let mut spec = rendered.clone();
    let firmware = spec["domain"]
        .as_object_mut()
        .and_then(|domain| domain.remove("firmware"));
    if let Some(bootloader) = firmware.as_ref().and_then(|all| all.get("bootloader")) {
        spec["domain"]["firmware"] = json!({ "bootloader": bootloader });
    }
    for list in ["/volumes", "/domain/devices/disks"] {
        if let Some(Value::Array(entries)) = spec.pointer_mut(list) {
            entries.retain(|entry| entry["name"] != CLOUD_INIT_VOLUME);
        }
    }
    for volume in spec["volumes"].as_array_mut().into_iter().flatten() {
        // CAPK prefixes the machine name, here and in dataVolumeTemplates.
        let name = volume["name"].clone();
        volume["dataVolume"] = json!({ "name": name });
    }
    let selector = json!({ "matchLabels": selector(desired, pool) });
    for term in spec["topologySpreadConstraints"]
        .as_array_mut()
        .into_iter()
        .flatten()
    {
        term["labelSelector"] = selector.clone();
    }
    let required = "/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";
    let terms = spec.pointer_mut(required).and_then(Value::as_array_mut);
    for term in terms.into_iter().flatten() {
        term["labelSelector"] = selector.clone();
    }
    spec
}

/// Returns the labels that select a pool's Pods.
fn selector(desired: &Desired, pool: &Pool) -> Value {
    let mut selector = json!({
        labels::CAPI_CLUSTER: desired.identity.name,
        labels::CAPI_ROLE: pool.role.as_str(),
    });
    if pool.role == Role::Worker {
        selector[labels::POOL] = json!(pool.name);
    }
    selector
}

/// Builds dataVolumeTemplates, the only way CAPK creates disks.
fn disks(desired: &Desired, pool: &Pool, volumes: &Value) -> Vec<Value> {
    let volumes = volumes.as_array().into_iter().flatten();
    let disks = manifests::machine_disks(desired, pool, PLACEHOLDER_NAME);
    let templates = volumes.filter_map(|volume| {
        let disk = disks
            .iter()
            .find(|disk| volume["dataVolume"]["name"] == disk.name)?;
        let mut spec = disk.body["spec"].clone();
        if volume["name"] == "root" {
            spec = image(desired, pool);
            spec["storage"] = disk.body["spec"]["storage"].clone();
        }
        Some(json!({ "metadata": { "name": volume["name"] }, "spec": spec }))
    });
    templates.collect()
}

/// A DataVolume spec that reads the image directly. CAPK v0.11 has no checksum field.
fn image(desired: &Desired, pool: &Pool) -> Value {
    let mut spec = manifests::golden_for(desired, pool).body["spec"].take();
    if let Some(Value::Object(http)) = spec.pointer_mut("/source/http") {
        http.remove("checksum");
    }
    spec
}
