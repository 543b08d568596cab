//! The UpToDate and Remediating conditions.

use guestcluster_api::conditions::Reason;

use super::creation_blocker;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, unknown, yes};
use crate::facts::{Context, restore, window};
use crate::features::baking::condition as baking;
use crate::lifecycle::kubeadm::outdated_addons;
use crate::manifests;
use crate::model::action::Action;
use crate::model::revision::steps::describe;

/// Blocker reasons that indicate a change in progress.
const IN_PROGRESS: [Reason; 12] = [
    Reason::Unhealthy,
    Reason::Lost,
    Reason::Evicted,
    Reason::EvictionStuck,
    Reason::MovedApart,
    Reason::Restarting,
    Reason::Surplus,
    Reason::Outdated,
    Reason::NoOtherHost,
    Reason::Revoking,
    Reason::Rotating,
    Reason::AddonsOutdated,
];

/// Returns the Reconciling condition for a change in progress.
pub(super) fn change_in_progress(facts: &Facts<'_>) -> Option<Verdict> {
    if let Some((_, reason, message)) = restore::progress(facts) {
        return Some(yes(reason, message));
    }
    if let Some((_, reason, message)) = blocked_by(facts, &IN_PROGRESS) {
        return Some(with_blocker(facts, yes(reason, message)));
    }
    let Some((machine, reason)) = facts.plan.removals.iter().flatten().next() else {
        let (_, reason, message) = baking::refresh(facts)
            .filter(|own| {
                own.1 != Reason::AwaitingWindow && blocked_by(facts, window::CLOSED).is_none()
            })
            .filter(|_| !facts.desired.paused && !facts.desired.identity.deleting)?;
        return Some(yes(reason, message));
    };
    let message = reason.message(machine, reason.description());
    Some(yes(reason.reason(), message))
}

/// Adds what a rollout waits for.
fn with_blocker(facts: &Facts<'_>, (status, reason, message): Verdict) -> Verdict {
    // A surge machine is not needed for availability, so no other condition describes it.
    let starting = || {
        let is_stuck = |m: &&MachineView<'_>| match m.phase() {
            Phase::Creating | Phase::Booting => m.problem().is_some(),
            Phase::Joined => m.exited_component().is_some(),
            _ => false,
        };
        facts
            .machines
            .values()
            .find(is_stuck)
            .map(MachineView::state)
    };
    match creation_blocker(facts)
        .map(|verdict| verdict.2)
        .or_else(|| facts.observed.components.problem())
        .or_else(starting)
        .or_else(|| {
            Some(
                blocked_by(facts, window::CLOSED)
                    .or_else(|| baking::refresh(facts))
                    .filter(|_| reason == Reason::Outdated)?
                    .2,
            )
        }) {
        Some(blocker) if !message.contains(&blocker) => {
            (status, reason, format!("{message}. {blocker}"))
        }
        _ => (status, reason, message),
    }
}

pub(super) fn up_to_date(facts: &Facts<'_>) -> Verdict {
    let (status, reason, mut message) = currency(facts);
    if let Some(revision) = facts
        .status
        .revision
        .as_ref()
        .filter(|own| !own.steps.is_empty())
    {
        let running = describe(&facts.desired.source.spec);
        message = format!(
            "{message}. Running {running}; next: {}",
            revision.steps.join(", then ")
        );
    }
    (status, reason, message)
}

fn currency(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = blocked_by(facts, &[Reason::AwaitingBackup, Reason::StepBlocked]) {
        return verdict;
    }
    if let Some(verdict) = blocked_by(facts, &[Reason::VersionSkew, Reason::Outdated]) {
        return with_blocker(facts, verdict);
    }
    let held_patch =
        blocked_by(facts, &[Reason::RestoreFailed]).filter(|_| facts.desired.source.is_earlier);
    if let Some(verdict) = held_patch.or_else(|| blocked_by(facts, window::CLOSED)) {
        return verdict;
    }
    let mut actions = facts.plan.actions.iter();
    if let Some(update) = actions.find(|action| matches!(action, Action::UpdateNode(_))) {
        let message = format!("Updating the labels and taints of {}", update.subject());
        return no(Reason::Outdated, message);
    }
    let vms = || facts.machines.values().filter_map(|m| Some((m, m.vm?)));
    let outdated = facts.desired.pools.iter().map(|pool| {
        let current = manifests::template_hashes(facts.desired, pool);
        let of_pool = vms().filter(|(machine, _)| machine.pool == pool.name);
        let hashes = of_pool.filter_map(|(_, vm)| vm.template_hash.as_ref());
        hashes.filter(|hash| !current.contains(*hash)).count()
    });
    match (vms().count(), outdated.sum::<usize>()) {
        (0, _) if facts.desired.is_being_removed() => unknown(Reason::Pending, "No VMs are left"),
        (0, _) => unknown(Reason::Pending, "No VMs created yet"),
        (_, 0) => blocked_by(facts, &[Reason::DrainBlocked])
            .and_then(|_| blocked_by(facts, &[Reason::Surplus]))
            .or_else(|| blocked_by(facts, &[Reason::AddonsOutdated]))
            .or_else(|| baking::refresh(facts))
            .or_else(|| unplanned_rollout(facts))
            .unwrap_or_else(|| yes(Reason::Settled, "All machines are up to date")),
        (all, old) => no(
            Reason::Outdated,
            format!("{old} of {all} machines are outdated (spec changed)"),
        ),
    }
}

/// Reports what is outdated if the plan ended before the rollout, as it does during a pause.
fn unplanned_rollout(facts: &Facts<'_>) -> Option<Verdict> {
    if !facts.plan.sizes.is_empty() || facts.desired.identity.deleting {
        return None;
    }
    let context = Context::new(facts.desired, facts.observed, facts.status, facts.now);
    let mut outdated = context.outdated.iter().chain(&context.deferred.machines);
    let Some((machine, cause)) = outdated.next() else {
        return Some(no(Reason::AddonsOutdated, outdated_addons(&context)?));
    };
    let message = format!("{machine} is outdated ({})", cause.description());
    Some(no(Reason::Outdated, message))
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
    let removals = facts.plan.removals.iter().flatten();
    let mut failed = removals.filter(|(_, reason)| reason.is_remediation());
    match failed.next() {
        Some((machine, reason)) => yes(
            reason.reason(),
            reason.message(machine, reason.description()),
        ),
        None => blocked_by(facts, &[Reason::WaitingToStart, Reason::HandedOver])
            .unwrap_or_else(|| no(Reason::Settled, "No machine needs remediation")),
    }
}
