//! Group `host-loss`: what returns when, after a host with a member and a worker has died.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use super::Results;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::safety::failover::wait_for_backends;
use crate::security::guest_kubectl;
use crate::services::app;
use crate::wait::until;
use crate::{leader, outages};

/// NodeHealthCheck's duration, as the manual sets it.
const FENCER_DELAY: Duration = Duration::from_secs(60);
const FENCE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

/// First nobody fences the host. Then it also has the operator's leader, and is fenced.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let cluster = &Cluster::new(env, "bench-host", "shop");
    cluster.apply(2, &json!({})).await?;
    for (case, has_leader) in [("unfenced", false), ("fenced_leader", true)] {
        cluster.wait_until_healthy(3, 2).await?;
        guest_kubectl(
            cluster,
            "delete deployment web --ignore-not-found --cascade=foreground",
            "",
        )
        .await?;
        let address = app::publish(cluster, app::NAME, &json!({})).await?;
        let (worker, host) = beside_a_member(cluster).await?;
        leader::place(env, &host, has_leader).await?;
        if has_leader {
            start_database(cluster, &worker).await?;
        }
        env.fault(Fault::KillHost(host.clone())).await?;
        let start = Instant::now();
        let api = async {
            wait_for_backends(cluster, 2)
                .await
                .map(|()| start.elapsed())
        };
        let database = async {
            if !has_leader {
                return Ok(None);
            }
            fence(cluster, &host).await.map(|()| Some(start.elapsed()))
        };
        let recovery = outages::recovery(cluster, &worker, address, start);
        let (api, [requests, _, replica, capacity], database) =
            futures::try_join!(api, recovery, database)?;
        let times = [
            ("api", api),
            ("requests", requests),
            ("replica", replica),
            ("capacity", capacity),
        ];
        for (name, time) in times
            .into_iter()
            .chain(database.map(|time| ("stateful_set", time)))
        {
            results.add(&format!("{case}_{name}_seconds"), time.as_secs_f64());
        }
        env.fault(Fault::ReviveHost(host)).await?;
    }
    Ok(())
}

/// Returns a worker that shares its host with a member, and that host.
async fn beside_a_member(cluster: &Cluster<'_>) -> Result<(String, String)> {
    let (members, mut hosts) = (cluster.control_plane().await?, Vec::new());
    for member in &members {
        hosts.push(cluster.host_of(member).await?);
    }
    let mut found = None;
    for name in cluster.vms().await?.into_keys() {
        let host = cluster.host_of(&name).await?;
        if !members.contains(&name) && hosts.contains(&host) {
            found = Some((name, host));
        }
    }
    found.context("no worker shares a host with a member")
}

async fn start_database(cluster: &Cluster<'_>, worker: &str) -> Result<()> {
    let labels = json!({ "app": "database" });
    let on_worker =
        json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [worker] });
    let preferred = json!([{ "weight": 100, "preference": { "matchExpressions": [on_worker] } }]);
    let pod = json!({
        "terminationGracePeriodSeconds": 1,
        "affinity": { "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": preferred } },
        "containers": [{ "name": "database", "image": "registry.local/busybox:1", "command": ["sleep", "86400"] }],
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "database" },
        "spec": { "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": pod } },
    });
    guest_kubectl(cluster, "apply -f -", &set.to_string()).await?;
    wait_for_database(cluster).await
}

/// Acts as the site's fencer, and waits for the StatefulSet's Pod.
async fn fence(cluster: &Cluster<'_>, host: &str) -> Result<()> {
    let wait = format!("wait node/{host} --for=condition=Ready=Unknown --timeout=3m");
    kubectl(cluster.env, &wait).await?;
    tokio::time::sleep(FENCER_DELAY).await;
    kubectl(cluster.env, &format!("taint node {host} {FENCE}")).await?;
    wait_for_database(cluster).await
}

async fn wait_for_database(cluster: &Cluster<'_>) -> Result<()> {
    until(
        "the StatefulSet's Pod is ready",
        READY_TIMEOUT * 2,
        || async {
            let line = "get statefulset database -o jsonpath={.status.readyReplicas}";
            Ok((guest_kubectl(cluster, line, "").await? == "1").then_some(()))
        },
    )
    .await
}
