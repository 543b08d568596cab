//! VMs that the admission policies must reject or accept.

use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde_json::{Value, json};

use crate::cluster::merge;

/// A VM that violates one rule.
pub struct Rejected {
    /// The name of the case.
    pub name: &'static str,
    /// The object.
    pub document: Value,
    /// Text that the error must contain.
    pub expected: String,
}

const NO_ANTI_AFFINITY: &str =
    "is a control-plane VM without host anti-affinity: add a required podAntiAffinity";
const SHARED_CPUS: &str =
    "is a control-plane VM without dedicated CPUs: set domain.cpu.dedicatedCpuPlacement: true";
const NOT_GUARANTEED: &str =
    "is a control-plane VM without Guaranteed resources: set the same cpu and memory";
const LOW_MEMORY: &str =
    "is a control-plane VM with overcommitted memory: set domain.resources.requests.memory";
const EPHEMERAL_DISK: &str = "is a control-plane VM with an ephemeral disk: use a dataVolume";
const MASQUERADE: &str = "is a control-plane VM whose masquerade IP is unreachable from other machines: use bridge binding";
const UNKNOWN_ROLE: &str =
    "has an unknown role: set guestcluster.dev/role to control-plane or worker";

/// Parses a guest with this spec.
pub fn desired(spec: &Value) -> anyhow::Result<Desired> {
    let mut document = json!({
        "apiVersion": "guestcluster.dev/v1alpha1",
        "kind": "GuestCluster",
        "metadata": { "name": "t", "namespace": super::NAMESPACE, "uid": "uid-of-t" },
        "spec": {
            "version": "v1.36.3",
            "image": { "registry": "registry.example.com/node:v1.36.3" },
        },
    });
    merge(&mut document, &json!({ "spec": spec }));
    let cluster: GuestCluster = serde_json::from_value(document)?;
    Ok(Desired::parse(&cluster, &Settings::default())?)
}

/// Renders the first VM of a pool.
fn rendered(spec: &Value, pool: &str) -> anyhow::Result<Value> {
    let desired = desired(spec)?;
    let pool = desired
        .pool(pool)
        .ok_or_else(|| anyhow::anyhow!("no pool {pool}"))?;
    let machine = format!("t-{}-1", pool.name);
    let mut body = manifests::virtual_machine(&desired, pool, &machine, None).body;
    // The owner does not exist in this test.
    json_patch::merge(
        &mut body,
        &json!({ "metadata": { "namespace": null, "ownerReferences": null } }),
    );
    Ok(body)
}

/// Renders a control-plane VM and applies a merge patch (RFC 7396).
pub fn patched_vm(patch: &Value) -> anyhow::Result<Value> {
    let mut machine = rendered(&json!({}), "cp")?;
    json_patch::merge(&mut machine, patch);
    Ok(machine)
}

/// Renders a control-plane VMI and applies a merge patch.
pub fn patched_vmi(patch: &Value) -> anyhow::Result<Value> {
    let machine = patched_vm(&json!({}))?;
    let template = &machine["spec"]["template"];
    let mut vmi = json!({
        "apiVersion": "kubevirt.io/v1",
        "kind": "VirtualMachineInstance",
        "metadata": { "name": "t-cp-1", "labels": template["metadata"]["labels"] },
        "spec": template["spec"],
    });
    json_patch::merge(&mut vmi, patch);
    Ok(vmi)
}

fn spec_patch(spec: &Value) -> Value {
    json!({ "spec": { "template": { "spec": spec } } })
}

fn labels_patch(on_vm: &Value, in_template: &Value) -> Value {
    json!({
        "metadata": { "labels": on_vm },
        "spec": { "template": { "metadata": { "labels": in_template } } },
    })
}

fn resources(requests: &Value, limits: &Value) -> Value {
    spec_patch(&json!({ "domain": { "resources": { "requests": requests, "limits": limits } } }))
}

/// Builds a required anti-affinity rule with `term` merged over the default.
fn anti_affinity(term: &Value) -> Value {
    let mut merged = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": { labels::CLUSTER: "t", labels::ROLE: "control-plane" } },
    });
    json_patch::merge(&mut merged, term);
    let rules = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [merged] });
    spec_patch(&json!({ "affinity": { "podAntiAffinity": rules } }))
}

fn selecting(own: &Value) -> Value {
    anti_affinity(&json!({ "labelSelector": { "matchLabels": own } }))
}

fn root_volume(volume: &Value) -> Value {
    spec_patch(&json!({ "volumes": [volume] }))
}

fn masquerade() -> Value {
    let interface = json!({ "name": "default", "masquerade": {}, "model": "virtio" });
    spec_patch(&json!({ "domain": { "devices": { "interfaces": [interface] } } }))
}

fn unlabelled(keys: &str) -> String {
    format!(
        "has missing or mismatched guest labels: set {keys} in both metadata.labels and \
         spec.template.metadata.labels"
    )
}

/// Returns cases that each violate one rule.
#[allow(clippy::too_many_lines, reason = "table of cases")]
pub fn rejected() -> anyhow::Result<Vec<Rejected>> {
    let none = json!({});
    let no_role = json!({ labels::ROLE: null });
    let etcd = json!({ labels::ROLE: "etcd" });
    let container_disk =
        json!({ "name": "root", "containerDisk": { "image": "registry.example.com/os:1" } });
    let ephemeral =
        json!({ "name": "root", "ephemeral": { "persistentVolumeClaim": { "claimName": "os" } } });
    let rows = [
        (
            "no tenant",
            labels_patch(&json!({ labels::TENANT: null }), &none),
            unlabelled(labels::TENANT),
        ),
        (
            "an empty cluster",
            labels_patch(
                &json!({ labels::CLUSTER: "" }),
                &json!({ labels::CLUSTER: "" }),
            ),
            unlabelled(labels::CLUSTER),
        ),
        (
            "no role",
            labels_patch(&no_role, &no_role),
            unlabelled(labels::ROLE),
        ),
        (
            "no tenant in the template",
            labels_patch(&none, &json!({ labels::TENANT: null })),
            unlabelled(labels::TENANT),
        ),
        (
            "no labels in the template",
            json!({ "spec": { "template": { "metadata": null } } }),
            unlabelled("guestcluster.dev/tenant, guestcluster.dev/cluster, guestcluster.dev/role"),
        ),
        (
            "a template of another role",
            labels_patch(&json!({ labels::ROLE: "worker" }), &none),
            unlabelled(labels::ROLE),
        ),
        (
            "an unknown role",
            labels_patch(&etcd, &etcd),
            UNKNOWN_ROLE.to_owned(),
        ),
        (
            "no anti-affinity",
            spec_patch(&json!({ "affinity": null })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "anti-affinity of zones",
            anti_affinity(&json!({ "topologyKey": "topology.kubernetes.io/zone" })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "anti-affinity to another cluster",
            selecting(&json!({ labels::CLUSTER: "u" })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "anti-affinity to workers",
            selecting(&json!({ labels::ROLE: "worker" })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "anti-affinity to itself alone",
            selecting(&json!({ labels::MACHINE: "t-cp-1" })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "anti-affinity in another namespace",
            anti_affinity(&json!({ "namespaces": ["elsewhere"] })),
            NO_ANTI_AFFINITY.to_owned(),
        ),
        (
            "shared CPUs",
            spec_patch(&json!({ "domain": { "cpu": { "dedicatedCpuPlacement": false } } })),
            SHARED_CPUS.to_owned(),
        ),
        (
            "no limits",
            resources(&none, &Value::Null),
            NOT_GUARANTEED.to_owned(),
        ),
        (
            "a limit above the request",
            resources(&none, &json!({ "memory": "64Gi" })),
            NOT_GUARANTEED.to_owned(),
        ),
        (
            "less memory than the guest's",
            resources(&json!({ "memory": "1Gi" }), &json!({ "memory": "1Gi" })),
            LOW_MEMORY.to_owned(),
        ),
        (
            "a container disk",
            root_volume(&container_disk),
            EPHEMERAL_DISK.to_owned(),
        ),
        (
            "an ephemeral disk",
            root_volume(&ephemeral),
            EPHEMERAL_DISK.to_owned(),
        ),
        ("masquerade", masquerade(), MASQUERADE.to_owned()),
    ];
    let mut all = Vec::new();
    for (name, patch, expected) in rows {
        all.push(Rejected {
            name,
            document: patched_vm(&patch)?,
            expected: format!("VirtualMachine t-cp-1 {expected}"),
        });
    }
    all.push(Rejected {
        name: "a standalone VMI without anti-affinity",
        document: patched_vmi(&json!({ "spec": { "affinity": null } }))?,
        expected: format!("VirtualMachineInstance t-cp-1 {NO_ANTI_AFFINITY}"),
    });
    Ok(all)
}

/// Returns valid VMs, both as the operator renders them and as a user might write them.
pub fn accepted() -> anyhow::Result<Vec<(&'static str, Value)>> {
    let machine = |machine: Value| json!({ "controlPlane": { "machine": machine } });
    let size = |overrides: Value| {
        let mut machine = json!({ "cpu": 4, "memory": "8Gi" });
        merge(&mut machine, &overrides);
        machine
    };
    let worker = json!({ "workers": [{ "name": "general", "replicas": 1 }] });
    let mut lab = json!({ "profile": "Lab", "controlPlane": { "replicas": 1 } });
    let lab_alone = rendered(&lab, "cp")?;
    lab["topology"] = json!("Converged");
    let stable = json!({ labels::STABLE_ADDRESS: "service" });
    let mut masqueraded = masquerade();
    merge(&mut masqueraded, &labels_patch(&stable, &stable));
    let memory = json!({ "memory": "8192Mi" });
    let large = rendered(&machine(size(json!({}))), "cp")?;
    let mut same = large.clone();
    json_patch::merge(&mut same, &resources(&memory, &memory));
    let mut loose = rendered(&worker, "general")?;
    json_patch::merge(&mut loose, &masquerade());
    json_patch::merge(&mut loose, &resources(&json!({}), &Value::Null));
    Ok(vec![
        ("a control plane", patched_vm(&json!({}))?),
        ("a worker", rendered(&worker, "general")?),
        ("a lab", lab_alone),
        ("a converged lab", rendered(&lab, "cp")?),
        (
            "a converged control plane",
            rendered(&json!({ "topology": "Converged" }), "cp")?,
        ),
        (
            "a disk for etcd",
            rendered(
                &machine(size(json!({ "etcdDisk": { "size": "10Gi" } }))),
                "cp",
            )?,
        ),
        (
            "huge pages",
            rendered(&machine(size(json!({ "hugepages": "1Gi" }))), "cp")?,
        ),
        ("equal memory in different units", same),
        (
            "masquerade with a Service's address",
            patched_vm(&masqueraded)?,
        ),
        ("a worker without limits", loose),
        ("a standalone VMI", patched_vmi(&json!({}))?),
    ])
}
