//! Upgrades Kubernetes, and goes back by a restore.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::{GuestClusterSpec, Image};
use guestcluster_planner::facts::machines::recorded;
use guestcluster_runtime::store::NamespacedName;
use serde_json::{Value, json};

use super::guest::{Guest, ensure_settled};
use super::{Options, restore};
use crate::connection::{Connection, server_error};
use crate::plan::dry_run;

/// Returns the edits of the spec that start the upgrade and that take it back.
pub(super) async fn edits(guest: &Guest, options: &Options) -> Result<(Value, Value)> {
    let cluster = guest.in_force().await?;
    let (mut new, version) = (
        json!({ "version": options.upgrade_to }),
        &cluster.running.version,
    );
    let mut old = json!({ "version": version });
    ensure!(new != old, "the guest runs {version}: raise --upgrade-to");
    if let Some(image) = &options.upgrade_image {
        (new["image"], old["image"]) = (image.clone(), json!(cluster.running.image));
    }
    let key = NamespacedName::new(&guest.namespace, &guest.name);
    let tried = dry_run::merge(&guest.client, &key, &json!({ "spec": new })).await;
    let tried = tried.map_err(server_error);
    tried.context("the upgrade would be rejected")?;
    Ok((new, old))
}

/// With an image of the old version, the upgrade could never finish.
pub(super) fn check_images(spec: &GuestClusterSpec, options: &Options) -> Result<()> {
    ensure!(
        (spec.image != Image::default()) == options.upgrade_image.is_some(),
        "pass --upgrade-image if, and only if, the manifest has spec.image"
    );
    ensure!(
        spec.workers.iter().all(|pool| pool.image.is_none()),
        "--upgrade-to cannot change a pool's own image: remove workers[].image"
    );
    Ok(())
}

pub(super) async fn run(guest: &Guest, options: &Options) -> Result<String> {
    let (new, old) = edits(guest, options).await?;
    restore::back_up(guest, &backup_name(guest)).await?;
    guest.before_upgrade.replace(Some(old));
    guest.edit(new.clone()).await?;
    wait_for_version(guest, &new).await
}

pub(super) async fn undo(guest: &Guest, connection: &Connection) -> Result<String> {
    let old = guest.before_upgrade.take();
    let old = old.context("the upgrade did not start")?;
    let patch = format!("--patch={}", json!({ "spec": old }));
    restore::by_command(guest, connection, &backup_name(guest), Some(&patch)).await?;
    wait_for_version(guest, &old).await
}

fn backup_name(guest: &Guest) -> String {
    format!("{}-upgrade", guest.name)
}

async fn wait_for_version(guest: &Guest, edit: &Value) -> Result<String> {
    let version = edit["version"].as_str().unwrap_or_default();
    let done = guest.until(async || {
        let status = guest.status().await?;
        ensure_settled(&status)?;
        for machine in recorded(&status) {
            let kubelet = machine.version.as_deref().unwrap_or("no kubelet");
            let [runs, wanted] = [kubelet, version].map(|text| text.split(['-', '+']).next());
            ensure!(runs == wanted, "{} runs {kubelet}", machine.name);
        }
        Ok(format!("Every machine runs {version}"))
    });
    done.await
}
