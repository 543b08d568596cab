//! An application's users during a host drain, a rollout and the loss of a host.

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use super::guest;
use crate::env::TestEnv;
use crate::hosts::maintenance::end_maintenance;
use crate::kubevirt::lifecycle::wait_until_ready;
use crate::kubevirt::migration::drain_host;
use crate::kubevirt::workload::BOOT_ID;
use crate::lifecycle::drain::drain;
use crate::lifecycle::host_loss::fence;
use crate::services::app;

const FILE: &str = "/var/lib/witness";

/// Two bridged workers run an application.
pub async fn replacement(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    guest.create_with_workers(&json!({})).await?;
    guest.publish().await.map(drop)
}

/// The worker is drained, and restarts on the other host.
pub async fn host_drain_loses_no_request(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [worker, _] = guest.workers().await?;
    let (host, boot) = (worker.host().await?, worker.shell(BOOT_ID).await?);
    Box::pin(guest.loses_no_request(async {
        drain_host(&worker, &host).await?;
        wait_until_ready(&worker).await
    }))
    .await?;
    ensure!(worker.host().await? != host && worker.shell(BOOT_ID).await? != boot);
    // KubeVirt, MetalLB and the operator leave too, so the next worker finds an empty host.
    drain(env, &host).await?;
    end_maintenance(env, guest.cluster.name).await
}

/// The worker with both replicas is replaced, after its successor has joined.
pub async fn rollout_loses_no_request(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [_, old] = guest.workers().await?;
    let change = json!({ "node": { "files": [{ "path": "/etc/edition", "content": "second" }] } });
    Box::pin(guest.loses_no_request(async {
        old.edit_pool(&change).await?;
        guest
            .sibling("mixed-b-2".to_owned())
            .wait_for_console("bootstrap succeeded")
            .await?;
        old.wait_until_removed().await
    }))
    .await?;
    guest.workers().await?[1]
        .prints("cat /etc/edition", "second")
        .await
}

/// The worker waits for the fence, and then starts on the other host with its disk.
pub async fn worker_of_a_fenced_host_returns(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [_, worker] = guest.workers().await?;
    let (host, launcher) = (worker.host().await?, worker.launcher().await?);
    worker.shell(&format!("echo kept > {FILE}; sync")).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    guest
        .wait_for_condition("Remediating", "True", &format!("kubectl taint node {host}"))
        .await?;
    ensure!(
        worker.launcher().await? == launcher,
        "the worker moved before the fence"
    );
    fence(env, &host).await?;
    worker.wait_for_console("machine restarted").await?;
    wait_until_ready(&worker).await?;
    ensure!(
        worker.host().await? != host,
        "the worker is still on {host}"
    );
    worker.prints(&format!("cat {FILE}"), "kept").await?;
    guest
        .wait("the application is ready", || {
            app::deploy_light(&guest.cluster)
        })
        .await?;
    let ip = app::address(&app::services(&guest.cluster).await?, "local").await?;
    guest
        .wait("it answers", || app::fetch((ip, 80).into()))
        .await
        .map(drop)
}
