//! Schedules, retention, rehearsals and their faults, on a Ready guest.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::labels;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::interplay::scheduled;
use super::storage::{self, take};
use crate::cluster::{Cluster, merge};
use crate::env::{RELEASE, SYSTEM};
use crate::wait::until;

const EVERY_MINUTE: &str = "* * * * *";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

/// Retention continues across an operator restart, and a corrupted backup fails its rehearsal.
pub async fn on_pvc(cluster: &Cluster<'_>) -> Result<()> {
    let mut policy = storage::pvc(cluster).await?;
    merge(
        &mut policy,
        &json!({ "schedule": EVERY_MINUTE, "keep": 1, "suspend": false }),
    );
    set_policy(cluster, policy).await?;
    let first = until("a scheduled backup", TIMEOUT, || async {
        Ok(scheduled(cluster).await?.into_iter().next())
    })
    .await?;
    let first_file = path(cluster, &first).await?;
    ensure!(first_file.exists(), "the backup has no file");
    let operator = format!("app.kubernetes.io/name={RELEASE}");
    cluster
        .env
        .kubectl(&["-n", SYSTEM, "delete", "pod", "-l", &operator])
        .await?;
    wait_for_health(cluster, "BackupVerified", "Last rehearsal").await?;
    wait_until_gone(cluster, &first.name_any()).await?;
    ensure!(!first_file.exists(), "retention left the file");

    patch_guest(cluster, json!({ "backup": { "suspend": true } })).await?;
    let file = path(cluster, &take(cluster, "corrupted").await?).await?;
    let mut content = download(cluster, "corrupted").await?;
    ensure!(content == std::fs::read(&file)?, "the download differs");
    let middle = content.len() / 2;
    content[middle] ^= 1;
    std::fs::write(&file, content)?;
    ensure_fails(download(cluster, "corrupted").await, "altered")?;
    wait_for_health(cluster, "RehearsalFailed", "is damaged").await?;
    let table = cluster
        .env
        .plugin(&["backup", "list", "-n", cluster.namespace])
        .await?;
    ensure!(
        table.contains("Passed") && table.contains("is damaged"),
        "{table}"
    );
    expire(cluster, "corrupted").await?;
    ensure!(!file.exists(), "expiry left the file");
    finish(cluster).await
}

/// Wrong credentials fail a backup and hold up an upgrade. With the right ones, it is rehearsed.
pub async fn on_s3(cluster: &Cluster<'_>) -> Result<()> {
    let server = storage::start_s3()?;
    let mut policy = storage::s3(cluster, &server).await?;
    policy["keySecret"] = json!(format!("{}-ca", cluster.name));
    set_policy(cluster, policy).await?;
    ensure_fails(take(cluster, "unlabelled").await, "lacks the label")?;

    let wrong = json!({ "stringData": { "secretKey": "wrong" } });
    patch(cluster, "secret/backup-s3", wrong).await?;
    let (version, machines) = (
        cluster.get().await?.spec.version,
        cluster.control_plane().await?,
    );
    let newer_patch = format!("{}.99", version.rsplit_once('.').unwrap_or_default().0);
    patch_guest(
        cluster,
        json!({ "version": newer_patch, "backup": { "keySecret": "backup-key" } }),
    )
    .await?;
    wait_for_health(cluster, "BackupFailed", "SignatureDoesNotMatch").await?;
    cluster
        .wait_for_condition("UpToDate", "False", "AwaitingBackup")
        .await?;
    ensure!(
        cluster.control_plane().await? == machines,
        "the upgrade began without a backup"
    );
    patch_guest(cluster, json!({ "version": version })).await?;

    storage::s3(cluster, &server).await?;
    take(cluster, "in-s3").await?;
    ensure!(
        download(cluster, "in-s3")
            .await?
            .starts_with(b"age-encryption.org/v1")
    );
    wait_for_health(cluster, "BackupVerified", "Last rehearsal: in-s3").await?;
    expire(cluster, "in-s3").await?;
    finish(cluster).await
}

async fn set_policy(cluster: &Cluster<'_>, mut policy: Value) -> Result<()> {
    policy["rehearsalSchedule"] = json!(EVERY_MINUTE);
    patch_guest(cluster, json!({ "backup": null })).await?;
    patch_guest(cluster, json!({ "backup": policy })).await
}

async fn finish(cluster: &Cluster<'_>) -> Result<()> {
    patch_guest(cluster, json!({ "backup": { "enabled": false } })).await?;
    wait_for_health(cluster, "BackupNotConfigured", "spec.backup").await?;
    let selector = format!("{},!{}", labels::BACKUP_OF, labels::BACKUP_STORAGE);
    let list = [
        "-n",
        cluster.namespace,
        "get",
        "pods,secrets",
        "-oname",
        "-l",
        &selector,
    ];
    until("no backup Pods or Secrets", TIMEOUT, || async {
        Ok(cluster.env.kubectl(&list).await?.is_empty().then_some(()))
    })
    .await?;
    patch_guest(cluster, json!({ "backup": null })).await?;
    cluster.wait_until_ready().await
}

pub(crate) fn api(cluster: &Cluster<'_>) -> Api<GuestClusterBackup> {
    Api::namespaced(cluster.env.client(), cluster.namespace)
}

async fn patch(cluster: &Cluster<'_>, object: &str, patch: Value) -> Result<()> {
    let arguments = [
        "-n",
        cluster.namespace,
        "patch",
        object,
        "--type=merge",
        "-p",
        &patch.to_string(),
    ];
    cluster.env.kubectl(&arguments).await.map(drop)
}

async fn patch_guest(cluster: &Cluster<'_>, spec: Value) -> Result<()> {
    patch(
        cluster,
        &format!("guestcluster/{}", cluster.name),
        json!({ "spec": spec }),
    )
    .await
}

async fn expire(cluster: &Cluster<'_>, name: &str) -> Result<()> {
    patch(
        cluster,
        &format!("gcb/{name}"),
        json!({ "spec": { "expire": true } }),
    )
    .await?;
    wait_until_gone(cluster, name).await
}

async fn wait_until_gone(cluster: &Cluster<'_>, name: &str) -> Result<()> {
    until(&format!("{name} is deleted"), TIMEOUT, || async {
        Ok(api(cluster).get_opt(name).await?.is_none().then_some(()))
    })
    .await
}

/// Waits longer than for other conditions, because a schedule is involved.
pub(crate) async fn wait_for_health(
    cluster: &Cluster<'_>,
    reason: &str,
    fragment: &str,
) -> Result<()> {
    until(reason, TIMEOUT, || async {
        let mut conditions = cluster
            .get()
            .await?
            .status
            .unwrap_or_default()
            .conditions
            .into_iter();
        let health = conditions
            .find(|c| c.type_ == "BackupHealthy")
            .context("no condition")?;
        ensure!(
            health.reason == reason && health.message.contains(fragment),
            "{}",
            health.message
        );
        Ok(Some(()))
    })
    .await
}

pub(super) async fn path(cluster: &Cluster<'_>, backup: &GuestClusterBackup) -> Result<PathBuf> {
    let location = backup
        .status
        .clone()
        .and_then(|status| status.location)
        .context("no location")?;
    let volume = [
        "-n",
        cluster.namespace,
        "get",
        "pvc/backups",
        "-ojsonpath={.spec.volumeName}",
    ];
    let volume = cluster.env.kubectl(&volume).await?;
    Ok(cluster
        .env
        .infra()?
        .run_dir()
        .disk(&volume)
        .join(location.file))
}

async fn download(cluster: &Cluster<'_>, name: &str) -> Result<Vec<u8>> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join(name).display().to_string();
    cluster
        .env
        .plugin(&[
            "backup",
            "download",
            name,
            "-n",
            cluster.namespace,
            "-o",
            &file,
        ])
        .await?;
    Ok(std::fs::read(file)?)
}

pub(crate) fn ensure_fails<T>(result: Result<T>, fragment: &str) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("expected an error with {fragment:?}"))?;
    ensure!(error.to_string().contains(fragment), "{error:#}");
    Ok(())
}
