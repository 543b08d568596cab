//! Add-ons in real guests.

use anyhow::{Result, ensure};
use guestcluster_api::labels::{ADDON_NAME, ADDON_SOURCE};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::app::TIMEOUT;
use super::small_machine;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

const GREETER: &str = include_str!("addons/greeter.yaml");
const PROXY: &str = include_str!("addons/proxy.yaml");
const OBSOLETE: &str = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: obsolete}}\n";

pub async fn addon_is_synced_and_pruned(env: &TestEnv) -> Result<()> {
    let cluster = super::guest(env).await?;
    cluster
        .edit(&json!({ "addons": { "manifests": [{ "name": "greeter", "secret": "greeter" }] } }))
        .await?;
    cluster
        .wait_for_message(
            "AddonsReady",
            "False",
            "AddonFailed",
            &["Secret services/greeter"],
        )
        .await?;
    cluster.ensure_settled().await?;

    let from_windows = format!("\u{feff}{GREETER}{OBSOLETE}").replace('\n', "\r\n");
    provide(&cluster, "Secret", "greeter", &from_windows).await?;
    wait_for_greeting(&cluster, "Hello from g").await?;
    let maps = Api::<ConfigMap>::namespaced(cluster.guest().await?, "default");
    ensure!(maps.get("obsolete").await?.labels()[ADDON_NAME] == "greeter");

    provide(
        &cluster,
        "Secret",
        "greeter",
        &GREETER.replace("Hello", "Goodbye"),
    )
    .await?;
    wait_for_greeting(&cluster, "Goodbye from g").await?;
    ensure!(
        maps.get_opt("obsolete").await?.is_none(),
        "the ConfigMap was not pruned"
    );

    cluster
        .edit(&json!({ "addons": { "manifests": null } }))
        .await?;
    until("the add-on is removed", TIMEOUT, || async {
        let addons = cluster.get().await?.status.unwrap_or_default().addons;
        ensure!(
            addons.iter().all(|addon| addon.name != "greeter"),
            "{addons:?}"
        );
        Ok(Some(()))
    })
    .await?;
    let deployments = Api::<Deployment>::namespaced(cluster.guest().await?, "default");
    ensure!(
        deployments.get_opt("greeter").await?.is_none(),
        "the Deployment was not pruned"
    );
    Ok(())
}

/// flannel and a renamed kube-proxy take the place of Cilium. A worker is then replaced while the
/// CNI's source is missing.
pub async fn own_cni_without_kube_proxy(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, "own-cni", "c");
    let manifests =
        ["greeter", "proxy", "cni"].map(|name| json!({ "name": name, "configMap": name }));
    let spec = json!({
        "controlPlane": { "replicas": 1, "machine": small_machine() },
        "workers": [{ "name": "general", "replicas": 1, "machine": small_machine() }],
        "addons": { "cni": "None", "kubeProxy": false, "manifests": manifests },
    });
    cluster.apply(1, &spec).await?;
    let desired = Desired::parse(&cluster.get().await?, &Settings::default())?;
    let flannel = manifests::flannel(&desired, ("${GUESTCLUSTER_API_HOST}", 6443));
    let flannel = json!({ "apiVersion": "v1", "kind": "List", "items": flannel }).to_string();
    let proxy = PROXY.replace("VERSION", &desired.version);
    for (name, text) in [("greeter", GREETER), ("proxy", &proxy), ("cni", &flannel)] {
        provide(&cluster, "ConfigMap", name, text).await?;
    }
    cluster.wait_until_healthy(1, 1).await?;
    wait_for_greeting(&cluster, "Hello from c").await?;
    cluster
        .wait_for_condition("AddonsReady", "True", "Available")
        .await?;
    let sets = Api::<DaemonSet>::namespaced(cluster.guest().await?, "kube-system");
    ensure!(
        sets.get_opt("kube-proxy").await?.is_none(),
        "kube-proxy is installed"
    );

    let broken = json!([{ "name": "cni", "configMap": "typo", "prune": true }]);
    cluster
        .edit(&json!({ "addons": { "manifests": broken } }))
        .await?;
    cluster
        .wait_for_condition("AddonsReady", "False", "AddonFailed")
        .await?;
    kubectl(env, "-n own-cni delete vm c-general-1").await?;
    until("the worker is replaced", READY_TIMEOUT, || async {
        Ok(cluster.nodes().await?.get("c-general-2").map(|_| ()))
    })
    .await?;
    cluster.wait_until_healthy(1, 1).await?;
    wait_for_greeting(&cluster, "Hello from c").await?;
    cluster.delete().await
}

async fn provide(cluster: &Cluster<'_>, kind: &str, name: &str, text: &str) -> Result<()> {
    let field = if kind == "Secret" {
        "stringData"
    } else {
        "data"
    };
    let fields =
        json!({ "metadata": { "labels": { ADDON_SOURCE: "true" } }, field: { "all.yaml": text } });
    cluster.provide(kind, name, fields).await
}

async fn wait_for_greeting(cluster: &Cluster<'_>, expected: &str) -> Result<()> {
    let pods = Api::<Pod>::namespaced(cluster.guest().await?, "default");
    until(expected, 2 * TIMEOUT, || async {
        let mut logs = Vec::new();
        for pod in pods
            .list(&ListParams::default().labels("app=greeter"))
            .await?
        {
            logs.push(pods.logs(&pod.name_any(), &LogParams::default()).await);
        }
        ensure!(
            logs.iter().flatten().any(|log| log.contains(expected)),
            "{logs:?}"
        );
        Ok(Some(()))
    })
    .await
}
