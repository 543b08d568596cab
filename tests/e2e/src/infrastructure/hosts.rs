//! Hosts and KubeVirt releases that differ from the tested ones.

use guestcluster_infra::tools::KUBEVIRT_VERSION;
use serde_json::json;

use super::single;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{ensure_fields, kubectl};

/// A running guest still gets a new worker after KubeVirt is upgraded.
pub async fn newer_kubevirt(env: &TestEnv) -> anyhow::Result<()> {
    const NEWER: &str = "v1.10.0";
    let cluster = Cluster::new(env, "newer-kubevirt", "g");
    let _machines = cluster.fake_machines().await?;
    let spec = single(&json!({}));
    cluster.apply(0, &spec).await?;
    cluster.settle().await?;
    report_kubevirt(env, NEWER).await?;
    let outcome = async {
        cluster
            .wait_for_message("Accepted", "True", "KubeVirtUntested", &[NEWER])
            .await?;
        cluster.apply(1, &spec).await?;
        cluster.settle().await?;
        cluster.host_of("g-general-1").await?;
        cluster.delete().await
    }
    .await;
    report_kubevirt(env, KUBEVIRT_VERSION).await?;
    outcome
}

async fn report_kubevirt(env: &TestEnv, version: &str) -> anyhow::Result<String> {
    let status = json!({ "status": { "observedKubeVirtVersion": version } });
    let patch = "-n kubevirt patch kubevirt kubevirt --subresource=status --type=merge";
    kubectl(env, &format!("{patch} -p {status}")).await
}

/// The default spec names the field to set. With it, the control plane runs and stays Guaranteed.
pub async fn no_cpu_manager(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "shared-cpus", "g");
    report_cpu_manager(env, false).await?;
    let outcome = async {
        cluster.apply(0, &json!({ "profile": "Lab" })).await?;
        cluster
            .wait_for_message(
                "PlacementHealthy",
                "False",
                "TooFewHosts",
                &["dedicatedCPU: false"],
            )
            .await?;
        cluster
            .edit(&json!({ "controlPlane": { "machine": { "dedicatedCPU": false } } }))
            .await?;
        cluster.wait_until_healthy(1, 0).await?;
        let launcher = json!(cluster.launchers().await?.values().next());
        ensure_fields(
            &launcher,
            &json!({ "status": { "qosClass": "Guaranteed" } }),
        )?;
        cluster.delete().await
    }
    .await;
    report_cpu_manager(env, true).await?;
    outcome
}

/// Sets the label that virt-handler derives from the kubelet's CPU manager policy.
async fn report_cpu_manager(env: &TestEnv, enabled: bool) -> anyhow::Result<String> {
    let labels = format!("kubevirt.io/cpumanager={enabled}");
    kubectl(env, &format!("label nodes --all --overwrite {labels}")).await
}
