//! A revocation completes and holds, whatever else happens to the guest.

use anyhow::Result;
use guestcluster_api::labels;
use kube::Config;
use serde_json::{Value, json};

use super::{NAME, cluster, ensure_worker_kept, pool, run};
use crate::backup::restore::restore;
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::day_two::{ensure_accepted, ensure_refused};
use crate::env::TestEnv;
use crate::security::withdrawal::never_accepted;
use crate::wait::until;

/// Revokes as the guide says, and returns the old kubeconfig.
pub(super) async fn revoke(cluster: &Cluster<'_>) -> Result<Config> {
    let old = cluster.guest_config().await?;
    let next = cluster.get().await?.spec.credentials.kubeconfig_generation + 1;
    cluster
        .edit(&json!({ "credentials": { "kubeconfigGeneration": next } }))
        .await?;
    run(
        cluster.env,
        &format!("wait --for=condition=CredentialsUpToDate --timeout=120s guestcluster/{NAME}"),
    )
    .await?;
    ensure_refused(old.clone(), 403).await?;
    ensure_accepted(cluster.guest_config().await?).await?;
    Ok(old)
}

pub(super) async fn with_repaired_ca(env: &TestEnv) -> Result<()> {
    let (cluster, get) = (&cluster(env), format!("get secret {NAME}-ca -o json"));
    let mut saved: Value = serde_json::from_str(&run(env, &get).await?)?;
    saved["metadata"] =
        json!({ "name": saved["metadata"]["name"], "labels": saved["metadata"]["labels"] });
    let revoked = [revoke(cluster).await?, revoke(cluster).await?];
    let current = cluster.guest_config().await?;
    let damage = json!({ "stringData": { "tls.key": "damaged" } });
    run(env, &format!("patch secret {NAME}-ca -p {damage}")).await?;
    cluster
        .wait_for_condition("CertificatesReady", "False", "CertificateDamaged")
        .await?;
    env.kubectl_with(&["-n", NAME, "replace", "-f", "-"], &saved.to_string())
        .await?;
    until("the Secret has its record", READY_TIMEOUT, || async {
        Ok(run(env, &get)
            .await?
            .contains(labels::REVOCATIONS)
            .then_some(()))
    })
    .await?;
    cluster.wait_until_healthy(1, 1).await?;
    for config in revoked {
        ensure_refused(config, 403).await?;
    }
    ensure_accepted(current).await
}

pub(super) async fn with_missing_storage_class(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let class = |name: Option<&str>| json!({ "controlPlane": { "machine": { "rootDisk": { "storageClassName": name } } } });
    cluster.edit(&class(Some("missing"))).await?;
    cluster
        .wait_for_condition("Accepted", "False", "StorageClassNotFound")
        .await?;
    revoke(cluster).await?;
    cluster.edit(&class(None)).await?;
    ensure_worker_kept(cluster).await
}

/// The backup binds the revoked group. The restore also has a patch, which must take effect.
pub(super) async fn through_restore(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    storage::take(cluster, "bound").await?;
    let old = revoke(cluster).await?;
    let mut spec = pool(1, &Value::Null);
    spec["workers"][0]["labels"] = json!({ "restored": "true" });
    let flags = [
        "--backup=bound",
        &format!("--patch={}", json!({ "spec": spec })),
    ];
    never_accepted(&old, Box::pin(restore(cluster, &flags))).await?;
    ensure_worker_kept(cluster).await?;
    let labels = &cluster.nodes().await?[super::WORKER].metadata.labels;
    anyhow::ensure!(
        labels.iter().any(|all| all.contains_key("restored")),
        "the patch had no effect"
    );
    Ok(())
}
