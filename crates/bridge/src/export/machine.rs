//! KubevirtMachineTemplate: the planner's machine in CAPK's terms.

use guestcluster_api::labels::{self, Role};
use guestcluster_planner::wanted::Pool;
use guestcluster_planner::{Wanted, render};
use serde_json::{Value, json};

use super::{metadata, template_name};
use crate::capi;

/// Group and kind.
pub(super) const KIND: (&str, &str) = (capi::INFRASTRUCTURE, "KubevirtMachineTemplate");

/// Any name of a machine: what is particular to one is taken out of the render.
const MACHINE: &str = "machine";
/// The volume that CAPK adds itself, under a name of its own.
const CLOUD_INIT: &str = "cloud-init";

pub(super) fn template(wanted: &Wanted, pool: &Pool, tenant: Option<&str>) -> Value {
    let mut meta = json!({ "labels": pool.machine.labels });
    meta["labels"][labels::POOL] = json!(pool.name);
    if let Some(tenant) = tenant {
        meta["labels"][labels::TENANT] = json!(tenant);
    }
    if !pool.machine.annotations.is_empty() {
        meta["annotations"] = json!(pool.machine.annotations);
    }
    let vm = render::vm(wanted, pool, (MACHINE, None)).body;
    let spec = json!({ "template": { "spec": {
        // CAPK's other check logs in as a user that it adds to each machine; the image need not run an
        // SSH server, and a control plane's readiness probe says more.
        "virtualMachineBootstrapCheck": { "checkStrategy": "none" },
        "virtualMachineTemplate": {
            "metadata": meta,
            "spec": {
                "runStrategy": vm["spec"]["runStrategy"],
                "dataVolumeTemplates": disks(wanted, pool, &vm["spec"]["template"]["spec"]["volumes"]),
                "template": {
                    // A Pod has these labels alone, and by them a pool is spread over hosts and zones.
                    "metadata": meta,
                    "spec": instance(wanted, pool, &vm["spec"]["template"]["spec"]),
                },
            },
        },
    }}});
    json!({
        "apiVersion": format!("{}/v1alpha1", KIND.0),
        "kind": KIND.1,
        "metadata": metadata(wanted, &template_name(wanted, pool, &spec)),
        "spec": spec,
    })
}

/// The instance as the planner renders it, without what belongs to one machine or to us.
fn instance(wanted: &Wanted, pool: &Pool, rendered: &Value) -> Value {
    let mut spec = rendered.clone();
    let firmware = spec["domain"]
        .as_object_mut()
        .and_then(|domain| domain.remove("firmware"));
    if let Some(bootloader) = firmware.as_ref().and_then(|all| all.get("bootloader")) {
        spec["domain"]["firmware"] = json!({ "bootloader": bootloader });
    }
    for list in ["/volumes", "/domain/devices/disks"] {
        if let Some(Value::Array(entries)) = spec.pointer_mut(list) {
            entries.retain(|entry| entry["name"] != CLOUD_INIT);
        }
    }
    for volume in spec["volumes"].as_array_mut().into_iter().flatten() {
        // CAPK puts the machine's name in front of it, here and in the template of the disk.
        let name = volume["name"].clone();
        volume["dataVolume"] = json!({ "name": name });
    }
    let selector = json!({ "matchLabels": selector(wanted, pool) });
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

/// Labels by which a pool's Pods are told from all others: CAPK's own, and the pool.
fn selector(wanted: &Wanted, pool: &Pool) -> Value {
    let mut selector = json!({
        capi::CLUSTER_NAME: wanted.identity.name,
        capi::ROLE: pool.role.as_str(),
    });
    if pool.role == Role::Worker {
        selector[labels::POOL] = json!(pool.name);
    }
    selector
}

/// Disks come with the VM: CAPK knows no other way.
fn disks(wanted: &Wanted, pool: &Pool, volumes: &Value) -> Vec<Value> {
    let volumes = volumes.as_array().into_iter().flatten();
    let disks = render::machine_disks(wanted, pool, MACHINE);
    let templates = volumes.filter_map(|volume| {
        let disk = disks
            .iter()
            .find(|disk| volume["dataVolume"]["name"] == disk.name)?;
        let mut spec = disk.body["spec"].clone();
        if volume["name"] == "root" {
            spec = image(wanted, pool);
            spec["storage"] = disk.body["spec"]["storage"].clone();
        }
        Some(json!({ "metadata": { "name": volume["name"] }, "spec": spec }))
    });
    templates.collect()
}

/// A DataVolume spec that reads the image directly. CAPK v0.11 has no checksum field.
fn image(wanted: &Wanted, pool: &Pool) -> Value {
    let mut spec = render::golden_for(wanted, pool).body["spec"].take();
    if let Some(Value::Object(http)) = spec.pointer_mut("/source/http") {
        http.remove("checksum");
    }
    spec
}
