//! Version upgrades and template rollouts.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

use super::workload::Watcher;
use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;
use crate::wait::until;

/// Namespace and name of the cluster that is upgraded.
const UPGRADE: &str = "upgrade";

/// Upgrades a 3 + 3 guest by one minor. Every machine is replaced, no request is lost, and a
/// workload with a PDB always has a ready Pod.
pub async fn upgrade_minor(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, UPGRADE, UPGRADE);
    cluster.apply(3, &json!({})).await?;
    cluster.wait_until_healthy(3, 3).await?;
    cluster.deploy_workload("web", 3, Some(2)).await?;
    let before: BTreeSet<String> = cluster.vms().await?.into_keys().collect();
    let (version, image) = env.next_image()?;
    cluster.revoke_kubelet_access().await?;
    let prober = Prober::start(cluster.guest_config().await?);
    let watcher = Watcher::start(&cluster, "web").await?;
    let (started, mark) = (Instant::now(), Mark::now(env)?);
    cluster
        .edit(&json!({ "version": version, "image": { "registry": image } }))
        .await?;
    cluster.wait_until_healthy(3, 3).await?;
    let elapsed = started.elapsed().as_secs_f32();
    let writes = mark.writes(env)?.len();
    println!("  3 + 3 upgraded in {elapsed:.0} s with {writes} writes");
    let outcome = prober.stop().await?;
    watcher.ensure_always_available().await?;
    let after: BTreeSet<String> = cluster.vms().await?.into_keys().collect();
    anyhow::ensure!(before.is_disjoint(&after), "not all of {after:?} are new");
    outcome.ensure_none_lost()?;
    check_version(&cluster, &version).await?;
    cluster.ensure_kubelet_access().await?;
    until("one image is left", Duration::from_secs(60), || async {
        let selector = "guestcluster.dev/disk=golden";
        let images = ["-n", UPGRADE, "get", "dv", "-l", selector, "-o", "name"];
        let images = env.kubectl(&images).await?;
        anyhow::ensure!(images.lines().count() == 1, "found {images}");
        Ok(Some(()))
    })
    .await
}

/// Checks the version of kubelets, static Pods and add-ons.
async fn check_version(cluster: &Cluster<'_>, version: &str) -> anyhow::Result<()> {
    let nodes = cluster.nodes().await?;
    for (name, node) in &nodes {
        let status = node.status.as_ref();
        let info = status.and_then(|status| status.node_info.as_ref());
        let kubelet = &info.context("no nodeInfo")?.kubelet_version;
        anyhow::ensure!(kubelet == version, "the kubelet of {name} is {kubelet}");
    }
    let guest = cluster.guest().await?;
    let pods = Api::<Pod>::namespaced(guest.clone(), "kube-system");
    let servers = ListParams::default().labels("component=kube-apiserver");
    let has_node = |pod: &Pod| {
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
        node.is_some_and(|node| nodes.contains_key(node))
    };
    let bound_proxies = ListParams::default()
        .labels("k8s-app=kube-proxy")
        .fields("spec.nodeName!=");
    for pod in pods.list(&bound_proxies).await? {
        let name = &pod.metadata.name;
        anyhow::ensure!(has_node(&pod), "Pod {name:?} outlived its Node");
    }
    // The mirror Pods of a deleted Node are garbage-collected later.
    for pod in pods.list(&servers).await?.into_iter().filter(has_node) {
        let images: Vec<_> = pod.spec.iter().flat_map(|s| &s.containers).collect();
        let image = images
            .first()
            .and_then(|c| c.image.clone())
            .unwrap_or_default();
        anyhow::ensure!(image.ends_with(version), "an API server is {image}");
    }
    let sets = Api::<DaemonSet>::namespaced(guest.clone(), "kube-system");
    let servers = Api::<Deployment>::namespaced(guest, "kube-system");
    until("the add-ons run", Duration::from_secs(60), || async {
        let proxy = sets.get("kube-proxy").await?;
        let image = proxy
            .spec
            .as_ref()
            .and_then(|s| s.template.spec.as_ref()?.containers.first()?.image.clone());
        anyhow::ensure!(
            image.as_ref().is_some_and(|i| i.ends_with(version)),
            "kube-proxy is {image:?}"
        );
        let status = proxy.status.unwrap_or_default();
        let fresh = status.updated_number_scheduled == Some(status.desired_number_scheduled);
        anyhow::ensure!(
            fresh && status.number_ready == 6,
            "kube-proxy has {status:?}"
        );
        let dns = servers.get("coredns").await?.status.unwrap_or_default();
        anyhow::ensure!(
            dns.ready_replicas == Some(2),
            "{:?} of 2 CoreDNS",
            dns.ready_replicas
        );
        Ok(Some(()))
    })
    .await
}

/// Changing the workers' memory rolls only the workers. Changing labels or rollout limits rolls
/// nothing.
pub async fn template_rollout(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, UPGRADE, UPGRADE);
    if cluster.get().await.is_err() {
        cluster.apply(3, &json!({})).await?;
        cluster.wait_until_healthy(3, 3).await?;
    }
    let names = || async {
        let all = cluster.vms().await?.into_keys();
        anyhow::Ok(all.partition::<Vec<String>, _>(|name| name.contains("-cp-")))
    };
    let (control_plane, workers) = names().await?;
    let pool = |memory: &str| {
        json!({ "workers": [{
            "name": "general", "replicas": 3, "machine": { "memory": memory },
            "rollout": { "maxSurge": 3 }, "labels": { "tier": "web" },
        }]})
    };
    cluster.edit(&pool("8Gi")).await?;
    cluster.wait_until_healthy(3, 3).await?;
    anyhow::ensure!(
        names().await? == (control_plane.clone(), workers.clone()),
        "changing labels and rollout limits replaced machines"
    );
    cluster.edit(&pool("9Gi")).await?;
    cluster.wait_until_healthy(3, 3).await?;
    let (same, others) = names().await?;
    anyhow::ensure!(same == control_plane, "{same:?} are not {control_plane:?}");
    let is_new = others.iter().all(|name| !workers.contains(name));
    anyhow::ensure!(is_new, "{others:?} are not all new");
    cluster.delete().await
}
