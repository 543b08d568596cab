//! Hosts and KubeVirt releases that differ from the tested ones.

use guestcluster_infra::tools::KUBEVIRT_VERSION;
use serde_json::json;

use super::{ensure_fields, kubectl, single};
use crate::cluster::Cluster;
use crate::stage::Stage;

/// A running guest still gets a new worker after KubeVirt is upgraded.
pub async fn a_newer_kubevirt_is_only_a_warning(stage: &Stage) -> anyhow::Result<()> {
    const NEWER: &str = "v1.10.0";
    let cluster = Cluster::new(stage, "newer-kubevirt", "g");
    let _machines = cluster.fake_machines().await?;
    let spec = single(&json!({}));
    cluster.apply(0, &spec).await?;
    cluster.settle().await?;
    report_kubevirt(stage, NEWER).await?;
    let outcome = async {
        cluster
            .condition_says("Accepted", "True", "KubeVirtUntested", &[NEWER])
            .await?;
        cluster.apply(1, &spec).await?;
        cluster.settle().await?;
        cluster.host_of("g-general-1").await?;
        cluster.delete().await
    }
    .await;
    report_kubevirt(stage, KUBEVIRT_VERSION).await?;
    outcome
}

async fn report_kubevirt(stage: &Stage, version: &str) -> anyhow::Result<String> {
    let status = json!({ "status": { "observedKubeVirtVersion": version } });
    let patch = "-n kubevirt patch kubevirt kubevirt --subresource=status --type=merge";
    kubectl(stage, &format!("{patch} -p {status}")).await
}

/// The default spec names the field to set. With it, the control plane runs and stays Guaranteed.
pub async fn a_guest_runs_without_the_cpu_manager(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, "shared-cpus", "g");
    report_cpu_manager(stage, false).await?;
    let outcome = async {
        cluster.apply(0, &json!({ "profile": "Lab" })).await?;
        cluster
            .condition_says(
                "PlacementHealthy",
                "False",
                "TooFewHosts",
                &["dedicatedCPU: false"],
            )
            .await?;
        cluster
            .edit(&json!({ "controlPlane": { "machine": { "dedicatedCPU": false } } }))
            .await?;
        cluster.is_whole_with(1, 0).await?;
        let launcher = json!(cluster.launchers().await?.values().next());
        ensure_fields(
            &launcher,
            &json!({ "status": { "qosClass": "Guaranteed" } }),
        )?;
        cluster.delete().await
    }
    .await;
    report_cpu_manager(stage, true).await?;
    outcome
}

/// Sets the labels that virt-handler derives from the kubelet's CPU manager policy.
async fn report_cpu_manager(stage: &Stage, enabled: bool) -> anyhow::Result<String> {
    let labels = format!("cpumanager={enabled} kubevirt.io/cpumanager={enabled}");
    kubectl(stage, &format!("label nodes --all --overwrite {labels}")).await
}
