//! The UpToDate and Remediating conditions.

use guestcluster_api::Reason;

use super::{Facts, Status, Verdict, blocked_by, creation_blocker, no, yes};
use crate::render;

/// Blocker reasons that indicate a change in progress.
const IN_PROGRESS: [Reason; 8] = [
    Reason::Unhealthy,
    Reason::Lost,
    Reason::Evicted,
    Reason::EvictionStuck,
    Reason::MovedApart,
    Reason::Surplus,
    Reason::Outdated,
    Reason::NoOtherHost,
];

/// Returns the Reconciling condition for a change in progress.
pub(super) fn change_in_progress(facts: &Facts<'_>) -> Option<Verdict> {
    if let Some((_, reason, message)) = blocked_by(facts, &IN_PROGRESS) {
        return Some(with_blocker(facts, yes(reason, message)));
    }
    let (machine, reason) = facts.plan.departures.iter().flatten().next()?;
    let message = reason.message(machine, reason.description());
    Some(yes(reason.reason(), message))
}

/// Adds what a rollout waits for.
fn with_blocker(facts: &Facts<'_>, (status, reason, message): Verdict) -> Verdict {
    match creation_blocker(facts) {
        Some((_, _, blocker)) if !message.contains(&blocker) => {
            (status, reason, format!("{message}. {blocker}"))
        }
        _ => (status, reason, message),
    }
}

pub(super) fn up_to_date(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = blocked_by(facts, &[Reason::VersionSkew, Reason::Outdated]) {
        return with_blocker(facts, verdict);
    }
    let hashes = facts.desired.pools.iter().map(|pool| {
        let hash = render::template_hash(facts.desired, pool);
        (pool.name.as_str(), hash)
    });
    let hashes: Vec<_> = hashes.collect();
    let is_old = |pool: &str, hash: &String| {
        let mut of_pool = hashes.iter().filter(|(name, _)| *name == pool);
        of_pool.any(|(_, desired)| desired != hash)
    };
    let machines = || facts.machines.values().filter_map(|m| Some((m, m.vm?)));
    let old = machines().filter(|(m, vm)| {
        let hash = vm.template_hash.as_ref();
        hash.is_some_and(|hash| is_old(&m.pool, hash))
    });
    match (machines().count(), old.count()) {
        (0, _) => (
            Status::Unknown,
            Reason::Pending,
            "No VMs created yet".to_owned(),
        ),
        (_, 0) => yes(Reason::Settled, "All machines are up to date"),
        (all, old) => no(
            Reason::Outdated,
            format!("{old} of {all} machines are outdated (spec changed)"),
        ),
    }
}

pub(super) fn remediating(facts: &Facts<'_>) -> Verdict {
    let reasons = [
        Reason::QuorumLost,
        Reason::RepairLimit,
        Reason::Unhealthy,
        Reason::Lost,
        Reason::AwaitingFence,
    ];
    if let Some((_, reason, message)) = blocked_by(facts, &reasons) {
        return yes(reason, message);
    }
    let removals = facts.plan.departures.iter().flatten();
    let mut failed = removals.filter(|(_, reason)| reason.is_remediation());
    match failed.next() {
        Some((machine, reason)) => yes(
            reason.reason(),
            reason.message(machine, reason.description()),
        ),
        None => blocked_by(facts, &[Reason::HandedOver])
            .unwrap_or_else(|| no(Reason::Settled, "No machine needs remediation")),
    }
}
