//! Group `compat-windows`: an edit that waits for a window under the fifth release still waits after
//! an upgrade, and applies once the window opens.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{NAME, delete, identities, install_release, release, upgrade};
use crate::audit::{Mark, Write};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const MEMBER: &str = "compat-cp-1";
const NEW_WORKER: &str = "compat-general-2";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(edit_waits_under_release, faults, prerequisite),
        scenario!(edit_waits_after_upgrade, faults, prerequisite),
        scenario!(open_window_applies_edit, faults),
        scenario!(rename_waits_without_its_status, faults),
        scenario!(delete, faults),
    ]
}

/// Builds the release.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    release::ensure(release::FIFTH, project, progress).map(drop)
}

async fn edit_waits_under_release(env: &TestEnv) -> Result<()> {
    hold_edit(env, release::FIFTH).await
}

/// Installs a release, and creates a guest with an edit that waits.
pub(super) async fn hold_edit(env: &TestEnv, commit: &str) -> Result<()> {
    install_release(env, commit, &[]).await?;
    let cluster = &Cluster::new(env, NAME, NAME);
    let spec = json!({ "controlPlane": { "replicas": 1 }, "maintenance": window_in(12) });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let pool = json!({ "name": "general", "replicas": 1, "machine": { "memory": "6Gi" } });
    cluster.edit(&json!({ "workers": [pool] })).await?;
    wait_until_deferred(cluster).await
}

async fn edit_waits_after_upgrade(env: &TestEnv) -> Result<()> {
    upgrade_beside(env, &[]).await
}

/// Upgrades the operator. The edit must still wait, and no VM be written, also none of the `others`.
pub(super) async fn upgrade_beside(env: &TestEnv, others: &[&Cluster<'_>]) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    let (before, mark) = (identities(cluster).await?, Mark::now(env)?);
    upgrade(env, &[]).await?;
    // Each new generation proves a reconcile. The second starts from the new operator's own status.
    for seconds in [600, 601] {
        let edit = json!({ "controlPlane": { "drainTimeoutSeconds": seconds } });
        cluster.edit(&edit).await?;
        wait_until_deferred(cluster).await?;
        for other in others {
            other.edit(&edit).await?;
            wait_until_observed(other).await?;
        }
    }
    let mut writes = mark.requests(env)?;
    // A new machine starts with its disk.
    writes.retain(|write| {
        write.resource().starts_with("virtualmachine")
            || (write.verb == "create" && write.resource() == "datavolumes")
    });
    let writes: Vec<_> = writes.iter().map(Write::line).collect();
    ensure!(writes.is_empty(), "the upgrade wrote {writes:?}");
    let after = identities(cluster).await?;
    ensure!(
        after == before,
        "machines were {before:?} and are {after:?}"
    );
    Ok(())
}

pub(super) async fn open_window_applies_edit(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    let before = identities(cluster).await?;
    let edit = json!({ "maintenance": window_in(0) });
    cluster.edit(&edit).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let after = identities(cluster).await?;
    ensure!(
        after.contains_key(NEW_WORKER) && after.get(MEMBER) == before.get(MEMBER),
        "expected only a new worker: machines were {before:?} and are {after:?}"
    );
    Ok(())
}

/// For releases that stored the spec from before the edit. The fifth kept only the edited one.
pub(super) async fn history_has_the_edit(env: &TestEnv) -> Result<()> {
    let history = env.plugin(&["history", NAME, "-n", NAME]).await?;
    ensure!(history.contains("-> \"6Gi\""), "{history}");
    let events = kubectl(
        env,
        &format!("-n {NAME} get events --field-selector=reason=RolloutStarted"),
    )
    .await?;
    ensure!(events.contains("workers[general].machine"), "{events}");
    Ok(())
}

/// The lasting record returns a revision that an older CRD would prune.
async fn rename_waits_without_its_status(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    let before = identities(cluster).await?;
    let pools = json!([{ "name": "renamed", "replicas": 1 }]);
    cluster
        .edit(&json!({ "maintenance": window_in(12), "workers": pools }))
        .await?;
    wait_until_deferred(cluster).await?;
    let prune = json!({ "status": { "revision": null } });
    kubectl(
        env,
        &format!(
            "-n {NAME} patch guestclusters {NAME} --subresource=status --type=merge -p {prune}"
        ),
    )
    .await?;
    cluster
        .edit(&json!({ "controlPlane": { "drainTimeoutSeconds": 602 } }))
        .await?;
    wait_until_deferred(cluster).await?;
    let description = env.plugin(&["describe", NAME, "-n", NAME]).await?;
    ensure!(description.contains("workers[renamed]"), "{description}");
    ensure!(identities(cluster).await? == before, "the machines changed");
    Ok(())
}

/// Returns a daily window of three hours that opens `hours` after the start of the current hour.
fn window_in(hours: i64) -> Value {
    let opening = Timestamp::now() + SignedDuration::from_hours(hours);
    let schedule = opening.strftime("0 %-H * * *").to_string();
    json!({ "windows": [{ "schedule": schedule, "durationMinutes": 180 }] })
}

async fn wait_until_observed(cluster: &Cluster<'_>) -> Result<()> {
    until("the status is current", READY_TIMEOUT, || async {
        let guest = cluster.get().await?;
        let observed = guest.status.and_then(|status| status.observed_generation);
        Ok((observed == guest.metadata.generation).then_some(()))
    })
    .await
}

/// Waits until the status of the current generation reports the closed window.
async fn wait_until_deferred(cluster: &Cluster<'_>) -> Result<()> {
    wait_until_observed(cluster).await?;
    cluster.wait_until_ready().await?;
    cluster
        .wait_for_condition("UpToDate", "False", "AwaitingWindow")
        .await
}
