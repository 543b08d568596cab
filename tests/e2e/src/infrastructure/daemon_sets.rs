//! A fleet rollout waits for a DaemonSet of the hosts.

use anyhow::{Context as _, Result};
use guestcluster_api::labels;
use guestcluster_api::rollout::RolloutPhase::{Completed, WaitingForInfrastructure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use crate::cluster::Cluster;
use crate::env::{SYSTEM, TestEnv};
use crate::kubectl::{apply, kubectl};
use crate::platform::classes::{apply_fake_class, object};
use crate::platform::rollout::{NAME, wait_for};

/// A missing or broken DaemonSet holds the rollout, and its Pod on a dead host does not.
pub async fn rollout_waits_for_daemon_set(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, "g");
    let _machines = cluster.fake_machines().await?;
    kubectl(
        env,
        &format!("annotate ns {NAME} {}={NAME}", labels::CLASSES),
    )
    .await?;
    apply_fake_class(env, NAME, &json!({})).await?;
    let mut guest = object(
        "GuestCluster",
        "g",
        &json!({ "classRef": { "name": NAME } }),
    );
    guest["metadata"]["namespace"] = json!(NAME);
    apply(env, &guest).await?;
    cluster.wait_until_ready().await?;

    apply_fake_class(env, NAME, &json!({ "revision": "2" })).await?;
    let spec = json!({
        "className": NAME, "revision": "2", "canary": { "soakSeconds": 0 },
        "waitForDaemonSets": ["kubevirt/virt-handler", format!("{NAME}/cni")],
    });
    apply(env, &object("GuestClusterRollout", NAME, &spec)).await?;
    wait_for(env, WaitingForInfrastructure, "cni does not exist").await?;
    apply_cni(env, "registry.local/typo:1").await?;
    wait_for(env, WaitingForInfrastructure, "0 available").await?;

    let host = idle_host(env).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    let completed = async {
        // The fake kubelets run few other images.
        let image =
            "-n kubevirt get ds virt-handler -o jsonpath={.spec.template.spec.containers[0].image}";
        apply_cni(env, &kubectl(env, image).await?).await?;
        wait_for(env, Completed, "All 1").await?;
        kubectl(env, &format!("-n {NAME} get daemonset cni")).await
    }
    .await;
    env.fault(Fault::ReviveHost(host.clone())).await?;
    print!("{}", completed?);
    kubectl(
        env,
        &format!("wait node/{host} --for=condition=Ready --timeout=120s"),
    )
    .await?;
    cluster.delete().await?;
    kubectl(env, &format!("delete gcr,gcc,ns {NAME}"))
        .await
        .map(drop)
}

/// Returns a host without the operator and the guest.
async fn idle_host(env: &TestEnv) -> Result<String> {
    let used = kubectl(env, &format!("-n {SYSTEM} get pods -o wide")).await?
        + &kubectl(env, "get vmi -A").await?;
    let hosts = kubectl(env, "get nodes -o jsonpath={.items[*].metadata.name}").await?;
    let host = hosts.rsplit(' ').find(|host| !used.contains(host));
    Ok(host.context("no host is idle")?.to_owned())
}

async fn apply_cni(env: &TestEnv, image: &str) -> Result<()> {
    let labels = json!({ "app": "cni" });
    let pod = json!({
        "hostNetwork": true, "automountServiceAccountToken": false, "tolerations": [{ "operator": "Exists" }],
        "containers": [{ "name": "cni", "image": image }],
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": { "name": "cni", "namespace": NAME },
        "spec": { "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": pod } },
    });
    apply(env, &set).await
}
