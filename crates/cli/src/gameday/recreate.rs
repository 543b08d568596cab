//! Deletes the guest, and recreates it from its backup.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::labels;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::guest::Guest;
use super::{pods, restore};
use crate::connection::{Connection, list};

const CLAIM: &str = "gameday";

pub(super) async fn run(guest: &Guest, connection: &Connection) -> Result<String> {
    let (cluster, backup) = (guest.in_force().await?, format!("{}-recreate", guest.name));
    let has_volume =
        cluster.running.volumes.iter().any(|own| own.enabled) && cluster.takes_snapshots(false);
    if has_volume {
        create_claim(guest).await?;
        on_volume(
            guest,
            &format!("echo {backup} | dd of=/data/marker conv=fsync"),
        )
        .await?;
    }
    label_secrets(guest).await?;
    restore::back_up(guest, &backup).await?;
    if has_volume {
        wait_for_snapshots(guest, &backup).await?;
    }
    guest.delete_for_recreation().await?;
    let flag = has_volume.then_some("--volumes");
    restore::by_command(guest, connection, &backup, flag).await?;
    if !has_volume {
        return Ok("Recreated the guest from its backup, without volumes".to_owned());
    }
    let read = on_volume(guest, &format!("grep {backup} /data/marker")).await;
    read.context("the volume came back without its data")?;
    Ok("Recreated the guest and a volume from its backup".to_owned())
}

/// The restore brings the CAs back with their labels. This one lets the cleanup find and delete them.
async fn label_secrets(guest: &Guest) -> Result<()> {
    let (api, params) = (guest.api::<Secret>(), PatchParams::default());
    let label = Patch::Merge(json!({ "metadata": { "labels": { labels::GAMEDAY: guest.name } } }));
    let own = format!("{}={}", labels::CLUSTER, guest.name);
    for secret in list(api.clone(), Some(&own)).await? {
        api.patch(&secret.name_any(), &params, &label).await?;
    }
    Ok(())
}

async fn create_claim(guest: &Guest) -> Result<()> {
    let claim = json!({ "metadata": { "name": CLAIM }, "spec": restore::claim_spec() });
    let claim: PersistentVolumeClaim = serde_json::from_value(claim)?;
    let api = Api::namespaced(guest.connect().await?, pods::NAMESPACE);
    api.create(&PostParams::default(), &claim).await?;
    Ok(())
}

async fn on_volume(guest: &Guest, script: &str) -> Result<String> {
    let volume = json!({ "persistentVolumeClaim": { "claimName": CLAIM } });
    let mut spec = pods::shell(guest, script, volume).await?;
    // As root, because not every storage driver applies fsGroup.
    spec["securityContext"].take();
    pods::output(guest, &spec).await
}

async fn wait_for_snapshots(guest: &Guest, backup: &str) -> Result<()> {
    let ready = guest.until(async || {
        let status = guest.api::<GuestClusterBackup>().get(backup).await?.status;
        let volumes = status.and_then(|own| own.volumes).unwrap_or_default();
        ensure!(
            volumes.total == Some(volumes.ready),
            "waiting for the volume snapshots. {}",
            volumes.error.unwrap_or_default()
        );
        Ok(())
    });
    ready.await
}
