//! The Converged topology and the Lab profile.

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde_json::json;

use crate::cluster::{Cluster, is_ready};
use crate::env::TestEnv;

const NAMESPACE: &str = "topology";

/// A converged guest and a one-machine lab guest run workloads. The lab guest reports its lack of
/// redundancy, and the converged one scales down to one machine.
pub async fn converged_and_lab(env: &TestEnv) -> anyhow::Result<()> {
    let converged = Cluster::new(env, NAMESPACE, "converged");
    let lab = Cluster::new(env, NAMESPACE, "lab");
    let three = json!({ "topology": "Converged", "workers": [] });
    let one = json!({
        "topology": "Converged", "profile": "Lab", "workers": [],
        "controlPlane": { "replicas": 1 },
    });
    converged.apply(0, &three).await?;
    lab.apply(0, &one).await?;
    lab.wait_until_healthy(1, 0).await?;
    converged.wait_until_healthy(3, 0).await?;
    for cluster in [&converged, &lab] {
        check_converged_nodes(cluster).await?;
    }
    converged.deploy_workload("web", 6, None).await?;
    lab.deploy_workload("web", 2, None).await?;
    let expected = ["is not highly available"];
    lab.wait_for_message("PlacementHealthy", "True", "LabProfile", &expected)
        .await?;
    let vm = [
        "-n",
        NAMESPACE,
        "get",
        "vm",
        "lab-cp-1",
        "-o",
        "jsonpath={.spec.template.spec.affinity}",
    ];
    let affinity = env.kubectl(&vm).await?;
    anyhow::ensure!(affinity.is_empty(), "a lab machine has affinity {affinity}");
    converged
        .edit(&json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    converged.wait_until_healthy(1, 0).await?;
    converged.deploy_workload("web", 6, None).await?;
    let arguments = [
        "-n",
        NAMESPACE,
        "delete",
        "guestcluster",
        "--all",
        "--timeout=180s",
    ];
    env.kubectl(&arguments).await.map(drop)
}

/// Every Node has both roles, no control-plane taint, and reserved memory.
async fn check_converged_nodes(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    for (name, node) in cluster.nodes().await? {
        anyhow::ensure!(is_ready(&node), "{name} is not ready");
        let labels = node.metadata.labels.unwrap_or_default();
        for role in ["control-plane", "worker"] {
            let label = format!("node-role.kubernetes.io/{role}");
            anyhow::ensure!(labels.contains_key(&label), "{name} lacks {label}");
        }
        let taints = node.spec.and_then(|spec| spec.taints).unwrap_or_default();
        let is_tainted = taints
            .iter()
            .any(|taint| taint.key.contains("control-plane"));
        anyhow::ensure!(!is_tainted, "{name} has {taints:?}");
        let status = node.status.context("no status")?;
        let memory = |all: Option<BTreeMap<String, Quantity>>| all?.remove("memory");
        let (capacity, allocatable) = (memory(status.capacity), memory(status.allocatable));
        anyhow::ensure!(
            capacity != allocatable,
            "{name} reserves no memory: {allocatable:?} of {capacity:?}"
        );
    }
    Ok(())
}
