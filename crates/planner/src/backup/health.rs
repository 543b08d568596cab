//! Summarizes a guest's backups for its own reconcile.

use guestcluster_api::backup::{BackupPhase, BackupPolicy};
use guestcluster_api::{GuestCluster, GuestClusterBackup, Reason};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::{History, Schedule, TIMEOUT};
use crate::time::after;

/// What a guest's plan and status need to know about its backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupState {
    /// Reason of the `BackupHealthy` condition.
    pub reason: Reason,
    /// Its message.
    pub message: String,
    /// A backup has completed since the spec last changed.
    pub covers_spec: bool,
    /// A snapshot may be streaming.
    pub running: bool,
}

/// Returns the state of a guest that has `spec.backup`.
pub fn state(
    cluster: &GuestCluster,
    backups: &[&GuestClusterBackup],
    now: Timestamp,
) -> Option<BackupState> {
    let history = History::of(cluster, backups);
    let (reason, message) = match check(cluster.spec.backup.as_ref()?, &history, now) {
        Ok(summary) => (Reason::BackupVerified, summary),
        Err(problem) => problem,
    };
    let covers_spec = history
        .completed()
        .any(|entry| entry.follows_spec_of(cluster));
    let running = history
        .entries()
        .any(|entry| entry.status.phase == BackupPhase::Running);
    Some(BackupState {
        reason,
        message,
        covers_spec,
        running,
    })
}

/// Messages give times instead of ages, so that an idle guest's status does not change.
fn check(
    policy: &BackupPolicy,
    history: &History<'_>,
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
    // A manual backup can fail for its own reasons, such as a mistyped machine name.
    let last = history.entries().find(|entry| {
        entry.is_usable()
            || (entry.status.phase == BackupPhase::Failed && entry.backup.spec.machine.is_none())
    });
    let is_late = |schedule: &Schedule, last| {
        schedule
            .next(last)
            .is_some_and(|due| after(due, TIMEOUT) < now)
    };
    let last = last.ok_or((Reason::Pending, "No backup has completed yet".to_owned()))?;
    let name = last.backup.name_any();
    if !last.is_usable() {
        let cause = last.status.message.as_deref().unwrap_or_default();
        return Err((
            Reason::BackupFailed,
            format!("Backup {name} failed: {cause}"),
        ));
    }
    let summary = format!("Last backup: {name} at {:.0}", last.started);
    if is_late(&backups, last.started) {
        let hint = "The next is overdue: check spec.backup.suspend, spec.paused and status.restore";
        return Err((Reason::BackupOverdue, format!("{summary}. {hint}")));
    }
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
    if is_late(&rehearsals, time) {
        return Err((
            Reason::BackupOverdue,
            format!("{summary}. The next rehearsal is overdue"),
        ));
    }
    Ok(summary)
}
