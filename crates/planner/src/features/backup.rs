//! Decides the next step for the backups of one guest, which may no longer exist.
//!
//! # Guarantees
//! - A guest has one backup Pod at a time, so a ReadWriteOnce PVC is enough.
//! - A Pod is deleted only after its result is in status, and an object only after its file.
//! - Names are deterministic, so a repeated create makes no second backup.
//! - Tenants can create backups, so only status decides what a backup displaces.

pub mod built_in;
pub(crate) mod condition;
mod health;
mod history;
pub mod pod;
mod policy;
mod storage;
mod task;
pub(crate) mod upgrade;
pub mod volumes;

use guestcluster_api::backup::{
    BackupLocation, BackupPhase, BackupPolicy, FILE_ANNOTATION, FILE_SUFFIX, GuestClusterBackup,
    GuestClusterBackupStatus, VolumeSnapshots,
};
use guestcluster_api::operations::{Activity, Mode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use crate::model::backup::TIMEOUT;
use crate::model::desired::Identity;
use crate::model::resolved::ResolvedGuest;
use crate::model::time::after;

pub use health::state;
pub use history::{Entry, History, history_uid, trigger};
pub use storage::{Claim, Storage};
pub use task::{Outcome, Task, TaskPod, blocked, failure, outcome, record, warning};

/// Delay before a failed backup, rehearsal or deletion is repeated.
const RETRY_AFTER: SignedDuration = SignedDuration::from_mins(15);
/// The most manual backups that a guest may store.
const MAX_MANUAL: usize = 200;
const SCHEDULE: &str = "schedule";
const UPGRADE: &str = "upgrade";
const MANUAL: &str = "manual";

/// Everything that the next step depends on.
#[derive(Debug)]
pub struct Input<'a> {
    /// The guest.
    pub cluster: Option<&'a ResolvedGuest>,
    /// The backups that name the guest, oldest first.
    pub backups: &'a [&'a GuestClusterBackup],
    /// Their Pods.
    pub pods: &'a [TaskPod],
    /// The guest's volumes. Only a pending backup depends on them.
    pub volumes: volumes::Summary,
    /// The operator's image.
    pub image: Option<&'a str>,
    /// The current time.
    pub now: Timestamp,
}

/// One change to the infrastructure cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Step<'a> {
    /// Create a GuestClusterBackup.
    Create(Box<GuestClusterBackup>),
    /// Write a backup's status.
    SetStatus(&'a GuestClusterBackup, Box<GuestClusterBackupStatus>),
    /// Set a backup's [`FILE_ANNOTATION`] to this file.
    Annotate(&'a GuestClusterBackup, &'a str),
    /// Create a Pod. If that is refused, [`record`] the refusal as the task's failure.
    Start(&'a GuestClusterBackup, Task),
    /// Delete a Pod and its input Secret.
    DeletePod(&'a TaskPod),
    /// Delete a GuestClusterBackup that has no file.
    Delete(&'a GuestClusterBackup),
}

/// Returns the next step. Without one, plan again after a change or at the next full minute.
pub fn next_step<'a>(input: &Input<'a>, storage: &Storage) -> Option<Step<'a>> {
    if input.cluster.is_some_and(|cluster| cluster.running.paused) {
        return None;
    }
    // A Pod on a failed host can be terminating indefinitely.
    if let Some(pod) = input.pods.iter().find(|pod| !pod.terminating) {
        return follow(input, pod);
    }
    // A finalizer can keep a deleted object indefinitely.
    let live = || {
        let all = input.backups.iter().copied();
        all.filter(|backup| backup.metadata.deletion_timestamp.is_none())
    };
    if let Some(backup) = live().find(|backup| built_in::is_lost(input, backup, storage)) {
        return Some(Step::Delete(backup));
    }
    if let Some(backup) = live().find(|backup| phase(backup) == BackupPhase::Running) {
        return resume(input, backup);
    }
    let pending =
        || live().filter(|backup| phase(backup) == BackupPhase::Pending && !backup.spec.expire);
    let manual = || pending().find_map(|backup| begin(input, backup, MANUAL));
    if input
        .cluster
        .is_some_and(|cluster| on_hold(cluster).is_some())
    {
        return manual();
    }
    if let Some((backup, trigger)) = policy::due_among(input, pending()) {
        return begin(input, backup, trigger);
    }
    let expire = |has_file: bool| {
        live()
            .filter(|backup| backup.spec.expire)
            .filter(|backup| (phase(backup) == BackupPhase::Completed) == has_file)
            .find_map(|backup| remove(input, backup))
    };
    // Manual backups take turns with the policy, so that neither starves the other.
    let ended = |backup: &&GuestClusterBackup| backup.status.as_ref()?.completion_time.clone();
    let last = live()
        .filter(|backup| ended(backup).is_some())
        .max_by_key(ended);
    let is_manuals_turn = last.is_none_or(|last| trigger(last).is_some());
    is_manuals_turn
        .then(manual)
        .flatten()
        .or_else(|| expire(true))
        .or_else(|| policy::next_step(input, storage))
        .or_else(manual)
        .or_else(|| expire(false))
        .or_else(|| live().find_map(acknowledge_edit))
        .or_else(|| live().find_map(name_file))
}

/// Without the annotation, a restored copy of the object could not tell which file is its own.
fn name_file(backup: &GuestClusterBackup) -> Option<Step<'_>> {
    let file = &backup.status.as_ref()?.location.as_ref()?.file;
    let is_named = backup.annotations().get(FILE_ANNOTATION) == Some(file);
    (phase(backup) == BackupPhase::Completed && !is_named).then_some(Step::Annotate(backup, file))
}

/// The statuses of earlier releases have no generation, and need no write.
fn acknowledge_edit(backup: &GuestClusterBackup) -> Option<Step<'_>> {
    let status = backup.status.as_ref()?;
    let is_behind = status.observed_generation? < backup.metadata.generation?;
    is_behind.then(|| set_status(backup, status.clone()))?
}

/// Returns why no backup may start or be deleted.
fn on_hold(cluster: &ResolvedGuest) -> Option<String> {
    let (signals, status) = (cluster.signals(), cluster.status.as_ref());
    let is_up = status.is_some_and(|status| status.initialised && status.version.is_some());
    let is_serving = is_up && status.is_some_and(|status| status.control_plane.ready > 0);
    // A resume or a restore can be blocked for long while the guest serves.
    let cause = signals.hold(Activity::Backup).or(match signals.mode() {
        mode @ (Mode::AwaitingRestore | Mode::Verifying | Mode::Resuming) if !is_serving => {
            Some(mode.cause())
        }
        mode @ Mode::Rebuilding if !is_up => Some(mode.cause()),
        _ => (!is_up).then_some(Mode::Creating.cause()),
    })?;
    let (first, rest) = cause.split_at_checked(1)?;
    Some(first.to_uppercase() + rest)
}

fn phase(backup: &GuestClusterBackup) -> BackupPhase {
    backup.status.as_ref().map_or_default(|status| status.phase)
}

fn set_status(
    backup: &GuestClusterBackup,
    mut status: GuestClusterBackupStatus,
) -> Option<Step<'_>> {
    status.observed_generation = backup.metadata.generation;
    if let Some(condition) = task::reconciling(backup, &status) {
        status.conditions = vec![condition];
    }
    (backup.status.as_ref() != Some(&status)).then(|| Step::SetStatus(backup, Box::new(status)))
}

fn start<'a>(input: &Input<'a>, backup: &'a GuestClusterBackup, task: Task) -> Option<Step<'a>> {
    let name = task.pod_name(backup);
    input
        .pods
        .iter()
        .all(|pod| pod.name != name)
        .then_some(Step::Start(backup, task))
}

fn follow<'a>(input: &Input<'a>, pod: &'a TaskPod) -> Option<Step<'a>> {
    let mut backups = input.backups.iter();
    let owner = backups.find(|backup| backup.metadata.uid.as_ref() == Some(&pod.owner));
    let Some(&backup) = owner.filter(|backup| !pod.is_recorded(backup)) else {
        return Some(Step::DeletePod(pod));
    };
    let mut status = backup.status.clone().unwrap_or_default();
    match (pod.task, pod.outcome_at(input.now)) {
        (Task::Prune, Some(Ok(_))) => return Some(Step::Delete(backup)),
        (Task::Save, Some(outcome)) => record(&mut status, Task::Save, outcome, input.now),
        (task, Some(outcome)) => {
            task::record_exit(&mut status, task, outcome, pod.failure, pod.created);
        }
        (Task::Save, None) => status.message.clone_from(&pod.blocked),
        (Task::Rehearse | Task::Prune, None) => {}
    }
    set_status(backup, status)
}

/// Creates the Pod of a running backup, or replaces one that was evicted.
fn resume<'a>(input: &Input<'a>, backup: &'a GuestClusterBackup) -> Option<Step<'a>> {
    let mut status = backup.status.clone().unwrap_or_default();
    let guest = input.cluster.filter(|cluster| {
        on_hold(cluster).is_none() && status.cluster_uid == Some(history_uid(cluster))
    });
    let failure = if guest.is_none() {
        "The guest was deleted or restored during the backup"
    } else if has_passed(status.start_time.as_ref(), TIMEOUT, input.now) {
        "The backup did not finish within an hour"
    } else {
        return start(input, backup, Task::Save);
    };
    record(&mut status, Task::Save, Err(failure.to_owned()), input.now);
    set_status(backup, status)
}

fn has_passed(since: Option<&Time>, wait: SignedDuration, now: Timestamp) -> bool {
    since.is_none_or(|since| after(since.0, wait) <= now)
}

/// Records where a backup goes, so that later edits of the policy do not lose track of its file.
fn begin<'a>(input: &Input<'a>, backup: &'a GuestClusterBackup, trigger: &str) -> Option<Step<'a>> {
    let name = &backup.spec.cluster_name;
    let mut status = GuestClusterBackupStatus {
        trigger: Some(trigger.to_owned()),
        ..GuestClusterBackupStatus::default()
    };
    // Velero and GitOps may create a backup before its guest.
    let is_recent = !has_passed(
        backup.metadata.creation_timestamp.as_ref(),
        TIMEOUT,
        input.now,
    );
    let wait = match input.cluster {
        Some(cluster) => on_hold(cluster),
        None => is_recent.then(|| format!("Waiting for GuestCluster {name} to exist")),
    };
    if wait.is_some() {
        let waiting = GuestClusterBackupStatus {
            message: wait,
            ..GuestClusterBackupStatus::default()
        };
        return set_status(backup, waiting);
    }
    let (cluster, policy) = match admit(input, name, trigger) {
        Ok(guest) => guest,
        Err(message) => {
            record(&mut status, Task::Save, Err(message), input.now);
            return set_status(backup, status);
        }
    };
    let identity = Identity::of(cluster);
    let takes_snapshots = cluster.takes_snapshots(input.volumes.have_snapshot_class);
    let created = backup.creation_timestamp().map_or(input.now, |time| time.0);
    let stem = format!(
        "{}-{}",
        created.strftime("%Y%m%dT%H%M%SZ"),
        backup.name_any()
    );
    let status = GuestClusterBackupStatus {
        phase: BackupPhase::Running,
        location: Some(BackupLocation {
            file: format!("{}/{name}/{stem}{FILE_SUFFIX}", identity.namespace),
            ..policy.location(name)
        }),
        cluster_uid: Some(history_uid(cluster)),
        cluster_generation: Some(identity.generation),
        kubernetes_version: cluster.status.as_ref()?.version.clone(),
        image: input.image.map(str::to_owned),
        start_time: Some(Time(input.now)),
        volumes: takes_snapshots.then(VolumeSnapshots::default),
        volumes_left_out: if takes_snapshots {
            0
        } else {
            input.volumes.count
        },
        ..status
    };
    set_status(backup, status)
}

fn admit<'a>(
    input: &Input<'a>,
    name: &str,
    trigger: &str,
) -> Result<(&'a ResolvedGuest, &'a BackupPolicy), String> {
    let stored = input.backups.iter().filter(|backup| {
        phase(backup) == BackupPhase::Completed && history::trigger(backup).is_none()
    });
    if trigger == MANUAL && stored.count() >= MAX_MANUAL {
        return Err(format!(
            "GuestCluster {name} already has {MAX_MANUAL} manual backups: set spec.expire on some"
        ));
    }
    input
        .cluster
        .and_then(|cluster| Some((cluster, cluster.running.backups()?)))
        .ok_or_else(|| format!("GuestCluster {name} does not exist or has no spec.backup"))
}

fn remove<'a>(input: &Input<'a>, backup: &'a GuestClusterBackup) -> Option<Step<'a>> {
    // Until a restore has ended, any backup may still be needed.
    if input
        .cluster
        .is_some_and(|cluster| cluster.signals().hold(Activity::Retention).is_some())
    {
        return None;
    }
    if phase(backup) != BackupPhase::Completed {
        return Some(Step::Delete(backup));
    }
    let failed = backup.status.as_ref()?.deletion_failure_time.as_ref();
    start(input, backup, Task::Prune).filter(|_| has_passed(failed, RETRY_AFTER, input.now))
}
