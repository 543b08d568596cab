//! A Converged guest grows by a worker pool.

use anyhow::{Result, ensure};
use guestcluster_runtime::prober::Prober;
use serde_json::json;

use super::drain::drain;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::security::guest_kubectl;
use crate::services::{app, small_machine};
use crate::wait::until;

const MEMBER: &str = "grown-cp-1";
const WORKER: &str = "grown-general-1";

/// An application loses no connection while a pool is added, the host of both machines is drained,
/// and the pool is removed. With one machine of each role, its Pods have only the other to go to.
pub async fn converged_guest_grows(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, "topology", "grown");
    let spec = json!({
        "topology": "Converged", "workers": [], "loadBalancers": { "enabled": true },
        "controlPlane": { "replicas": 1, "machine": small_machine() },
    });
    cluster.apply(0, &spec).await?;
    cluster.settle().await?;
    let ip = app::publish(cluster, app::NAME, &json!({})).await?;
    let prober = Prober::http(ip.to_string(), 80, "/");
    let result = add_pool_and_drain(cluster).await;
    kubectl(env, "uncordon -l kubernetes.io/hostname").await?;
    result?;
    // The drain has left both replicas on the member.
    guest_kubectl(cluster, "scale deployment web --replicas=3", "").await?;
    until("the pool runs a replica", app::TIMEOUT, || async {
        Ok((app::fetch((ip, 80).into()).await? == WORKER).then_some(()))
    })
    .await?;
    cluster.edit(&json!({ "workers": [] })).await?;
    cluster.wait_until_healthy(1, 0).await?;
    let outcome = prober.stop().await?;
    let slow = outcome.check_none_lost().map_err(anyhow::Error::msg)?;
    let (sent, _) = outcome.since(std::time::Duration::ZERO);
    println!("  none of {sent} connections was lost, {slow} were slow");
    cluster.delete().await
}

async fn add_pool_and_drain(cluster: &Cluster<'_>) -> Result<()> {
    let (env, host) = (cluster.env, cluster.host_of(MEMBER).await?);
    let started = std::time::Instant::now();
    let others = format!("-l kubernetes.io/hostname!={host}");
    kubectl(env, &format!("cordon {others}")).await?;
    let pool = json!({ "name": "general", "replicas": 1, "machine": small_machine() });
    cluster.edit(&json!({ "workers": [pool] })).await?;
    cluster.wait_for_nodes(2).await?;
    kubectl(env, &format!("uncordon {others}")).await?;
    cluster
        .wait_for_message("WorkersAvailable", "True", "Available", &["2 of 2"])
        .await?;
    ensure!(cluster.host_of(WORKER).await? == host);
    println!("  the pool is ready at {:.0?}", started.elapsed());

    drain(env, &host).await?;
    println!("  {host} is drained at {:.0?}", started.elapsed());
    until("both serve on other hosts", READY_TIMEOUT, || async {
        for (name, node) in cluster.nodes().await? {
            ensure!(cluster.host_of(&name).await? != host, "{name} has not left");
            ensure!(
                json!(node.spec)["unschedulable"] != true,
                "{name} is cordoned"
            );
        }
        Ok(Some(()))
    })
    .await
}
