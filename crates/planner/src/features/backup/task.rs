//! Reads the results of backup Pods and records them in status.

use guestcluster_api::backup::{
    BackupPhase, EarlierFile, GuestClusterBackup, GuestClusterBackupStatus, Rehearsal, TAKEN,
};
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::quoted::quote;
use guestcluster_api::{PodFailure, labels};
use k8s_openapi::api::core::v1::{ContainerState, Pod, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::MANUAL;
use crate::manifests::backup_pod::MAIN;
use crate::model::backup::TIMEOUT;
use crate::model::time::after;

/// The longest that a Pod may wait for a host, a volume or an image.
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
const MAX_MESSAGE_CHARS: usize = 900;

/// A task's output, or why it failed.
pub type Outcome = Result<String, String>;

/// What a Pod does with a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Takes it.
    Save,
    /// Restores it into a scratch etcd.
    Rehearse,
    /// Deletes its file.
    Prune,
}

impl Task {
    /// Returns the value of the Pod's task label.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Save => "save",
            Self::Rehearse => "rehearse",
            Self::Prune => "prune",
        }
    }

    /// Returns the name of the Pod and of its input Secret.
    pub fn pod_name(self, backup: &GuestClusterBackup) -> String {
        let id = short_id(&backup.uid().unwrap_or_default());
        format!("{}-backup-{}-{id}", backup.spec.cluster_name, self.as_str())
    }
}

pub(super) fn short_id(uid: &str) -> String {
    uid.chars()
        .filter(char::is_ascii_alphanumeric)
        .take(8)
        .collect()
}

/// An observed backup Pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPod {
    /// Name.
    pub name: String,
    /// UID of its GuestClusterBackup.
    pub owner: String,
    /// What it does.
    pub task: Task,
    /// Creation time.
    pub created: Timestamp,
    /// Being deleted.
    pub terminating: bool,
    /// Why it is not running.
    pub blocked: Option<String>,
    /// Its result, once known.
    pub outcome: Option<Outcome>,
    /// The kind of its failure, if a container has failed.
    pub failure: Option<PodFailure>,
}

impl TaskPod {
    /// Reads a Pod. Returns `None` if it is not a backup Pod.
    pub fn of(pod: &Pod) -> Option<Self> {
        let label = pod.labels().get(labels::BACKUP_TASK)?;
        let mut tasks = [Task::Save, Task::Rehearse, Task::Prune].into_iter();
        let (name, status) = (pod.name_any(), pod.status.clone().unwrap_or_default());
        Some(Self {
            owner: pod.owner_references().first()?.uid.clone(),
            task: tasks.find(|task| task.as_str() == label)?,
            created: pod.creation_timestamp()?.0,
            terminating: pod.metadata.deletion_timestamp.is_some(),
            blocked: blocked(&status)
                .map(|cause| shorten(&format!("Pod {name} is waiting: {cause}"))),
            outcome: outcome(&status),
            failure: failure(&status),
            name,
        })
    }

    pub(super) fn outcome_at(&self, now: Timestamp) -> Option<Outcome> {
        let is_past = |limit| after(self.created, limit) <= now;
        let stuck = self.blocked.clone().filter(|_| is_past(START_TIMEOUT));
        let late =
            is_past(TIMEOUT).then(|| format!("Pod {} did not finish within an hour", self.name));
        self.outcome.clone().or(stuck.or(late).map(Err))
    }

    pub(super) fn is_recorded(&self, backup: &GuestClusterBackup) -> bool {
        let is_own = |time: &Time| time.0 == self.created;
        backup
            .status
            .as_ref()
            .is_some_and(|status| match self.task {
                Task::Save => matches!(status.phase, BackupPhase::Completed | BackupPhase::Failed),
                Task::Rehearse => status.rehearsal.iter().any(|last| is_own(&last.time)),
                Task::Prune => status.deletion_failure_time.iter().any(is_own),
            })
    }
}

fn containers(status: &PodStatus) -> impl Iterator<Item = (&str, &ContainerState)> {
    let all = status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten();
    all.filter_map(|container| Some((container.name.as_str(), container.state.as_ref()?)))
}

/// Returns a Pod's result. The main container decides, because a rehearsal's etcd never exits.
pub fn outcome(status: &PodStatus) -> Option<Outcome> {
    let exits =
        || containers(status).filter_map(|(name, state)| Some((name, state.terminated.as_ref()?)));
    if let Some((_, exit)) = exits().find(|(name, exit)| *name == MAIN && exit.exit_code == 0) {
        return Some(Ok(exit.message.clone().unwrap_or_default()));
    }
    let crash = exits()
        .find(|(_, exit)| exit.exit_code != 0)
        .map(|(name, exit)| {
            let last_line = exit
                .message
                .as_deref()
                .and_then(|text| text.trim().lines().next_back());
            let reason = exit.reason.as_deref().unwrap_or("Error");
            last_line.map_or_else(
                || {
                    format!(
                        "container {name} exited with code {} ({reason})",
                        exit.exit_code
                    )
                },
                |line| {
                    if is_own_error(name, exit.exit_code, line) {
                        line.to_owned()
                    } else {
                        quote(line)
                    }
                },
            )
        });
    let eviction = status
        .message
        .clone()
        .filter(|_| status.phase.as_deref() == Some("Failed"));
    eviction.or(crash).map(Err)
}

/// The other containers run etcd's programs, whose message is the end of their log.
fn is_own_error(container: &str, exit_code: i32, message: &str) -> bool {
    container == MAIN
        || exit_code == PodFailure::Other as i32
        || PodFailure::of(exit_code, message) != PodFailure::Other
}

/// Returns the kind of a Pod's failure, if a container has failed.
pub fn failure(status: &PodStatus) -> Option<PodFailure> {
    let mut exits = containers(status).filter_map(|(_, state)| state.terminated.as_ref());
    let exit = exits.find(|exit| exit.exit_code != 0)?;
    Some(PodFailure::of(
        exit.exit_code,
        exit.message.as_deref().unwrap_or_default(),
    ))
}

/// Returns why a Pod is not running.
pub fn blocked(status: &PodStatus) -> Option<String> {
    let mut conditions = status.conditions.iter().flatten();
    let unscheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False");
    let nothing_ran = containers(status).all(|(_, state)| state.waiting.is_some());
    unscheduled
        .and_then(|condition| condition.message.clone())
        .or_else(|| {
            containers(status).find_map(|(_, state)| state.waiting.as_ref()?.message.clone())
        })
        .or_else(|| nothing_ran.then(|| "no container has started".to_owned()))
}

pub(super) fn shorten(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_CHARS).collect()
}

/// Describes the file of an earlier object of this name. It counts as manual, or a tenant could
/// have retention delete a file that was kept on purpose.
fn adopt(status: &mut GuestClusterBackupStatus, earlier: EarlierFile) {
    status.message = Some(shorten(&format!(
        "No backup was taken: this object is a restored copy, and describes the file {} from {:.0}",
        earlier.file, earlier.start_time.0
    )));
    if let Some(location) = &mut status.location {
        location.file = earlier.file;
    }
    status.trigger = Some(MANUAL.to_owned());
    status.cluster_uid = earlier.cluster_uid;
    status.cluster_generation = None;
    status.kubernetes_version = Some(earlier.kubernetes_version);
    status.start_time = Some(earlier.start_time);
}

fn taken(status: &GuestClusterBackupStatus, is_earlier: bool, time: Time) -> Condition {
    let (verdict, reason) = match (is_earlier, &status.result) {
        (true, _) => ("False", "EarlierFileFound"),
        (false, Some(_)) => ("True", "Stored"),
        (false, None) => ("False", "BackupFailed"),
    };
    Condition {
        type_: TAKEN.to_owned(),
        status: verdict.to_owned(),
        reason: reason.to_owned(),
        message: status.message.clone().unwrap_or_default(),
        last_transition_time: time,
        observed_generation: None,
    }
}

/// Returns the condition that tells kstatus, and so Flux, that a backup has not ended.
pub(super) fn reconciling(
    backup: &GuestClusterBackup,
    status: &GuestClusterBackupStatus,
) -> Option<Condition> {
    let reason = match status.phase {
        BackupPhase::Pending => "Pending",
        BackupPhase::Running => "Running",
        BackupPhase::Completed | BackupPhase::Failed => return None,
    };
    Some(Condition {
        type_: ConditionType::Reconciling.as_str().to_owned(),
        status: "True".to_owned(),
        reason: reason.to_owned(),
        message: status.message.clone().unwrap_or_default(),
        last_transition_time: backup.creation_timestamp()?,
        observed_generation: None,
    })
}

/// Returns the warning to publish with this status: why the backup has just ended without a new file.
pub fn warning<'a>(
    backup: &GuestClusterBackup,
    status: &'a GuestClusterBackupStatus,
) -> Option<&'a str> {
    let is_not_taken = |c: &&Condition| c.type_ == TAKEN && c.status == "False";
    let mut before = backup.status.iter().flat_map(|status| &status.conditions);
    let condition = status.conditions.iter().find(is_not_taken)?;
    (!before.any(|c| is_not_taken(&c))).then_some(&condition.message)
}

/// Records the outcome of a task that has no exit code.
pub fn record(
    status: &mut GuestClusterBackupStatus,
    task: Task,
    outcome: Outcome,
    time: Timestamp,
) {
    let error = outcome.as_ref().err();
    let failure = error.map(|error| PodFailure::of(PodFailure::RELEASED_EXIT_CODE, error));
    record_exit(status, task, outcome, failure, time);
}

pub(super) fn record_exit(
    status: &mut GuestClusterBackupStatus,
    task: Task,
    outcome: Outcome,
    failure: Option<PodFailure>,
    time: Timestamp,
) {
    let (passed, time) = (outcome.is_ok(), Time(time));
    let (Ok(output) | Err(output)) = outcome;
    let message = shorten(&output);
    match task {
        Task::Save => {
            status.completion_time = Some(time.clone());
            status.result = serde_json::from_str(&output).ok().filter(|_| passed);
            (status.phase, status.message) = match status.result {
                Some(_) => (BackupPhase::Completed, None),
                None if passed => (
                    BackupPhase::Failed,
                    Some("The Pod reported no result".to_owned()),
                ),
                None => (BackupPhase::Failed, Some(message)),
            };
            let earlier = serde_json::from_str(&output).ok().filter(|_| passed);
            let is_earlier = earlier.is_some();
            if let Some(earlier) = earlier {
                adopt(status, earlier);
            }
            let taken = taken(status, is_earlier, time);
            let stalled = (status.phase == BackupPhase::Failed).then(|| Condition {
                type_: ConditionType::Stalled.as_str().to_owned(),
                status: "True".to_owned(),
                ..taken.clone()
            });
            status.conditions = [taken].into_iter().chain(stalled).collect();
        }
        Task::Rehearse => {
            let before = status.rehearsal.take();
            let was_damaged = before.as_ref().is_some_and(|before| before.damaged);
            let damaged = !passed && (was_damaged || failure == Some(PodFailure::Damaged));
            let earlier_pass = before
                .and_then(|before| before.last_pass_time)
                .filter(|_| !damaged);
            status.rehearsal = Some(Rehearsal {
                damaged,
                last_pass_time: passed.then(|| time.clone()).or(earlier_pass),
                time,
                passed,
                message,
            });
        }
        Task::Prune => {
            status.deletion_failure_time = Some(time);
            status.message = Some(format!("Cannot delete the file: {message}"));
        }
    }
}
