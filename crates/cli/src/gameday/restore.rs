//! The restore experiment, and the backups and restores of the others.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::{BackupPhase, BackupPolicy, GuestClusterBackup, IDENTITY_KEY};
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::labels;
use guestcluster_api::restore::{RestorePhase, RestoreRequest};
use guestcluster_backup::Keys;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use serde_json::{Value, json};

use super::guest::{Guest, condition};
use super::process;
use crate::connection::Connection;

pub(super) async fn run(guest: &Guest) -> Result<String> {
    let storage = if lacks_destination(guest).await? {
        "a temporary PVC"
    } else {
        "its configured destination"
    };
    let request = back_up(guest, &guest.name).await?;
    guest.edit(json!({ "restore": request })).await?;
    let restore = guest.until(async || {
        let status = guest.status().await?;
        let progress = condition(&status, ConditionType::Reconciling)?
            .message
            .clone();
        status
            .restore
            .filter(|restore| restore.phase.is_finished())
            .context(progress)
    });
    let restore = restore.await?;
    ensure!(
        restore.phase == RestorePhase::Completed,
        "the restore failed: {}",
        restore.message.unwrap_or_default()
    );
    ensure_rewound(guest, &guest.name).await?;
    Ok(format!("Restored a backup from {storage}"))
}

/// A manual backup would make the built-in storage outlive the game day.
async fn lacks_destination(guest: &Guest) -> Result<bool> {
    let cluster = guest.in_force().await?;
    let policy = cluster.running.backups();
    Ok(policy.is_none_or(BackupPolicy::is_built_in))
}

/// Takes a backup, and then writes a marker of the same name, which its restore must drop.
pub(super) async fn back_up(guest: &Guest, name: &str) -> Result<RestoreRequest> {
    if lacks_destination(guest).await? {
        add_temporary_storage(guest).await?;
    }
    let request = take_backup(guest, name).await?;
    guest.write_marker(name).await?;
    Ok(request)
}

async fn ensure_rewound(guest: &Guest, backup: &str) -> Result<()> {
    let has_later_write = guest.until(async || guest.has_marker(backup).await).await?;
    ensure!(
        !has_later_write,
        "the guest still has data written after the backup"
    );
    Ok(())
}

/// Runs the command that an administrator would. As a child, it cannot print into the report.
pub(super) async fn by_command(
    guest: &Guest,
    connection: &Connection,
    backup: &str,
    flag: Option<&str>,
) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["restore", &guest.name, "-n", &guest.namespace, "--yes"]);
    // The guest is the game day's own, and another backup would be left behind.
    command
        .args(["--backup", backup, "--skip-backup"])
        .args(flag);
    command.args(connection.as_user.iter().flat_map(|user| ["--as", user]));
    let groups = connection.as_group.iter();
    command.args(groups.flat_map(|group| ["--as-group", group]));
    let context = process::PinnedContext::new(connection).await?;
    command.env("KUBECONFIG", &context.kubeconfig);
    process::run(&guest.progress, "the restore", &mut command).await?;
    ensure_rewound(guest, backup).await
}

pub(super) fn claim_spec() -> Value {
    json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } })
}

async fn add_temporary_storage(guest: &Guest) -> Result<()> {
    let (name, metadata) = (
        &guest.name,
        json!({ "labels": { labels::BACKUP_STORAGE: "true" } }),
    );
    let key = json!({ "metadata": metadata, "stringData": { IDENTITY_KEY: Keys::generate() } });
    guest.apply(&guest.api::<Secret>(), name, key).await?;
    let mut spec = claim_spec();
    if let Some(class) = guest
        .get()
        .await?
        .spec
        .control_plane
        .machine
        .root_disk
        .storage_class_name
    {
        spec["storageClassName"] = json!(class);
    }
    guest
        .apply(
            &guest.api::<PersistentVolumeClaim>(),
            name,
            json!({ "metadata": metadata, "spec": spec }),
        )
        .await?;
    let policy = json!({ "destination": { "pvc": { "claimName": name } }, "keySecret": name, "suspend": true, "beforeUpgrade": false });
    guest.edit(json!({ "backup": policy })).await?;
    guest.until(async || guest.status().await.map(drop)).await
}

/// Returns the request that restores the new backup.
async fn take_backup(guest: &Guest, name: &str) -> Result<RestoreRequest> {
    let backups = guest.api::<GuestClusterBackup>();
    guest
        .apply(
            &backups,
            name,
            json!({ "spec": { "clusterName": guest.name } }),
        )
        .await?;
    let status = guest.until(async || {
        let status = backups.get(name).await?.status.unwrap_or_default();
        let is_done = matches!(status.phase, BackupPhase::Completed | BackupPhase::Failed);
        ensure!(
            is_done,
            "the backup is {:?}. {}",
            status.phase,
            status.message.unwrap_or_default()
        );
        Ok(status)
    });
    let status = status.await?;
    let result = status
        .result
        .with_context(|| format!("the backup failed: {}", status.message.unwrap_or_default()))?;
    Ok(RestoreRequest {
        id: 1,
        cluster_uid: Some(guest.uid.clone()),
        location: status.location,
        sha256: Some(result.sha256),
        ..RestoreRequest::default()
    })
}
