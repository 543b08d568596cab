//! Renders a pool as the MachineSet and Machines that the autoscaler reads.

use guestcluster_api::{labels, names};
use guestcluster_capacity::Quantity;
use guestcluster_capacity::resource::{CPU, MEMORY};
use serde_json::{Value, json};

use super::size::{Grant, is_frozen};
use crate::facts::Context;
use crate::facts::machines::{MachineView, Phase};
use crate::manifests::{self, allocatable};
use crate::model::action::{Kind, Object};
use crate::model::autoscaling::Range;
use crate::model::desired::{Desired, Pool};
use crate::model::node_update::is_startup_taint;

pub(super) fn objects(
    context: &Context<'_>,
    pool: &Pool,
    range: Range,
    grant: &Grant,
) -> Vec<Object> {
    let state = &context.observed.autoscaler;
    let name = names::machine_set(&context.desired.identity.name, &pool.name);
    let mut objects = vec![machine_set(
        context,
        pool,
        range,
        &name,
        grant.record.replicas,
    )];
    let Some(set) = state.get(Kind::MachineSet, &name) else {
        return objects;
    };
    let owner = json!({
        "apiVersion": Kind::MachineSet.api_version(), "kind": "MachineSet", "name": name, "uid": set.meta.uid,
    });
    let machine = |name: &str, provider_id: Option<&String>, status: Value| {
        let mut metadata = metadata(context.desired, pool, name);
        metadata["ownerReferences"] = json!([metadata["ownerReferences"][0], owner]);
        let mut spec = json!({ "clusterName": context.desired.identity.name });
        if let Some(id) = provider_id {
            spec["providerID"] = json!(id);
        }
        let mut object = manifests::object(Kind::Machine, &metadata, &spec);
        object.body["status"] = status;
        object.with_digest()
    };
    for own in context.members(&pool.name) {
        // An adopted Node may have another. The fallback keeps it stable while the guest is unreachable.
        let id = own.node.and_then(|node| node.provider_id.clone());
        let id = id.unwrap_or_else(|| format!("kubevirt://{}", own.name));
        objects.push(machine(&own.name, Some(&id), status(own)));
    }
    // The autoscaler withdraws a request by marking any one of these, and then lowering the size.
    let mut refused: Vec<_> = (1..=range.max)
        .map(|number| format!("{name}.refused-{number}"))
        .collect();
    refused.sort_by_key(|name| {
        (
            state.marked.contains(name),
            state.get(Kind::Machine, name).is_none(),
        )
    });
    for (name, _) in refused.iter().zip(0..grant.refused) {
        objects.push(machine(
            name,
            None,
            json!({ "failureMessage": grant.record.refusal }),
        ));
    }
    objects
}

fn status(machine: &MachineView<'_>) -> Value {
    if machine.has_joined() || machine.joined_before() {
        return json!({ "nodeRef": { "kind": "Node", "name": machine.name } });
    }
    let unschedulable = machine.vmi.and_then(|vmi| vmi.unschedulable.as_ref());
    if machine.phase() == Phase::Failed
        || unschedulable.is_some()
        || machine.pod_rejection().is_some()
    {
        return json!({ "failureMessage": "The machine cannot start: see the GuestCluster's conditions" });
    }
    json!({})
}

fn metadata(desired: &Desired, pool: &Pool, name: &str) -> Value {
    let mut metadata = manifests::metadata(desired, name, &manifests::cluster_labels(desired));
    metadata["labels"][labels::POOL] = json!(pool.name);
    metadata
}

fn machine_set(context: &Context<'_>, pool: &Pool, range: Range, name: &str, size: u32) -> Object {
    let (desired, state) = (context.desired, &context.observed.autoscaler);
    // A rollout's new Node is empty at first, and would be taken for unneeded.
    let is_rolling = context
        .active_machines(&pool.name)
        .iter()
        .any(|m| context.is_outdated(m));
    let is_frozen = is_frozen(context);
    let min = if is_rolling || is_frozen {
        size
    } else {
        range.min
    };
    let max = if is_frozen { size } else { range.max };
    let mut metadata = metadata(desired, pool, name);
    for (key, value) in [
        (
            "cluster-api-autoscaler-node-group-min-size",
            min.to_string(),
        ),
        (
            "cluster-api-autoscaler-node-group-max-size",
            max.to_string(),
        ),
        (
            "autoscaling-options-scaledownunneededtime",
            format!("{}s", range.scale_down_seconds),
        ),
    ] {
        metadata["annotations"][format!("{}/{key}", labels::GROUP)] = value.into();
    }
    for (key, value) in template(desired, pool)
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
    {
        metadata["annotations"][format!("capacity.cluster-autoscaler.kubernetes.io/{key}")] =
            value.into();
    }
    let selector = json!({ labels::CLUSTER_UID: desired.identity.uid, labels::POOL: pool.name });
    let spec =
        json!({ "clusterName": desired.identity.name, "selector": { "matchLabels": selector } });
    let mut set = manifests::object(Kind::MachineSet, &metadata, &spec).with_digest();
    let request = state.request(desired, pool).filter(|_| !is_frozen);
    set.body["spec"]["replicas"] = request.unwrap_or(size).into();
    // A request that the cache has missed must not be overwritten.
    if let Some(live) = state.get(Kind::MachineSet, name) {
        set.body["metadata"]["resourceVersion"] = json!(live.meta.resource_version);
    }
    set
}

/// Describes a Node of an empty pool. The autoscaler takes these capacities for allocatable.
fn template(desired: &Desired, pool: &Pool) -> [(&'static str, String); 8] {
    let allocatable = allocatable::allocatable(desired, pool);
    let own = pool
        .node_labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    let node_labels: Vec<_> = own
        .chain([format!("{}={}", labels::NODE_POOL, pool.name)])
        .collect();
    let lasting = pool.node_taints.iter().filter(|t| !is_startup_taint(t));
    let taints = lasting.map(|taint| {
        let value = taint.value.as_ref().map(|value| format!("={value}"));
        format!(
            "{}{}:{}",
            taint.key,
            value.unwrap_or_default(),
            taint.effect
        )
    });
    let disk: Quantity = pool.machine.root_disk.size.parse().unwrap_or_default();
    let gpus = || {
        pool.devices
            .iter()
            .filter(|device| device.kind == guestcluster_api::spec::DeviceKind::Gpu)
    };
    let vendor = gpus().find_map(|gpu| gpu.device_name.split_once('/'));
    let max_pods = pool.node.merged().kubelet.max_pods;
    [
        ("cpu", allocatable.of(CPU).to_string()),
        ("memory", allocatable.of(MEMORY).ceil().to_string()),
        // The image and the kubelet's threshold take an unknown part.
        ("ephemeral-disk", (disk.ceil() / 2).to_string()),
        ("maxPods", max_pods.map_or_default(|max| max.to_string())),
        (
            "gpu-type",
            vendor.map_or_default(|(vendor, _)| format!("{vendor}/gpu")),
        ),
        (
            "gpu-count",
            gpus().map(|gpu| gpu.count).sum::<i32>().to_string(),
        ),
        ("labels", node_labels.join(",")),
        ("taints", taints.collect::<Vec<_>>().join(",")),
    ]
}
