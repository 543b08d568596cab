//! Group `compat-revisions`: the sixth release holds an edit for one guest and restores another. After
//! an upgrade, the edit waits for its window and the restore completes.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::restore::RestorePhase;
use guestcluster_infra::progress::Progress;
use kube::ResourceExt;
use serde_json::json;

use super::{identities, install_release, release, upgrade, windows};
use crate::backup::restore::{back_up, ensure_marker, wait_for_phase, write_marker};
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const RESTORED: &str = "restored";
const NEW_MEMBER: &str = "restored-cp-2";
const WORKER: &str = "restored-general-1";
/// The new member runs no kubeadm until this file exists, so the restore outlasts the upgrade.
const GATE: &str = "/run/upgraded";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(edit_waits_under_release, faults, prerequisite),
        scenario!(restore_runs_under_release, faults, prerequisite),
        scenario!(upgrade_touches_no_vm, faults, prerequisite),
        scenario!(restore_completes, faults),
        scenario!(windows::open_window_applies_edit, faults),
        scenario!(windows::history_has_the_edit, faults),
        scenario!(rollback_holds_a_new_guest, faults),
        scenario!(delete, faults),
    ]
}

/// Builds the release.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    release::ensure(release::SIXTH, project, progress).map(drop)
}

const fn restored(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, RESTORED, RESTORED)
}

async fn edit_waits_under_release(env: &TestEnv) -> Result<()> {
    windows::hold_edit(env, release::SIXTH).await
}

async fn restore_runs_under_release(env: &TestEnv) -> Result<()> {
    let cluster = &restored(env);
    let spec = json!({ "controlPlane": { "replicas": 1 } });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await?;
    write_marker(cluster, "saved").await?;
    let backup = back_up(cluster, storage::pvc(cluster).await?, "manual").await?;
    write_marker(cluster, "lost").await?;

    // As the release's plugin writes it for `restore --patch`.
    let revert = json!({ "spec": { "controlPlane": { "node": null } } });
    let request = json!({
        "id": 1,
        "clusterUID": cluster.get().await?.uid(),
        "location": backup.status.context("no status")?.location,
        "revertPatch": revert.to_string(),
    });
    let wait = format!("until [ -e {GATE} ]; do sleep 1; done");
    let control_plane = json!({ "node": { "preKubeadmCommands": [wait] } });
    let edit = json!({ "restore": request, "controlPlane": control_plane });
    cluster.edit(&edit).await?;
    wait_for_phase(cluster, &[RestorePhase::Restoring]).await?;
    until("the new member runs", READY_TIMEOUT, || async {
        let probe = env.exec(cluster.target(NEW_MEMBER), &["true"]);
        Ok(probe.await.ok().map(drop))
    })
    .await
}

async fn upgrade_touches_no_vm(env: &TestEnv) -> Result<()> {
    windows::upgrade_beside(env, &[&restored(env)]).await
}

async fn restore_completes(env: &TestEnv) -> Result<()> {
    let cluster = &restored(env);
    wait_for_phase(cluster, &[RestorePhase::Restoring]).await?;
    env.exec(cluster.target(NEW_MEMBER), &["touch", GATE])
        .await?;
    wait_for_phase(cluster, &[RestorePhase::Completed]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure_marker(cluster.guest().await?, "saved").await?;
    let machines: Vec<_> = cluster.vms().await?.into_keys().collect();
    ensure!(machines == [NEW_MEMBER, WORKER], "it has {machines:?}");
    Ok(())
}

/// The release would build API servers without the key of a guest that is encrypted by default.
async fn rollback_holds_a_new_guest(env: &TestEnv) -> Result<()> {
    let stored = restored(env).get().await?.defaults();
    ensure!(stored.is_empty(), "a stored guest got {stored:?}");
    let cluster = &Cluster::new(env, "newer", "newer");
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    write_marker(cluster, "encrypted").await?;
    let (before, defaults) = (identities(cluster).await?, cluster.get().await?.defaults());

    install_release(env, release::SIXTH, &[]).await?;
    cluster
        .wait_for_message(
            "Accepted",
            "False",
            "SettingsMissing",
            &["encryptionAtRest"],
        )
        .await?;
    upgrade(env, &[]).await?;
    cluster
        .wait_for_condition("Accepted", "True", "Settled")
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    let recorded = cluster.get().await?.status.unwrap_or_default().defaults;
    ensure!(
        recorded == defaults.entries(),
        "the defaults are {recorded:?}"
    );
    ensure!(identities(cluster).await? == before, "the machines changed");
    ensure_marker(cluster.guest().await?, "encrypted").await?;
    cluster.delete().await
}

async fn delete(env: &TestEnv) -> Result<()> {
    restored(env).delete().await?;
    super::delete(env).await
}
