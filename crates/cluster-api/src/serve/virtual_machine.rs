//! Renders the VM of a KubevirtMachine from its template.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role, TENANT, ZONE};
use guestcluster_api::names::CONTROL_PLANE_PRIORITY_CLASS;
use serde_json::{Map, Value, json};

use super::condition::{Severity, Verdict};
use super::observed::{Infra, Machine, Observed};
use crate::capi;

/// The guest API port, on both the Service and the machines.
pub(super) const API_PORT: i32 = 6443;
/// Appended last, so that other disks keep their order.
const USER_DATA_VOLUME: &str = "cloudinitvolume";
const CLOUD_INIT_SOURCES: [&str; 2] = ["cloudInitNoCloud", "cloudInitConfigDrive"];
const REQUIRED_TERMS: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED_TERMS: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const HOSTNAME_KEY: &str = "kubernetes.io/hostname";

/// Annotation on the VM template: `Guaranteed` reserves all memory and dedicated CPUs.
pub(crate) const RESOURCE_POLICY: &str = "guestcluster.dev/resource-policy";
/// Value of [`RESOURCE_POLICY`].
pub(crate) const GUARANTEED: &str = "Guaranteed";
/// Annotation on the VM template: `Preferred` lets control-plane machines share a host.
pub(crate) const ANTI_AFFINITY: &str = "guestcluster.dev/control-plane-anti-affinity";
/// Value of [`ANTI_AFFINITY`].
pub(crate) const PREFERRED: &str = "Preferred";

/// Returns the labels that select a Cluster's machines of one role.
pub(crate) fn role_selector(observed: &Observed, role: Role) -> BTreeMap<String, String> {
    [
        (labels::CAPI_ROLE, role.as_str()),
        (labels::CAPI_CLUSTER, observed.name.as_str()),
        (capi::MACHINE_NAMESPACE, observed.namespace.as_str()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// Renders the VirtualMachine.
pub fn render(observed: &Observed, machine: &Machine, user_data: &str) -> Value {
    let template = &machine.object.spec.virtual_machine_template;
    let meta = template.metadata.clone().unwrap_or_default();
    let managed = managed_labels(observed, machine);
    let mut labels = meta.labels.unwrap_or_default();
    labels.extend(managed.clone());
    let annotations = meta.annotations.unwrap_or_default();
    let mut spec = template.spec.clone();
    name_disks(&mut spec, machine.name());
    let inner = &mut spec["template"];
    let inner_labels = object(field(field(inner, "metadata"), "labels"));
    for (key, value) in &labels {
        // The user's VMI labels take precedence over their VM labels.
        if managed.contains_key(key) || !inner_labels.contains_key(key) {
            inner_labels.insert(key.clone(), json!(value));
        }
    }
    let body = field(inner, "spec");
    attach_user_data(body, user_data);
    if machine.is_control_plane() {
        add_anti_affinity(body, observed, requires_anti_affinity(machine));
    }
    if has_default_priority(observed, machine) && body["priorityClassName"].is_null() {
        body["priorityClassName"] = json!(CONTROL_PLANE_PRIORITY_CLASS);
    }
    if gets_our_probe(machine) {
        body["readinessProbe"] = api_server_probe();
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

/// An external infrastructure cluster may lack the class, and would then reject the launcher Pod.
fn has_default_priority(observed: &Observed, machine: &Machine) -> bool {
    observed.has_priority_class
        && machine.is_control_plane()
        && machine.infra_cluster == Infra::Here
}

/// Reports a control-plane VM without a PriorityClass.
pub(super) fn preemptible(observed: &Observed, machine: &Machine) -> Option<Verdict> {
    let vmi = machine
        .vmi
        .as_ref()
        .filter(|_| machine.is_control_plane())?;
    let advice = match machine.infra_cluster {
        Infra::Here => observed
            .has_priority_class
            .then_some("roll out the control plane")?,
        Infra::Elsewhere(_) | Infra::Unknown(_) => "set priorityClassName in a new template",
    };
    let message = format!("the VM has no PriorityClass and can be preempted: {advice}");
    vmi.spec
        .priority_class_name
        .is_none()
        .then(|| Verdict::fails("Preemptible", Severity::Warning, message))
}

/// Returns whether the machine must not share a host with another control-plane machine.
pub fn requires_anti_affinity(machine: &Machine) -> bool {
    machine.is_control_plane() && machine.template_annotation(ANTI_AFFINITY) != Some(PREFERRED)
}

/// Returns whether [`render`] adds a readiness probe for the API server.
pub(super) fn gets_our_probe(machine: &Machine) -> bool {
    let body = &machine.object.spec.virtual_machine_template.spec["template"]["spec"];
    machine.is_control_plane() && has_pod_network(body) && body["readinessProbe"].is_null()
}

/// Why [`RESOURCE_POLICY`] has no effect, if it is set and has none.
pub(super) fn ignored_policy(machine: &Machine) -> Option<Verdict> {
    let template = &machine.object.spec.virtual_machine_template;
    let policy = machine.template_annotation(RESOURCE_POLICY)?;
    let size = super::capacity::of_machine(&template.spec);
    let reason = if policy != GUARANTEED {
        "the only supported value is Guaranteed"
    } else if size.contains_key("cpu") && size.contains_key("memory") {
        return None;
    } else if template.spec["instancetype"].is_object() {
        "the instancetype owns CPU and memory; choose one with dedicatedCPUPlacement and remove the annotation"
    } else {
        "set CPU and memory in the template's domain"
    };
    let message = format!("{RESOURCE_POLICY}: {policy} is ignored: {reason}");
    Some(Verdict::fails("PolicyIgnored", Severity::Warning, message))
}

/// Name of the DataVolume created for a machine from an entry of `dataVolumeTemplates`.
pub(super) fn disk_name(machine: &str, template: &str) -> String {
    format!("{machine}-{template}")
}

fn managed_labels(observed: &Observed, machine: &Machine) -> BTreeMap<String, String> {
    let role = machine.role();
    let name = machine.name().to_owned();
    let mut all = role_selector(observed, role);
    // Add our tenant (the namespace) and role labels, so that policies for all guests match.
    all.extend([
        (TENANT.to_owned(), observed.namespace.clone()),
        (labels::ROLE.to_owned(), role.as_str().to_owned()),
        ("kubevirt.io/vm".to_owned(), name.clone()),
        ("name".to_owned(), name.clone()),
        (capi::MACHINE_NAME.to_owned(), name),
    ]);
    all
}

/// Prefixes disk names with the machine name, so that machines do not share disks.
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

/// KubeVirt allows one cloud-init volume, so reuse the template's if it has one.
fn attach_user_data(body: &mut Value, secret: &str) {
    let reference = json!({ "name": secret });
    let volumes = list(field(body, "volumes"));
    let existing = volumes.iter_mut().find_map(|volume| {
        let kind = CLOUD_INIT_SOURCES
            .into_iter()
            .find(|kind| volume.get(kind).is_some())?;
        object(&mut volume[kind]).insert("secretRef".to_owned(), reference.clone());
        Some(volume["name"].clone())
    });
    let name = existing.unwrap_or_else(|| {
        volumes.push(json!({
            "name": USER_DATA_VOLUME,
            "cloudInitConfigDrive": { "secretRef": reference },
        }));
        json!(USER_DATA_VOLUME)
    });
    let disks = list(field(field(field(body, "domain"), "devices"), "disks"));
    if disks.iter().all(|disk| disk["name"] != name) {
        disks.push(json!({ "name": name, "disk": { "bus": "virtio" } }));
    }
}

fn add_anti_affinity(body: &mut Value, observed: &Observed, is_required: bool) {
    let term = json!({
        "topologyKey": HOSTNAME_KEY,
        "labelSelector": { "matchLabels": role_selector(observed, Role::ControlPlane) },
    });
    let anti_affinity = field(field(body, "affinity"), "podAntiAffinity");
    if is_required {
        list(field(anti_affinity, REQUIRED_TERMS)).push(term);
    } else {
        let terms = list(field(anti_affinity, PREFERRED_TERMS));
        terms.push(json!({ "weight": 100, "podAffinityTerm": term }));
    }
}

/// KubeVirt only allows TCP probes on the pod network, which is the default.
fn has_pod_network(body: &Value) -> bool {
    let networks = body["networks"].as_array().filter(|all| !all.is_empty());
    networks.is_none_or(|all| all.iter().any(|network| network.get("pod").is_some()))
}

/// Keeps a machine out of the Service until its API server listens; otherwise half of a joining
/// machine's requests would be refused. Uses TCP because anonymous auth may be disabled.
fn api_server_probe() -> Value {
    json!({
        "tcpSocket": { "port": API_PORT },
        "periodSeconds": 2,
        "timeoutSeconds": 2,
        "failureThreshold": 2,
        "successThreshold": 1,
    })
}

/// Node selector terms are ORed, so each one needs the zone.
fn bind_to_zone(body: &mut Value, zone: &str) {
    let requirement = json!({ "key": ZONE, "operator": "In", "values": [zone] });
    let nodes = field(field(body, "affinity"), "nodeAffinity");
    let terms = list(field(field(nodes, REQUIRED_TERMS), "nodeSelectorTerms"));
    if terms.is_empty() {
        terms.push(json!({}));
    }
    for term in terms {
        list(field(term, "matchExpressions")).push(requirement.clone());
    }
}

/// Requests dedicated CPUs and all memory. By default KubeVirt requests a tenth of the CPUs.
fn guarantee(body: &mut Value) {
    let capacity = super::capacity::of_domain(&body["domain"]);
    let (Some(cpu), Some(memory)) = (capacity.get("cpu"), capacity.get("memory")) else {
        return;
    };
    let domain = &mut body["domain"];
    *field(field(domain, "cpu"), "dedicatedCpuPlacement") = json!(true);
    for side in ["requests", "limits"] {
        let amounts = field(field(domain, "resources"), side);
        *field(amounts, "cpu") = json!(cpu);
        *field(amounts, "memory") = json!(memory);
    }
}

fn field<'a>(value: &'a mut Value, key: &str) -> &'a mut Value {
    object(value).entry(key).or_insert(Value::Null)
}

/// Returns the value as an object, replacing any other type.
fn object(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("set to an object above"),
    }
}

/// Returns the value as an array, replacing any other type.
fn list(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = json!([]);
    }
    match value {
        Value::Array(list) => list,
        _ => unreachable!("set to an array above"),
    }
}
