//! Group `compat-backups`: backups and add-on inventories of the second release survive an upgrade.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{NAME, create_with, delete, release, secrets, upgrade_touches_no_vm};
use crate::backup::interplay::{provide_addon, scheduled, set_addons};
use crate::backup::restore::{back_up, restore};
use crate::backup::schedule::{TIMEOUT, wait_for_health};
use crate::backup::storage;
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(back_up_with_release, faults, prerequisite),
        scenario!(upgrade_touches_no_vm, faults, prerequisite),
        scenario!(use_what_the_release_stored, faults),
        scenario!(delete, faults),
    ]
}

/// Builds the release.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    release::ensure(release::SECOND, project, progress).map(drop)
}

async fn back_up_with_release(env: &TestEnv) -> Result<()> {
    create_with(env, release::SECOND).await?;
    let cluster = &Cluster::new(env, NAME, NAME);
    provide_addon(cluster, "old").await?;
    set_addons(cluster, &[("old", true)]).await?;
    let mut policy = storage::pvc(cluster).await?;
    merge(&mut policy, &json!({ "keep": 1, "suspend": false }));
    back_up(cluster, policy, "manual").await?;
    until("a scheduled backup", TIMEOUT, || async {
        Ok(scheduled(cluster).await?.pop())
    })
    .await?;
    wait_for_health(cluster, "BackupVerified", "Last rehearsal").await
}

/// The old backups count as evidence, are pruned and can be restored. The old add-on is pruned.
async fn use_what_the_release_stored(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    let old = scheduled(cluster).await?.remove(0).name_any();
    wait_for_health(cluster, "BackupVerified", "Last rehearsal").await?;
    set_addons(cluster, &[]).await?;
    let maps = Api::<ConfigMap>::default_namespaced(cluster.guest().await?);
    ensure!(
        maps.get_opt("old").await?.is_none(),
        "the add-on was not pruned"
    );

    let often = json!({ "schedule": "* * * * *", "rehearsalSchedule": "* * * * *" });
    cluster.edit(&json!({ "backup": often })).await?;
    until("retention has deleted the old backup", TIMEOUT, || async {
        Ok(scheduled(cluster)
            .await?
            .iter()
            .all(|backup| backup.name_any() != old)
            .then_some(()))
    })
    .await?;
    cluster
        .edit(&json!({ "backup": { "suspend": true } }))
        .await?;

    restore(cluster, &["--backup=manual"]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    secrets(cluster).await?.get(NAME).await?;
    maps.get("old").await?;
    Ok(())
}
