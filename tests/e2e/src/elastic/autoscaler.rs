//! The real Cluster Autoscaler, and a replay of its requests.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::names;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::NAMESPACE;
use crate::audit::Mark;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

const REPOSITORY: &str = "registry.k8s.io/autoscaling/cluster-autoscaler";

/// Returns the file `/cluster-autoscaler` of upstream's image, if the caller has provided it.
pub(crate) fn binary() -> Option<PathBuf> {
    std::env::var_os("GUESTCLUSTER_AUTOSCALER").map(PathBuf::from)
}

async fn workers(cluster: &Cluster<'_>) -> Result<Vec<String>> {
    let names = cluster.vms().await?.into_keys();
    Ok(names.filter(|name| !name.contains("-cp-")).collect())
}

pub(super) async fn replay_requests(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAMESPACE, "replay");
    cluster.apply(1, &json!({ "profile": "Lab" })).await?;
    cluster.wait_until_healthy(1, 1).await?;
    replay(&cluster).await?;
    cluster.delete().await
}

/// Makes the autoscaler's requests with its ServiceAccount. The guest must have one worker.
pub(crate) async fn replay(cluster: &Cluster<'_>) -> Result<()> {
    let (env, namespace, old) = (cluster.env, cluster.namespace, workers(cluster).await?);
    let members = cluster.control_plane().await?.len();
    let pool = json!({ "name": "general", "replicas": 0, "autoscaling": { "maxReplicas": 2 } });
    cluster.edit(&json!({ "workers": [pool] })).await?;
    let user = format!(
        "--as=system:serviceaccount:{namespace}:{}",
        names::autoscaler(cluster.name)
    );
    let set = names::machine_set(cluster.name, "general");
    let request = async |line: String| {
        let command = format!("-n {namespace} {user} {line}");
        until(&line, READY_TIMEOUT, || async {
            kubectl(env, &command).await.map(Some)
        })
        .await
    };
    let scale = |size: u32| {
        let patch = json!({ "spec": { "replicas": size } });
        format!(
            "patch machinesets.guestcluster.dev {set} --subresource=scale --type=merge -p {patch}"
        )
    };
    request(scale(2)).await?;
    cluster.wait_until_healthy(members, 2).await?;
    let mut new = workers(cluster).await?;
    new.retain(|name| !old.contains(name));
    ensure!(new.len() == 1, "{old:?} became {new:?}");
    // Without the mark, the older one would go.
    request(format!(
        "annotate machines.guestcluster.dev {} guestcluster.dev/delete-machine=now",
        new[0]
    ))
    .await?;
    request(scale(1)).await?;
    cluster.wait_until_healthy(members, 1).await?;
    ensure!(
        workers(cluster).await? == old,
        "the wrong worker was removed"
    );
    for other in [
        "machinesets.guestcluster.dev/other.general --subresource=scale",
        "machines.guestcluster.dev/other-general-1",
    ] {
        let answer = kubectl(
            env,
            &format!("-n {namespace} {user} auth can-i patch {other}"),
        )
        .await;
        ensure!(answer.is_err(), "the autoscaler may patch {other}");
    }
    Ok(())
}

/// Runs Pods that each need a Node of their own.
pub(crate) async fn demand(guest: kube::Client, replicas: u32, memory: &str) -> Result<()> {
    let labels = json!({ "app": "demand" });
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "demand" },
        "spec": {
            "replicas": replicas,
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": {
                "terminationGracePeriodSeconds": 1,
                "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [
                    { "topologyKey": "kubernetes.io/hostname", "labelSelector": { "matchLabels": labels } },
                ]}},
                "containers": [{
                    "name": "sleep", "image": "registry.local/busybox:1", "command": ["/bin/sh", "-c", "sleep 100000"],
                    "resources": { "requests": { "memory": memory } },
                }],
            }},
        },
    });
    let api = Api::<Deployment>::default_namespaced(guest);
    api.patch(
        "demand",
        &PatchParams::apply("e2e"),
        &Patch::Apply(deployment),
    )
    .await?;
    until("the Pods run", READY_TIMEOUT, || async {
        let status = api.get("demand").await?.status.context("no status")?;
        Ok((status.ready_replicas.unwrap_or_default().unsigned_abs() == replicas).then_some(()))
    })
    .await
}

/// The autoscaler prefers the smaller machines. Only one host may run those, so N+1 refuses them.
pub(super) async fn grow_and_shrink(env: &TestEnv) -> Result<()> {
    env.infra()?
        .set_image(REPOSITORY, &binary().context("no autoscaler")?)
        .await?;
    let cluster = &Cluster::new(env, NAMESPACE, "real");
    let pool = |name: &str, memory: &str, hosts: Value| {
        json!({
            "name": name, "replicas": 0, "autoscaling": { "maxReplicas": 3, "scaleDownAfterSeconds": 20 },
            "machine": { "memory": memory }, "placement": { "nodeSelector": hosts },
        })
    };
    let pools = [
        pool(
            "small",
            "4Gi",
            json!({ "kubernetes.io/hostname": "host-1" }),
        ),
        pool("large", "8Gi", json!({})),
    ];
    let spec = json!({ "profile": "Lab", "workers": pools });
    cluster.apply(0, &spec).await?;
    cluster.wait_until_healthy(1, 0).await?;
    cluster
        .wait_for_condition("AutoscalerReady", "True", "Available")
        .await?;
    let mark = Mark::now(env)?;

    demand(cluster.guest().await?, 2, "2Gi").await?;
    cluster.wait_until_healthy(1, 2).await?;
    let grown = workers(cluster).await?;
    ensure!(
        grown == ["real-large-1", "real-large-2"],
        "the workers are {grown:?}"
    );
    cluster
        .wait_for_message(
            "AutoscalerReady",
            "True",
            "GrowthRefused",
            &["pool small", "host-1"],
        )
        .await?;
    env.kubectl_with(&["diff", "-f", "-"], &cluster.manifest(0, &spec)?)
        .await?;

    demand(cluster.guest().await?, 0, "2Gi").await?;
    cluster.wait_until_healthy(1, 0).await?;
    for write in mark
        .all_writes(env)?
        .iter()
        .filter(|write| write.user().ends_with("-autoscaler"))
    {
        println!("  {}", write.line());
    }
    cluster.delete().await
}
