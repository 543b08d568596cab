//! The virtual machine of a KubevirtMachine: what its user wrote, with what every one has.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role, TENANT, ZONE};
use serde_json::{Map, Value, json};

use super::condition::{Severity, Verdict};
use super::endpoint::API_PORT;
use super::home;
use super::seen::{Machine, Seen};
use crate::capi;

/// Name of the volume with the first-boot document. It comes last, so that disks keep their places.
const USER_DATA_VOLUME: &str = "cloudinitvolume";
/// The ways in which KubeVirt hands a machine its first-boot document.
const CLOUD_INIT: [&str; 2] = ["cloudInitNoCloud", "cloudInitConfigDrive"];
/// Topology key of single hosts.
const HOST: &str = "kubernetes.io/hostname";

/// Annotation in a machine's template: `Guaranteed` reserves all of its memory and whole processors.
pub const RESOURCE_POLICY: &str = "guestcluster.dev/resource-policy";
/// Value of [`RESOURCE_POLICY`].
pub const GUARANTEED: &str = "Guaranteed";
/// Annotation in a machine's template: `Preferred` lets control-plane machines share a host where
/// there are too few.
pub const ANTI_AFFINITY: &str = "guestcluster.dev/control-plane-anti-affinity";
/// Value of [`ANTI_AFFINITY`].
pub const PREFERRED: &str = "Preferred";

/// Labels by which all machines of one role of a Cluster are found.
pub fn role_selector(seen: &Seen, role: Role) -> BTreeMap<String, String> {
    [
        (capi::ROLE, role.as_str()),
        (capi::CLUSTER_NAME, seen.name.as_str()),
        (capi::MACHINE_NAMESPACE, seen.namespace.as_str()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// The VirtualMachine to be made.
pub fn render(seen: &Seen, machine: &Machine, user_data: &str) -> Value {
    let template = &machine.object.spec.virtual_machine_template;
    let meta = template.metadata.clone().unwrap_or_default();
    let own = own_labels(seen, machine);
    let mut labels = meta.labels.unwrap_or_default();
    labels.extend(own.clone());
    let annotations = meta.annotations.unwrap_or_default();
    let mut spec = template.spec.clone();
    name_disks(&mut spec, machine.name());
    let inner = object(&mut spec["template"]);
    let inner_meta = object(inner.entry("metadata").or_insert(Value::Null));
    let inner_labels = object(inner_meta.entry("labels").or_insert(Value::Null));
    for (key, value) in &labels {
        // What its user wrote of the instance itself stays.
        if own.contains_key(key) || !inner_labels.contains_key(key) {
            inner_labels.insert(key.clone(), json!(value));
        }
    }
    let body = inner.entry("spec").or_insert(Value::Null);
    attach_user_data(body, user_data);
    if machine.is_control_plane() {
        keep_apart(body, seen, home::stands_apart(machine));
    }
    if gets_our_probe(machine) {
        body["readinessProbe"] = answers();
    }
    if let Some(zone) = machine.failure_domain() {
        bind_to_zone(body, zone);
    }
    if annotations.get(RESOURCE_POLICY).map(String::as_str) == Some(GUARANTEED) {
        guarantee(body);
    }
    let mut metadata = json!({
        "name": machine.name(),
        "namespace": machine.vm_namespace(),
        "labels": labels,
    });
    if !annotations.is_empty() {
        metadata["annotations"] = json!(annotations);
    }
    json!({
        "apiVersion": "kubevirt.io/v1",
        "kind": "VirtualMachine",
        "metadata": metadata,
        "spec": spec,
    })
}

/// Whether [`render`] adds a readiness probe for the API server.
pub(super) fn gets_our_probe(machine: &Machine) -> bool {
    let body = &machine.object.spec.virtual_machine_template.spec["template"]["spec"];
    machine.is_control_plane() && has_pod_network(body) && body["readinessProbe"].is_null()
}

/// Why [`RESOURCE_POLICY`] has no effect, if it is set and has none.
pub(super) fn ignored_policy(machine: &Machine) -> Option<Verdict> {
    let template = &machine.object.spec.virtual_machine_template;
    let policy = template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?
        .get(RESOURCE_POLICY)?;
    let size = super::capacity::of_machine(&template.spec);
    let why = if policy != GUARANTEED {
        "the only supported value is Guaranteed"
    } else if size.contains_key("cpu") && size.contains_key("memory") {
        return None;
    } else if template.spec["instancetype"].is_object() {
        "the instancetype owns CPU and memory; choose one with dedicatedCPUPlacement and remove the annotation"
    } else {
        "set CPU and memory in the template's domain"
    };
    let message = format!("{RESOURCE_POLICY}: {policy} is ignored: {why}");
    Some(Verdict::fails("PolicyIgnored", Severity::Warning, message))
}

/// Name of the DataVolume created for a machine from an entry of `dataVolumeTemplates`.
pub(super) fn disk_name(machine: &str, template: &str) -> String {
    format!("{machine}-{template}")
}

/// Labels that every machine has.
fn own_labels(seen: &Seen, machine: &Machine) -> BTreeMap<String, String> {
    let role = machine.role();
    let name = machine.name().to_owned();
    let mut all = role_selector(seen, role);
    // The tenant is who owns the namespace, and the role is told in our own words as well, so that rules
    // for the machines of all guests find them.
    all.extend([
        (TENANT.to_owned(), seen.namespace.clone()),
        (labels::ROLE.to_owned(), role.as_str().to_owned()),
        ("kubevirt.io/vm".to_owned(), name.clone()),
        ("name".to_owned(), name.clone()),
        (capi::MACHINE_NAME.to_owned(), name),
    ]);
    all
}

/// Disks are named after their machine, so that the machines of a pool do not share them.
fn name_disks(spec: &mut Value, machine: &str) {
    let prefixed = |name: &str| disk_name(machine, name);
    let mut renamed = Vec::new();
    for disk in list(&mut spec["dataVolumeTemplates"]) {
        let name = disk.pointer_mut("/metadata/name");
        if let Some(Value::String(name)) = name {
            renamed.push(name.clone());
            *name = prefixed(name);
        }
    }
    if renamed.is_empty() {
        object(spec).remove("dataVolumeTemplates");
    }
    for volume in volumes(spec) {
        for path in ["/dataVolume/name", "/persistentVolumeClaim/claimName"] {
            if let Some(Value::String(name)) = volume.pointer_mut(path)
                && renamed.contains(name)
            {
                *name = prefixed(name);
            }
        }
    }
}

fn volumes(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let volumes = spec.pointer_mut("/template/spec/volumes");
    volumes.and_then(Value::as_array_mut).into_iter().flatten()
}

/// KubeVirt reads one volume of this sort. Where the template has one, for its data source or its network
/// data, the document joins it there.
fn attach_user_data(body: &mut Value, secret: &str) {
    let body = object(body);
    let reference = json!({ "name": secret });
    let volumes = list(body.entry("volumes").or_insert(Value::Null));
    let own = volumes.iter_mut().find_map(|volume| {
        let kind = CLOUD_INIT
            .into_iter()
            .find(|kind| volume.get(kind).is_some())?;
        object(&mut volume[kind]).insert("secretRef".to_owned(), reference.clone());
        Some(volume["name"].clone())
    });
    let name = own.unwrap_or_else(|| {
        volumes.push(json!({
            "name": USER_DATA_VOLUME,
            "cloudInitConfigDrive": { "secretRef": reference },
        }));
        json!(USER_DATA_VOLUME)
    });
    let domain = object(body.entry("domain").or_insert(Value::Null));
    let devices = object(domain.entry("devices").or_insert(Value::Null));
    let disks = list(devices.entry("disks").or_insert(Value::Null));
    if disks.iter().all(|disk| disk["name"] != name) {
        disks.push(json!({ "name": name, "disk": { "bus": "virtio" } }));
    }
}

/// No two control-plane machines of a Cluster on one host, unless their user says that they may.
fn keep_apart(body: &mut Value, seen: &Seen, is_required: bool) {
    let term = json!({
        "topologyKey": HOST,
        "labelSelector": { "matchLabels": role_selector(seen, Role::ControlPlane) },
    });
    let affinity = object(object(body).entry("affinity").or_insert(Value::Null));
    let apart = object(affinity.entry("podAntiAffinity").or_insert(Value::Null));
    if is_required {
        let terms = apart.entry("requiredDuringSchedulingIgnoredDuringExecution");
        list(terms.or_insert(Value::Null)).push(term);
    } else {
        let terms = apart.entry("preferredDuringSchedulingIgnoredDuringExecution");
        list(terms.or_insert(Value::Null)).push(json!({ "weight": 100, "podAffinityTerm": term }));
    }
}

/// Whether KubeVirt can reach the machine's ports: it refuses a probe of them on any other network. A machine
/// that names no network is on the Pod's.
fn has_pod_network(body: &Value) -> bool {
    let networks = body["networks"].as_array().filter(|all| !all.is_empty());
    networks.is_none_or(|all| all.iter().any(|network| network.get("pod").is_some()))
}

/// A machine is behind the endpoint once something listens at the port of its API: without a probe of
/// its user's own it would be from the moment that it is switched on, and half of what a joining
/// machine asks would be refused. Servers that ask everybody who they are answer no anonymous question,
/// so none is asked.
fn answers() -> Value {
    json!({
        "tcpSocket": { "port": API_PORT },
        "periodSeconds": 2,
        "timeoutSeconds": 2,
        "failureThreshold": 2,
        "successThreshold": 1,
    })
}

/// Terms of a node selector are alternatives: each of them gets the zone.
fn bind_to_zone(body: &mut Value, zone: &str) {
    let wanted = json!({ "key": ZONE, "operator": "In", "values": [zone] });
    let affinity = object(object(body).entry("affinity").or_insert(Value::Null));
    let nodes = object(affinity.entry("nodeAffinity").or_insert(Value::Null));
    let required = nodes.entry("requiredDuringSchedulingIgnoredDuringExecution");
    let terms = object(required.or_insert(Value::Null)).entry("nodeSelectorTerms");
    let terms = list(terms.or_insert(Value::Null));
    if terms.is_empty() {
        terms.push(json!({}));
    }
    for term in terms {
        list(
            object(term)
                .entry("matchExpressions")
                .or_insert(Value::Null),
        )
        .push(wanted.clone());
    }
}

/// Whole processors and all of the memory: KubeVirt would otherwise ask for a tenth of the former.
fn guarantee(body: &mut Value) {
    let capacity = super::capacity::of_domain(&body["domain"]);
    let (Some(cpu), Some(memory)) = (capacity.get("cpu"), capacity.get("memory")) else {
        return;
    };
    let whole = json!({ "cpu": cpu, "memory": memory });
    let domain = object(&mut body["domain"]);
    object(domain.entry("cpu").or_insert(Value::Null))
        .insert("dedicatedCpuPlacement".to_owned(), json!(true));
    let resources = object(domain.entry("resources").or_insert(Value::Null));
    for side in ["requests", "limits"] {
        let amounts = object(resources.entry(side).or_insert(Value::Null));
        amounts.extend(object(&mut whole.clone()).clone());
    }
}

/// A JSON object in this place, made if there is none.
fn object(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("it was made an object above"),
    }
}

/// A JSON list in this place, made if there is none.
fn list(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = json!([]);
    }
    match value {
        Value::Array(list) => list,
        _ => unreachable!("it was made a list above"),
    }
}
