//! Waits for the operator, and does what its messages advise.
//!
//! Advice is recognized only by its words, so a failure whose message has none fails the sequence.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use guestcluster_api::labels;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::AddonPhase;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

use super::Sequence;
use super::manifests::{ADDON, ELSEWHERE, prune, workers};
use super::plan::Wait;

/// Detects hangs only.
pub const TIMEOUT: Duration = Duration::from_secs(180);
const QUIET_POLLS: u32 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What a guest's status says about its current spec.
enum Progress {
    Ready,
    /// What the operator is waiting for.
    Working(String),
    /// Why the operator needs the user.
    Blocked(String),
}

fn restore(guest: &GuestCluster) -> Option<&RestoreStatus> {
    let restore = guest.status.as_ref()?.restore.as_ref()?;
    let mut requests = guest.spec.restore.iter();
    requests
        .all(|request| request.id <= restore.request.id)
        .then_some(restore)
}

fn progress(guest: &GuestCluster, has_classes: bool, pool_size: Option<usize>) -> Progress {
    let status = guest.status.clone().unwrap_or_default();
    if status.observed_generation != guest.metadata.generation
        || (has_classes && status.class.is_none())
    {
        return Progress::Working("the status is stale".to_owned());
    }
    let find = |type_: &str, value: &str| {
        let mut conditions = status.conditions.iter();
        conditions.find(|c| c.type_ == type_ && c.status == value)
    };
    let show = |c: &Condition| format!("{}={} {}: {}", c.type_, c.status, c.reason, c.message);
    if let Some(blocker) = ["Paused", "Stalled", "Hibernated"]
        .into_iter()
        .find_map(|type_| find(type_, "True"))
        .or_else(|| find("UpToDate", "False").filter(|c| c.reason == "RestoreFailed"))
    {
        return Progress::Blocked(show(blocker));
    }
    let unmet =
        ["Ready", "UpToDate"].map(|type_| find(type_, "False").or_else(|| find(type_, "Unknown")));
    let credentials =
        find("CredentialsUpToDate", "False").filter(|c| c.reason != "AwaitingRotationStep");
    let unmet: Vec<_> = unmet
        .into_iter()
        .chain([find("Reconciling", "True"), credentials])
        .flatten()
        .map(show)
        .collect();
    let addon = status.addons.iter().find(|addon| addon.name == ADDON);
    let expected = prune(guest).map(|_| AddonPhase::Ready);
    let workers = status
        .workers
        .iter()
        .flat_map(|pool| &pool.machines)
        .count();
    if !unmet.is_empty() {
        Progress::Working(unmet.join("; "))
    } else if let Some(size) = pool_size.filter(|size| *size != workers) {
        Progress::Working(format!(
            "the autoscaler asked for {size} workers, and has {workers}"
        ))
    } else if addon.map(|addon| addon.phase) != expected {
        Progress::Working(format!("the add-on is {addon:?}"))
    } else if restore(guest).map_or(guest.spec.restore.is_some(), |restore| {
        !restore.phase.is_finished()
    }) {
        Progress::Working(format!("the restore is {:?}", status.restore))
    } else {
        Progress::Ready
    }
}

impl Sequence<'_> {
    /// Waits, and checks the invariants all the while.
    pub(super) async fn wait(&mut self, wait: Wait) -> Result<()> {
        let (started, mut followed) = (Instant::now(), None);
        loop {
            let Some(guest) = self.observe().await? else {
                ensure!(wait == Wait::Gone, "the GuestCluster is gone");
                return Ok(());
            };
            let phase = restore(&guest).map(|restore| restore.phase as u8);
            if matches!(wait, Wait::Phase(target) if phase >= Some(target as u8)) {
                return Ok(());
            }
            let mut statuses = guest.status.iter();
            if wait == Wait::Surge && statuses.any(|status| status.control_plane.machines.len() > 1)
            {
                return Ok(());
            }
            self.check_hibernated(&guest).await?;
            let state = match progress(&guest, self.offered.is_some(), self.effects.pool_size) {
                Progress::Working(cause) => cause,
                Progress::Ready if wait == Wait::Gone => "Ready".to_owned(),
                Progress::Ready if self.expected.has_running_backup => {
                    "a backup is due or running".to_owned()
                }
                Progress::Ready => match self.failure(&guest) {
                    Some(message) => self.follow(&message).await.map(|()| message)?,
                    None => return self.check_ready(&guest).await,
                },
                Progress::Blocked(_)
                    if matches!(wait, Wait::Idle | Wait::Surge | Wait::Phase(_)) =>
                {
                    return Ok(());
                }
                Progress::Blocked(message) => {
                    // The operator needs a moment to see a fix outside the spec.
                    let blocker = Some((guest.metadata.generation, message.clone()));
                    if std::mem::replace(&mut followed, blocker.clone()) != blocker {
                        self.follow(&message).await?;
                    }
                    message
                }
            };
            ensure!(started.elapsed() < TIMEOUT, "no way out of: {state}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until no backup Pod has run for a while, so that a wrong deletion is not missed.
    pub(super) async fn wait_for_retention(&mut self) -> Result<()> {
        let pods = Api::<Pod>::namespaced(self.guest.env.client(), self.guest.namespace);
        let selector = ListParams::default().labels(labels::BACKUP_OF);
        let (started, mut quiet) = (Instant::now(), 0);
        while quiet < QUIET_POLLS {
            ensure!(started.elapsed() < TIMEOUT, "backup Pods keep running");
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_quiet = pods.list_metadata(&selector).await?.items.is_empty();
            self.observe().await?;
            quiet = if is_quiet && !self.expected.has_running_backup {
                quiet + 1
            } else {
                0
            };
        }
        Ok(())
    }

    /// Returns, once, why a restore in place has failed although its request was sound.
    fn failure(&mut self, guest: &GuestCluster) -> Option<String> {
        let restore = restore(guest).filter(|restore| restore.phase == RestorePhase::Failed)?;
        let request = json!(restore.request).to_string();
        let is_copied = restore.request.cluster_uid != guest.metadata.uid;
        let message = format!(
            "Restore {} failed: {}",
            restore.request.id,
            restore.message.as_ref()?
        );
        let is_new = !self.log.iter().any(|line| line.contains(&message));
        (is_new && !is_copied && !request.contains(ELSEWHERE)).then_some(message)
    }

    /// Requests a restore. If the plugin refuses, follows its advice and tries again.
    pub(super) async fn request_restore(&mut self, flags: &[&str]) -> Result<()> {
        let mut refusals = Vec::new();
        while let Err(error) = self.run_plugin(flags).await {
            let message = error.to_string();
            ensure!(!refusals.contains(&message), "no way out of: {message}");
            Box::pin(self.follow(&message)).await?;
            refusals.push(message);
        }
        Ok(())
    }

    async fn follow(&mut self, message: &str) -> Result<()> {
        self.log.push(format!("      following {message}"));
        let says = |advice: &str| message.contains(advice);
        let after = |words: &str| {
            let (_, rest) = message.split_once(words)?;
            rest.split([' ', '.', ':']).next()
        };
        if says("set spec.paused to false") {
            self.edit(json!({ "paused": false })).await
        } else if says("set spec.hibernated to false") {
            self.edit(json!({ "hibernated": null })).await
        } else if says("spec.classRef.name") && after("use one of ") == self.offered.as_deref() {
            self.use_class().await
        } else if let Some(class) = after("create GuestClusterClass ") {
            self.publish_class(class).await
        } else if let Some(cpu) = after("use at most ") {
            self.edit(json!({ "workers": workers(1, cpu.parse()?) }))
                .await
        } else if says("shrink or delete a guest") {
            self.edit(json!({ "workers": workers(1, 1) })).await
        } else if says("until the restore ends: wait for it") {
            Ok(())
        } else if says("--cancel` to revert the edit") {
            self.run_plugin(&["--cancel"]).await
        } else if says("use --follow") {
            Box::pin(self.wait(Wait::Ready)).await
        } else if let Some(ordinal) = after("set spec.restore.lastOrdinal to ") {
            let request = self.guest.get().await?.spec.restore.context("no request")?;
            let ordinal: u32 = ordinal.parse()?;
            self.edit(json!({ "restore": { "id": request.id + 1, "lastOrdinal": ordinal } }))
                .await
        } else if says("again, or remove spec.restore") {
            self.retry_or_give_up().await
        } else {
            bail!("the message names no way out: {message}")
        }
    }

    async fn retry_or_give_up(&mut self) -> Result<()> {
        // A guest with new CAs has no backup, and then the plugin says so.
        if !self.plan.gives_up && self.expected.has_earlier_cas {
            return self.request_restore(&[]).await;
        }
        self.log.push("      removing spec.restore".to_owned());
        self.edit(json!({ "restore": null })).await
    }
}
