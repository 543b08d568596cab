//! Backups and restores together with add-ons, deletion and recreated objects.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::{BackupLocation, FILE_ANNOTATION, GuestClusterBackup};
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::{labels, names};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::json;

use super::restore::{back_up, ensure_marker, restore, wait_for_phase, write_marker};
use super::schedule::{TIMEOUT, api, ensure_fails, path, wait_for_health};
use super::{guest, storage};
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

/// A restore brings back an inventory that still allows pruning. The released objects stay.
pub async fn restore_keeps_released_addon(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    for name in ["db", "other"] {
        provide_addon(cluster, name).await?;
    }
    set_addons(cluster, &[("db", true), ("other", true)]).await?;
    let maps = Api::<ConfigMap>::default_namespaced(cluster.guest().await?);
    let owner = maps.get("db").await?.owner_ref(&());
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data", "ownerReferences": [owner] },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    let claims = Api::<PersistentVolumeClaim>::default_namespaced(cluster.guest().await?);
    claims
        .patch("data", &PatchParams::apply("e2e"), &Patch::Apply(claim))
        .await?;
    back_up(cluster, storage::pvc(cluster).await?, "with-db").await?;
    set_addons(cluster, &[("db", false), ("other", true)]).await?;
    set_addons(cluster, &[("other", true)]).await?;

    restore(cluster, &["--backup=with-db"]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    set_addons(cluster, &[]).await?;
    ensure!(
        maps.get_opt("other").await?.is_none(),
        "pruning has stopped"
    );
    maps.get("db").await.context("the add-on was pruned")?;
    claims
        .get("data")
        .await
        .context("its PVC was deleted")
        .map(drop)
}

/// The machine that booted early waits for an address that is gone, and is replaced.
pub async fn restore_outlives_its_service(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    write_marker(cluster, "saved").await?;
    back_up(cluster, storage::pvc(cluster).await?, "no-service").await?;
    write_marker(cluster, "lost").await?;
    let delete = async {
        wait_for_phase(cluster, &[RestorePhase::Stopping]).await?;
        let status = cluster.get().await?.status.unwrap_or_default();
        let status = status.restore.context("no restore")?;
        let service = names::snapshot_server(cluster.name, status.snapshot_id());
        let early = status.first_machine.context("no machine booted early")?;
        until("the first machine has a VM", TIMEOUT, || async {
            Ok(cluster.vms().await?.contains_key(&early).then_some(()))
        })
        .await?;
        kubectl(
            env,
            &format!("-n {} delete service {service}", cluster.namespace),
        )
        .await?;
        Ok(early)
    };
    let ((), early) = tokio::try_join!(restore(cluster, &["--backup=no-service"]), delete)?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure!(
        !cluster.vms().await?.contains_key(&early),
        "{early} was kept"
    );
    ensure_marker(cluster.guest().await?, "saved")
        .await
        .map(drop)
}

/// Creates the source of an add-on that holds one ConfigMap, all with the same name.
pub(crate) async fn provide_addon(cluster: &Cluster<'_>, name: &str) -> Result<()> {
    let text = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name } });
    let source = json!({
        "metadata": { "labels": { labels::ADDON_SOURCE: "true" } },
        "data": { "all.yaml": text.to_string() },
    });
    cluster.provide("ConfigMap", name, source).await
}

/// Sets the add-ons and their `prune`, and waits until exactly those are ready.
pub(crate) async fn set_addons(cluster: &Cluster<'_>, addons: &[(&str, bool)]) -> Result<()> {
    let entry =
        |(name, prune): &(&str, bool)| json!({ "name": name, "configMap": name, "prune": prune });
    let manifests: Vec<_> = addons.iter().map(entry).collect();
    cluster
        .edit(&json!({ "addons": { "manifests": manifests } }))
        .await?;
    until("the add-ons are synced", TIMEOUT, || async {
        let object = cluster.get().await?;
        let status = object.status.unwrap_or_default();
        let mut listed = status.addons;
        listed.retain(|addon| !addon.name.starts_with("builtin."));
        let is_synced = status.observed_generation == object.metadata.generation
            && listed.len() == addons.len()
            && listed.iter().all(|addon| addon.message.is_empty());
        Ok(is_synced.then_some(()))
    })
    .await
}

/// A backup object that is applied again takes a new backup, and a restored copy gets its old file.
/// Missing storage shows at once.
pub async fn recreate_backup_object(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    let first = back_up(cluster, storage::pvc(cluster).await?, "from-git").await?;
    let namespace = cluster.namespace;
    let delete = format!("-n {namespace} delete gcb from-git");
    let annotations = until("the backup names its file", TIMEOUT, || async {
        let all = api(cluster).get("from-git").await?.metadata.annotations;
        Ok(all.filter(|all| all.contains_key(FILE_ANNOTATION)))
    })
    .await?;
    kubectl(env, &delete).await?;
    let again = storage::take(cluster, "from-git").await?;
    ensure!(
        path(cluster, &again).await? != path(cluster, &first).await?,
        "no new backup was taken"
    );
    kubectl(env, &delete).await?;
    let mut copy = GuestClusterBackup::new("from-git", first.spec.clone());
    copy.metadata.annotations = Some(annotations);
    api(cluster).create(&PostParams::default(), &copy).await?;
    let wait = format!("-n {namespace} wait gcb/from-git --for=condition=Taken=False --timeout=3m");
    kubectl(env, &wait).await?;
    let facts = |backup: GuestClusterBackup| {
        let status = backup.status.unwrap_or_default();
        (
            status.location,
            status.result,
            status.start_time,
            status.cluster_uid,
        )
    };
    let (first, second) = (facts(first), facts(api(cluster).get("from-git").await?));
    ensure!(first == second, "{first:?} became {second:?}");

    wait_for_health(cluster, "BackupVerified", "Last rehearsal").await?;
    cluster
        .edit(&json!({ "backup": { "keySecret": "missing" } }))
        .await?;
    cluster
        .wait_for_message(
            "BackupHealthy",
            "False",
            "BackupFailed",
            &["Secret missing"],
        )
        .await?;
    cluster
        .edit(&json!({ "backup": { "keySecret": "backup-key" } }))
        .await?;
    wait_for_health(cluster, "BackupVerified", "Last rehearsal").await?;
    kubectl(
        env,
        &format!(
            "-n {namespace} label pvc backups {}-",
            labels::BACKUP_STORAGE
        ),
    )
    .await?;
    wait_for_health(cluster, "BackupFailed", "PersistentVolumeClaim backups").await
}

/// A deleted guest's restore fails, and the user takes the status's advice to start empty.
pub async fn empty_guest_keeps_old_backups(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    let mut policy = storage::pvc(cluster).await?;
    merge(
        &mut policy,
        &json!({ "schedule": "* * * * *", "keep": 1, "suspend": false }),
    );
    back_up(cluster, policy, "last").await?;
    until("a scheduled backup", TIMEOUT, || async {
        Ok(scheduled(cluster).await?.pop())
    })
    .await?;
    cluster.delete().await?;
    let old = scheduled(cluster).await?;

    let class = |name: Option<&str>| json!({ "replicas": 1, "machine": { "rootDisk": { "storageClassName": name } } });
    let patch = format!(
        "--patch={}",
        json!({ "spec": { "controlPlane": class(Some("missing")) } })
    );
    ensure_fails(
        restore(cluster, &["--backup=last", &patch]).await,
        "StorageClass missing",
    )?;
    cluster
        .wait_for_condition("BackupHealthy", "Unknown", "Pending")
        .await?;
    cluster
        .edit(&json!({ "restore": null, "controlPlane": class(None) }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;

    wait_for_retention(cluster).await?;
    for backup in old {
        let name = backup.name_any();
        ensure!(
            path(cluster, &api(cluster).get(&name).await?)
                .await?
                .exists(),
            "{name} was pruned"
        );
    }
    cluster.edit(&json!({ "backup": null })).await
}

/// Waits until the empty guest has pruned a backup of its own.
async fn wait_for_retention(cluster: &Cluster<'_>) -> Result<()> {
    let uid = cluster
        .get()
        .await?
        .status
        .and_then(|status| status.history_uid);
    let own = || async {
        let mut all = scheduled(cluster).await?;
        all.retain(|backup| backup.status.iter().any(|status| status.cluster_uid == uid));
        anyhow::Ok(all)
    };
    // The first is kept as the rehearsed one, so retention deletes the second.
    let second = until("two backups of the empty guest", TIMEOUT, || async {
        Ok(own().await?.get(1).cloned())
    })
    .await?;
    until("retention has run", TIMEOUT, || async {
        Ok(api(cluster)
            .get_opt(&second.name_any())
            .await?
            .is_none()
            .then_some(()))
    })
    .await
}

/// Returns the completed scheduled backups at a destination, by name.
pub(crate) async fn scheduled(cluster: &Cluster<'_>) -> Result<Vec<GuestClusterBackup>> {
    let selector = ListParams::default().labels(&format!("{}=schedule", labels::BACKUP_TRIGGER));
    let mut all = api(cluster).list(&selector).await?.items;
    let built_in = BackupLocation::built_in(cluster.name).destination;
    all.retain(|backup| {
        let completed = backup.status.iter().filter(|own| own.result.is_some());
        let mut locations = completed.flat_map(|status| &status.location);
        locations.any(|location| location.destination != built_in)
    });
    Ok(all)
}
