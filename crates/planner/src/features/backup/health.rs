//! Summarizes a guest's backups for its own reconcile.

use guestcluster_api::backup::{BackupPhase, BackupPolicy, GuestClusterBackup};
use guestcluster_api::conditions::{ConditionType, Reason};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::has_passed;
use super::history::History;
use super::storage::Storage;
use crate::facts::mode;
use crate::facts::verdict::pluralize;
use crate::model::backup::{BackupState, TIMEOUT};
use crate::model::resolved::ResolvedGuest;
use crate::model::schedule::Schedule;
use crate::model::time::after;

/// Returns the state of a guest that has `spec.backup`. `storage` is `None` until the policy's Secrets
/// and PVC have been read.
pub fn state(
    cluster: &ResolvedGuest,
    backups: &[&GuestClusterBackup],
    storage: Option<&Storage>,
    now: Timestamp,
) -> Option<BackupState> {
    let (policy, history) = (cluster.running.backups()?, History::of(cluster, backups));
    let checked = match (storage, last_problem(cluster)) {
        (None, Some(problem)) => Err(problem),
        _ => check(
            policy,
            &history.at(policy),
            &storage.cloned().unwrap_or_default(),
            now,
        ),
    };
    let is_dormant = cluster.status.as_ref().is_some_and(mode::is_dormant);
    let (reason, message) = match checked {
        Ok(summary) => (Reason::BackupVerified, summary),
        Err((Reason::BackupOverdue, _)) if is_dormant => (
            Reason::Pending,
            "No backups are taken while the guest is hibernated".to_owned(),
        ),
        Err(problem) => problem,
    };
    // Nobody has asked for the built-in backups, so their failure holds no upgrade.
    let may_fail = policy.is_built_in();
    let serves_upgrade = history.entries().any(|entry| {
        let has_failed = entry.status.phase == BackupPhase::Failed;
        entry.serves_upgrade(cluster, now) && (entry.is_usable() || (may_fail && has_failed))
    }) || (may_fail && storage.is_some_and(|storage| storage.error.is_some()));
    let running = history
        .entries()
        .any(|entry| entry.status.phase == BackupPhase::Running);
    Some(BackupState {
        reason,
        message,
        serves_upgrade,
        running,
        last: history.completed().next().map(|entry| entry.started),
    })
}

/// Returns a reported problem that the storage may have caused, so that it survives a restart.
fn last_problem(cluster: &ResolvedGuest) -> Option<(Reason, String)> {
    let last = cluster.condition(ConditionType::BackupHealthy)?;
    let mut reasons = [Reason::BackupFailed, Reason::Pending].into_iter();
    let reason = reasons.find(|reason| reason.as_str() == last.reason)?;
    Some((reason, last.message.clone()))
}

/// Messages give times instead of ages, so that an idle guest's status does not change.
fn check(
    policy: &BackupPolicy,
    history: &History<'_>,
    storage: &Storage,
    now: Timestamp,
) -> Result<String, (Reason, String)> {
    let parse = |field: &str, text: &str| {
        Schedule::parse(text).map_err(|error| {
            (
                Reason::InvalidSchedule,
                format!("spec.backup.{field} {text:?} is invalid: {error}"),
            )
        })
    };
    let backups = parse("schedule", &policy.schedule)?;
    let rehearsals = parse("rehearsalSchedule", &policy.rehearsal_schedule)?;
    if let Some(error) = &storage.error {
        return Err((Reason::BackupFailed, format!("No backup can run: {error}")));
    }
    // A manual backup can fail for its own reasons, such as a mistyped machine name.
    let last = history.entries().find(|entry| {
        entry.is_usable()
            || (entry.status.phase == BackupPhase::Failed && entry.backup.spec.machine.is_none())
    });
    let none = "No backup has completed yet with this destination and key";
    let last = last.ok_or((Reason::Pending, none.to_owned()))?;
    let name = last.backup.name_any();
    if !last.is_usable() {
        let cause = last.status.message.as_deref().unwrap_or_default();
        return Err((
            Reason::BackupFailed,
            format!("Backup {name} failed: {cause}"),
        ));
    }
    if let Some((name, cause)) = volume_problem(history, now) {
        let message = format!("Backup {name} has etcd, but not all volumes: {cause}");
        return Err((Reason::BackupFailed, message));
    }
    let left_out = match last.status.volumes_left_out {
        0 => String::new(),
        count => format!(
            ", without the data of {}",
            pluralize(count as usize, "volume")
        ),
    };
    let summary = format!("Last backup: {name} at {:.0}{left_out}", last.started);
    if is_late(&backups, last.started, now) {
        let hint = "The next is overdue: check spec.backup.suspend, spec.paused and status.restore";
        return Err((Reason::BackupOverdue, format!("{summary}. {hint}")));
    }
    check_rehearsal(&rehearsals, history, storage, &summary, now)
}

/// Describes the newest backup whose snapshots have had time to become ready, unless they have.
fn volume_problem(history: &History<'_>, now: Timestamp) -> Option<(String, String)> {
    for entry in history.completed() {
        let (volumes, name) = (entry.status.volumes.as_ref()?, entry.backup.name_any());
        if let Some(error) = &volumes.error {
            return Some((name, error.clone()));
        }
        if volumes.total == Some(volumes.ready) {
            return None;
        }
        if has_passed(entry.status.completion_time.as_ref(), TIMEOUT, now) {
            let cause = format!(
                "only {} VolumeSnapshots are ready after an hour",
                volumes.ready
            );
            return Some((name, cause));
        }
    }
    None
}

fn is_late(schedule: &Schedule, last: Timestamp, now: Timestamp) -> bool {
    schedule
        .next(last)
        .is_some_and(|due| after(due, TIMEOUT) < now)
}

fn check_rehearsal(
    rehearsals: &Schedule,
    history: &History<'_>,
    storage: &Storage,
    summary: &str,
    now: Timestamp,
) -> Result<String, (Reason, String)> {
    let Some((rehearsed, rehearsal)) = history.rehearsals().next() else {
        return Err((
            Reason::Pending,
            format!("{summary}. No rehearsal has finished yet"),
        ));
    };
    let (name, time) = (rehearsed.backup.name_any(), rehearsal.time.0);
    if !rehearsal.passed {
        let message = format!(
            "Backup {name} failed its rehearsal at {time:.0}: {}",
            rehearsal.message
        );
        return Err((Reason::RehearsalFailed, message));
    }
    let summary = format!("{summary}. Last rehearsal: {name} at {time:.0}");
    if storage.has_changed_since(time) {
        let message =
            format!("{summary}. Waiting for another, because a Secret or the PVC changed");
        return Err((Reason::Pending, message));
    }
    if is_late(rehearsals, time, now) {
        return Err((
            Reason::BackupOverdue,
            format!("{summary}. The next rehearsal is overdue"),
        ));
    }
    Ok(summary)
}
