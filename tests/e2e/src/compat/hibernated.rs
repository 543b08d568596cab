//! Group `compat-hibernated`: a guest that the third release autoscaled, revoked and hibernated
//! resumes after an upgrade.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use kube::{Client, Config};
use serde_json::json;

use super::{NAME, delete, install_release, release, upgrade};
use crate::backup::restore::{ensure_marker, write_marker};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::day_two::ensure_refused;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const MARKER: &str = "before-the-upgrade";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(resume_after_upgrade, faults, prerequisite),
        scenario!(delete, faults),
    ]
}

/// Builds the release.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    release::ensure(release::THIRD, project, progress).map(drop)
}

async fn resume_after_upgrade(env: &TestEnv) -> Result<()> {
    install_release(env, release::THIRD, &[]).await?;
    let cluster = &Cluster::new(env, NAME, NAME);
    create_autoscaled(cluster).await?;
    let revoked = revoke(cluster).await?;
    let current = cluster.guest_config().await?;
    write_marker(cluster, MARKER).await?;
    let before = vms_and_disks(env).await?;
    cluster.edit(&json!({ "hibernated": true })).await?;
    wait_for(env, "Hibernated").await?;

    upgrade(env, &[]).await?;
    // A new generation in the condition proves that the new operator has reconciled the guest.
    cluster
        .edit(&json!({ "controlPlane": { "drainTimeoutSeconds": 600 } }))
        .await?;
    wait_for(env, "Hibernated").await?;
    ensure!(cluster.vmis().await?.is_empty(), "the upgrade started a VM");

    cluster.edit(&json!({ "hibernated": false })).await?;
    cluster.wait_until_healthy(1, 1).await?;
    wait_for(env, "CredentialsUpToDate").await?;
    let after = vms_and_disks(env).await?;
    ensure!(
        after == before,
        "VMs and disks were\n{before}and are\n{after}"
    );
    ensure_marker(Client::try_from(current)?, MARKER).await?;
    ensure_refused(revoked, 403).await
}

/// The pool's minimum is zero, so only what the release has recorded keeps the worker.
async fn create_autoscaled(cluster: &Cluster<'_>) -> Result<()> {
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    let pool = json!({ "name": "general", "replicas": 0, "autoscaling": { "maxReplicas": 2 } });
    cluster.edit(&json!({ "workers": [pool] })).await?;
    let get = format!("-n {NAME} get machines.guestcluster.dev {NAME}-general-1");
    until("the worker has a Machine", READY_TIMEOUT, || async {
        kubectl(cluster.env, &get).await.map(Some)
    })
    .await?;
    cluster.wait_until_healthy(1, 1).await
}

/// Returns the revoked kubeconfig.
async fn revoke(cluster: &Cluster<'_>) -> Result<Config> {
    let old = cluster.guest_config().await?;
    cluster
        .edit(&json!({ "credentials": { "kubeconfigGeneration": 1 } }))
        .await?;
    wait_for(cluster.env, "CredentialsUpToDate").await?;
    ensure_refused(old.clone(), 403).await?;
    Ok(old)
}

/// kubectl ignores a condition of an earlier generation.
async fn wait_for(env: &TestEnv, condition: &str) -> Result<()> {
    let wait = format!("-n {NAME} wait --for=condition={condition} --timeout=300s gc/{NAME}");
    kubectl(env, &wait).await.map(drop)
}

async fn vms_and_disks(env: &TestEnv) -> Result<String> {
    let columns = "custom-columns=NAME:.metadata.name,UID:.metadata.uid";
    kubectl(env, &format!("-n {NAME} get vm,dv,pvc -o {columns}")).await
}
