//! What `spec.backup` asks for: scheduled and pre-upgrade backups, rehearsals and retention.

use guestcluster_api::backup::{BackupPolicy, GuestClusterBackup, GuestClusterBackupSpec};
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::labels;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::history::{Entry, History};
use super::storage::Storage;
use super::task::{self, Task};
use super::{Input, RETRY_AFTER, SCHEDULE, Step, UPGRADE, has_passed, remove, start};
use crate::model::desired::Identity;
use crate::model::resolved::ResolvedGuest;
use crate::model::schedule::Schedule;

/// How long the first backup waits for a new guest to become Ready.
const STARTUP_GRACE: SignedDuration = SignedDuration::from_mins(30);

/// A backup that the policy needs now.
struct Due<'a> {
    trigger: &'static str,
    stem: String,
    /// The attempt that failed last.
    previous: Option<Entry<'a>>,
}

pub(super) fn next_step<'a>(input: &Input<'a>, storage: &Storage) -> Option<Step<'a>> {
    // Waiting instead of failing spares the retry delay once the storage is fixed.
    let cluster = input.cluster.filter(|_| storage.error.is_none())?;
    let policy = cluster.running.backups()?;
    let history = History::of(cluster, input.backups);
    let current = history.at(policy);
    let rehearsal = due_rehearsal(policy, &current, storage, input.now);
    let rehearse = |entry: Entry<'a>| start(input, entry.backup, Task::Rehearse);
    let create = |due: Due<'_>| create(input, cluster, &due);
    let surplus = if policy.suspend {
        Vec::new()
    } else {
        history.surplus(policy, cluster.takes_snapshots(true))
    };
    // In this order, frequent backups and frequent rehearsals cannot starve each other.
    upgrade_backup(cluster, &current, input.now)
        .map(create)
        .or_else(|| {
            rehearsal
                .filter(|entry| entry.status.rehearsal.is_none())
                .and_then(rehearse)
        })
        .or_else(|| prune(input, &surplus, false))
        .or_else(|| scheduled_backup(cluster, &history, input.now).map(create))
        .or_else(|| prune(input, &surplus, true))
        .or_else(|| rehearsal.and_then(rehearse))
}

/// Returns the pending backup that the policy is waiting for, and its trigger. Anyone can set the
/// label, so it counts only while such a backup is due, and only on an object like the operator's.
pub(super) fn due_among<'a>(
    input: &Input<'a>,
    mut pending: impl Iterator<Item = &'a GuestClusterBackup>,
) -> Option<(&'a GuestClusterBackup, &'static str)> {
    let cluster = input.cluster?;
    let history = History::of(cluster, input.backups);
    let due = [
        upgrade_backup(cluster, &history.at(cluster.running.backups()?), input.now),
        scheduled_backup(cluster, &history, input.now),
    ];
    pending.find_map(|backup| {
        let label = backup.labels().get(labels::BACKUP_TRIGGER)?;
        let due = due.iter().flatten().find(|due| due.trigger == label)?;
        let is_plain = backup.spec.machine.is_none()
            && backup.owner_references().is_empty()
            && backup.finalizers().is_empty();
        is_plain.then_some((backup, due.trigger))
    })
}

/// Retries are separate, so that undeletable files do not hold up new backups.
fn prune<'a>(input: &Input<'a>, surplus: &[Entry<'a>], retry: bool) -> Option<Step<'a>> {
    let mut entries = surplus
        .iter()
        .filter(|entry| entry.status.deletion_failure_time.is_some() == retry);
    entries.find_map(|entry| remove(input, entry.backup))
}

fn due_rehearsal<'a>(
    policy: &BackupPolicy,
    history: &History<'a>,
    storage: &Storage,
    now: Timestamp,
) -> Option<Entry<'a>> {
    let newest = history.completed().next()?;
    let due = Schedule::parse(&policy.rehearsal_schedule)
        .ok()?
        .latest(now)?;
    let is_due = history.rehearsals().next().is_none_or(|(_, last)| {
        let may_retry =
            newest.status.rehearsal.is_none() || has_passed(Some(&last.time), RETRY_AFTER, now);
        last.time.0 < due || storage.has_changed_since(last.time.0) || (!last.passed && may_retry)
    });
    is_due.then_some(newest)
}

fn upgrade_backup<'a>(
    cluster: &ResolvedGuest,
    history: &History<'a>,
    now: Timestamp,
) -> Option<Due<'a>> {
    let generation = cluster.metadata.generation;
    let mut conditions = cluster.status.as_ref()?.conditions.iter();
    conditions.find(|c| {
        c.reason == Reason::AwaitingBackup.as_str() && c.observed_generation == generation
    })?;
    let attempts = history
        .entries()
        .filter(|entry| entry.serves_upgrade(cluster, now))
        .filter(|entry| entry.is_usable() || entry.trigger().is_some());
    // Class revisions can upgrade a guest several times within one generation.
    let since = cluster
        .class()
        .and_then(|class| class.effective_since.as_ref());
    let id = since.map(|since| since.0.as_second()).or(generation)?;
    due(UPGRADE, format!("upgrade-{id}"), attempts, now)
}

/// After missed runs, only the latest is made up for. A new destination or key gets a backup at once.
fn scheduled_backup<'a>(
    cluster: &ResolvedGuest,
    history: &History<'a>,
    now: Timestamp,
) -> Option<Due<'a>> {
    let policy = cluster.running.backups().filter(|policy| !policy.suspend)?;
    let has_started = has_started(cluster, now) || history.entries().next().is_some();
    let run = Schedule::parse(&policy.schedule)
        .ok()?
        .latest(now)
        .filter(|_| has_started)?;
    let current = history.at(policy);
    let attempts = current
        .entries()
        .filter(|entry| entry.trigger() == Some(SCHEDULE) && entry.started >= run);
    due(
        SCHEDULE,
        run.strftime("%Y%m%d-%H%M").to_string(),
        attempts,
        now,
    )
}

/// Returns whether a new guest is far enough for its first backup.
pub(super) fn has_started(cluster: &ResolvedGuest, now: Timestamp) -> bool {
    let created = cluster.metadata.creation_timestamp.as_ref();
    cluster
        .condition(ConditionType::Ready)
        .is_some_and(|ready| ready.status == "True")
        || has_passed(created, STARTUP_GRACE, now)
}

/// A backup is due unless the last of `attempts` (newest first) succeeded or has just failed.
fn due<'a>(
    trigger: &'static str,
    stem: String,
    mut attempts: impl Iterator<Item = Entry<'a>>,
    now: Timestamp,
) -> Option<Due<'a>> {
    let previous = attempts.next();
    let may_retry = |last: Entry<'_>| {
        !last.is_usable() && has_passed(last.status.completion_time.as_ref(), RETRY_AFTER, now)
    };
    previous.is_none_or(may_retry).then_some(Due {
        trigger,
        stem,
        previous,
    })
}

fn create<'a>(input: &Input<'a>, cluster: &ResolvedGuest, due: &Due<'_>) -> Step<'a> {
    let identity = Identity::of(cluster);
    let name_for = |uid: &str| format!("{}-{}-{}", identity.name, due.stem, task::short_id(uid));
    // The suffix separates attempts, and guests that had the same name.
    let previous = due.previous.and_then(|last| last.backup.uid());
    let mut name = name_for(previous.as_deref().unwrap_or(identity.owner_uid()));
    for _ in input.backups {
        let Some(other) = input.backups.iter().find(|other| other.name_any() == name) else {
            break;
        };
        name = name_for(&other.uid().unwrap_or_default());
    }
    let spec = GuestClusterBackupSpec {
        cluster_name: identity.name,
        ..GuestClusterBackupSpec::default()
    };
    let mut backup = GuestClusterBackup::new(&name, spec);
    backup.metadata.namespace = Some(identity.namespace);
    backup
        .labels_mut()
        .insert(labels::BACKUP_TRIGGER.to_owned(), due.trigger.to_owned());
    Step::Create(Box::new(backup))
}
