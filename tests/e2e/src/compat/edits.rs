//! Differences that exist at the upgrade are kept. Later edits and drift take effect.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::{NAME, ensure_intact, identities};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

const FLANNEL: &str = "kube-flannel";
const TUNED_GRACE_SECONDS: i64 = 7;

/// Adds a taint that the release never applies, and tunes flannel by hand.
pub(super) async fn diverge_under_release(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let taints = json!([{ "key": "old", "effect": "NoExecute" }]);
    edit_pool(&cluster, &json!({ "team": "a" }), &taints).await?;
    let pod = json!({ "terminationGracePeriodSeconds": TUNED_GRACE_SECONDS });
    let patch = Patch::Merge(json!({ "spec": { "template": { "spec": pod } } }));
    let api = Api::<DaemonSet>::namespaced(cluster.guest().await?, FLANNEL);
    api.patch(FLANNEL, &PatchParams::default(), &patch).await?;
    Ok(())
}

pub(super) async fn differences_are_reported_and_kept(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let reported = ["old=:NoExecute", "terminationGracePeriodSeconds"];
    cluster
        .wait_for_message("InSync", "False", "Drifted", &reported)
        .await?;
    let node = worker(&cluster).await?;
    ensure!(
        taints(&node).is_null(),
        "the upgrade added {}",
        taints(&node)
    );
    ensure!(
        node.labels().contains_key("team"),
        "the pool's label is missing"
    );
    ensure!(is_tuned(&cluster).await?, "the upgrade reverted flannel");
    Ok(())
}

/// The release created the control plane with `4096Mi` and `20Gi`.
pub(super) async fn respelling_replaces_nothing(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let before = identities(&cluster).await?;
    let machine = json!({ "memory": "4Gi", "rootDisk": { "size": "20480Mi" } });
    cluster
        .edit(&json!({ "controlPlane": { "machine": machine } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure_intact(&cluster, &before).await
}

pub(super) async fn taints_and_labels_change_in_place(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let before = identities(&cluster).await?;
    let taint = |value: &str| json!([{ "key": "new", "value": value, "effect": "NoSchedule" }]);
    for expected in [taint("a"), taint("b"), Value::Null] {
        edit_pool(&cluster, &json!({}), &expected).await?;
        let node = worker(&cluster).await?;
        ensure!(
            taints(&node) == expected,
            "{}, expected {expected}",
            taints(&node)
        );
        ensure!(
            !node.labels().contains_key("team"),
            "the removed label remains"
        );
    }
    ensure_intact(&cluster, &before).await
}

pub(super) async fn drift_is_repaired(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    for (object, path, value) in [
        (
            "service/compat-api",
            "/spec/selector/extra",
            json!("drifted"),
        ),
        (
            "service/compat-cp-1",
            "/spec/ports/0/name",
            json!("drifted"),
        ),
        ("service/compat-cp-1", "/spec/selector/a", json!("b")),
        ("secret/compat-kubeconfig", "/data/value", json!("AAAA")),
    ] {
        let patch = json!([{ "op": "add", "path": path, "value": value }]);
        kubectl(
            env,
            &format!("-n {NAME} patch {object} --type=json -p {patch}"),
        )
        .await?;
        until(&format!("{object} is repaired"), READY_TIMEOUT, || async {
            let live = kubectl(env, &format!("-n {NAME} get {object} -o json")).await?;
            let live: Value = serde_json::from_str(&live)?;
            Ok((live.pointer(path) != Some(&value)).then_some(()))
        })
        .await?;
    }
    cluster.wait_until_healthy(1, 1).await?;

    let guest = cluster.guest().await?;
    let maps = [(FLANNEL, FLANNEL), ("kube-system", "kubeadm-config")]
        .map(|(namespace, name)| (Api::<ConfigMap>::namespaced(guest.clone(), namespace), name));
    for (api, name) in &maps {
        api.delete(name, &DeleteParams::default()).await?;
    }
    for (api, name) in &maps {
        let data = || async { Ok(api.get(name).await?.data) };
        until(
            &format!("ConfigMap {name} is restored"),
            READY_TIMEOUT,
            data,
        )
        .await?;
    }
    ensure!(
        is_tuned(&cluster).await?,
        "the repair reverted the DaemonSet"
    );

    let request = format!("guestcluster {NAME} {}=true", labels::REPAIR_DRIFT);
    kubectl(env, &format!("-n {NAME} annotate {request}")).await?;
    let reverted = || async { Ok((!is_tuned(&cluster).await?).then_some(())) };
    until("flannel is reverted on request", READY_TIMEOUT, reverted).await?;
    cluster
        .wait_for_condition("InSync", "True", "Settled")
        .await
}

async fn edit_pool(cluster: &Cluster<'_>, labels: &Value, taints: &Value) -> Result<()> {
    let pool = json!({ "name": "general", "replicas": 1, "labels": labels, "taints": taints });
    cluster.edit(&json!({ "workers": [pool] })).await?;
    cluster.wait_until_healthy(1, 1).await
}

async fn worker(cluster: &Cluster<'_>) -> Result<Node> {
    cluster
        .nodes()
        .await?
        .remove("compat-general-1")
        .context("the worker is gone")
}

fn taints(node: &Node) -> Value {
    json!(node.spec)["taints"].take()
}

async fn is_tuned(cluster: &Cluster<'_>) -> Result<bool> {
    let api = Api::<DaemonSet>::namespaced(cluster.guest().await?, FLANNEL);
    let spec = json!(api.get(FLANNEL).await?.spec);
    Ok(spec["template"]["spec"]["terminationGracePeriodSeconds"] == TUNED_GRACE_SECONDS)
}
