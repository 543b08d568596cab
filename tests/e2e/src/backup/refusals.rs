//! Restores that must fail before they touch the guest.

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use kube::ResourceExt;
use serde_json::json;

use super::restore::{back_up, restore};
use super::schedule::{TIMEOUT, ensure_fails, path};
use super::{guest, storage};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

/// Each refusal names its cause, and no machine restarts.
pub async fn refuse_bad_restores(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    let vmis = || async {
        anyhow::Ok(
            cluster
                .vmis()
                .await?
                .values()
                .map(ResourceExt::uid)
                .collect::<Vec<_>>(),
        )
    };
    let before = vmis().await?;
    let backup = back_up(cluster, storage::pvc(cluster).await?, "refused").await?;
    let key = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "other-key", "namespace": cluster.namespace, "labels": { labels::BACKUP_STORAGE: "true" } },
        "stringData": { "identity": env.run("age-keygen".as_ref(), &[], "").await? },
    });
    env.kubectl_with(&["apply", "-f", "-"], &key.to_string())
        .await?;
    let version = cluster.get().await?.spec.version;
    let member = format!("--from-member={}", cluster.control_plane().await?.concat());
    for (flag, error) in [
        ("--key-secret=other-key", "encrypted with another key"),
        ("--key-secret=backup-ca", "lacks the label"),
        ("--file=missing.tar.gz.age", "No such file"),
        (&member, "etcd has quorum"),
        (r#"--patch={"spec":{"version":"v1.35.0"}}"#, "minor version"),
    ] {
        ensure_fails(restore(cluster, &[flag]).await, error)?;
    }
    ensure!(
        cluster.get().await?.spec.version == version,
        "the patch of a refused restore stayed"
    );
    refuse_without_quota(cluster).await?;
    ensure_fails(
        env.plugin(&["restore", cluster.name, "-n", cluster.namespace])
            .await,
        "will be lost",
    )?;

    let file = path(cluster, &backup).await?;
    let original = std::fs::read(&file)?;
    let (mut altered, middle) = (original.clone(), original.len() / 2);
    altered[middle] ^= 1;
    for content in [&original[..middle], &altered] {
        std::fs::write(&file, content)?;
        ensure_fails(restore(cluster, &["--backup=refused"]).await, "is damaged")?;
    }
    // A machine that booted during the last verification may still be stopping.
    until("only the earlier VMIs run", TIMEOUT, || async {
        Ok((vmis().await? == before).then_some(()))
    })
    .await?;
    cluster.wait_until_healthy(1, 1).await
}

/// The quota on PVCs equals their current number.
async fn refuse_without_quota(cluster: &Cluster<'_>) -> Result<()> {
    let run = |line: String| async move {
        kubectl(cluster.env, &format!("-n {} {line}", cluster.namespace)).await
    };
    let used = run("get pvc -oname".to_owned()).await?.lines().count();
    run(format!(
        "create quota disks --hard=persistentvolumeclaims={used}"
    ))
    .await?;
    run(format!(
        "wait quota/disks --for=jsonpath={{.status.used.persistentvolumeclaims}}={used}"
    ))
    .await?;
    let result = restore(cluster, &["--backup=refused"]).await;
    run("delete quota disks".to_owned()).await?;
    ensure_fails(
        result,
        "ResourceQuota disks is short of persistentvolumeclaims",
    )
}
