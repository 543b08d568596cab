//! Loads the CPUs, memory and disks of the guest's Nodes, and of one host.

use anyhow::{Result, ensure};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::pod_ids::PodIds;
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use kube::{Api, Resource as _, ResourceExt};
use serde_json::{Value, json};

use super::guest::Guest;
use super::{Options, pods};
use crate::connection::list;

pub(super) async fn run(
    guest: &Guest,
    before: &GuestClusterStatus,
    options: &Options,
) -> Result<String> {
    let (mut spec, mut loads) = (pod_spec(guest, options).await?, Vec::new());
    for node in list(Api::<Node>::all(guest.connect().await?), None).await? {
        spec["nodeName"] = json!(node.name_any());
        let taints = node.spec.and_then(|spec| spec.taints).unwrap_or_default();
        if taints.iter().all(|own| own.effect == "PreferNoSchedule") {
            loads.push((pods::api(guest).await?, pods::create(guest, &spec).await?));
        }
    }
    let mut message = format!("Loaded {} Nodes", loads.len());
    if let Some(host) = &options.load {
        load_host(guest, host, spec).await?;
        loads.push((guest.api(), guest.name.clone()));
        let members = before.control_plane.machines.iter();
        let members = members.filter(|own| own.host == options.load).count();
        message = format!("{message} and {host}, which ran {members} of the etcd members");
    }
    ensure!(!loads.is_empty(), "it needs an untainted Node, or --load");
    ensure_running(guest, &loads).await?;
    guest.hold("the load", options.hold).await?;
    ensure_running(guest, &loads).await?;
    Ok(message)
}

async fn pod_spec(guest: &Guest, options: &Options) -> Result<Value> {
    let volume = json!({ "emptyDir": { "sizeLimit": "128Mi" } });
    let mut spec = pods::shell(guest, include_str!("load.sh"), volume).await?;
    // Ends the load even if the plugin is killed.
    spec["activeDeadlineSeconds"] = json!(options.timeout.as_secs());
    let (container, cpus) = (&mut spec["containers"][0], options.load_cpus);
    container["args"] = json!(["load", cpus.to_string()]);
    // The CPU request is that of a VM on shared CPUs. All memory is requested, so nothing is evicted.
    container["resources"] = json!({
        "requests": { "cpu": format!("{}m", 100 * cpus) },
        "limits": { "cpu": cpus.to_string(), "memory": format!("{}Mi", 256 * cpus + 128) },
    });
    Ok(spec)
}

async fn load_host(guest: &Guest, host: &str, mut spec: Value) -> Result<()> {
    let namespaces = Api::<Namespace>::all(guest.client.clone());
    if let Some(ids) = PodIds::of_namespace(namespaces.get(&guest.namespace).await?.annotations()) {
        ids.apply(&mut spec);
    }
    spec["nodeName"] = json!(host);
    let owner = guest.get().await?.owner_ref(&());
    let pod = json!({ "metadata": { "ownerReferences": [owner] }, "spec": spec });
    guest.apply(&guest.api::<Pod>(), &guest.name, pod).await
}

/// A load that never ran, or ended early, would prove nothing.
async fn ensure_running(guest: &Guest, loads: &[(Api<Pod>, String)]) -> Result<()> {
    for (api, name) in loads {
        let started = guest.until(async || {
            let (phase, text) = pods::phase(api, name).await?;
            ensure!(phase != "Pending", text);
            Ok((phase, text))
        });
        let (phase, text) = started.await?;
        ensure!(phase == "Running", "the load has stopped: {text}");
    }
    Ok(())
}
