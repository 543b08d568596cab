//! The Ready, Stalled and Reconciling conditions, which summarize the others.

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};

use super::lifecycle;
use crate::facts::machines::Phase;
use crate::facts::verdict::{Facts, Status, Verdict, blocked_by, no, yes};
use crate::facts::window;
use crate::features::restore;
use crate::model::action::Blocker;

/// The conditions that Ready depends on, in reporting order.
const READY_REQUIRES: [ConditionType; 7] = [
    ConditionType::Accepted,
    // The kubeconfig waits for the endpoint, not the other way round.
    ConditionType::EndpointReady,
    ConditionType::CertificatesReady,
    ConditionType::PlacementHealthy,
    ConditionType::ControlPlaneAvailable,
    ConditionType::WorkersAvailable,
    ConditionType::EtcdHealthy,
];

pub(super) fn ready(facts: &Facts<'_>, parts: &BTreeMap<ConditionType, Verdict>) -> Verdict {
    if facts.desired.identity.deleting {
        return blocked_by(facts, &[Reason::Protected])
            .unwrap_or_else(|| no(Reason::DeletingObjects, "The cluster is being deleted"));
    }
    if let Some(verdict) = restore::condition::outage(facts) {
        return verdict;
    }
    if let Some(verdict) = blocked_by(facts, &[Reason::StorageError, Reason::MachinePaused]) {
        return verdict;
    }
    // Report False before Unknown, as it is usually the cause.
    let is_endpoint_down = facts.observed.is_endpoint_down();
    let counts =
        |(_, reason, _): &&Verdict| is_endpoint_down || *reason != Reason::EndpointUnreachable;
    let parts = || {
        READY_REQUIRES
            .into_iter()
            .filter_map(|type_| parts.get(&type_).filter(counts))
    };
    let degraded = [Reason::Degraded, Reason::BootstrapFailed];
    // Workers need the endpoint, so its outage explains theirs.
    let cuts_off_workers =
        |reason| reason == Reason::EndpointUnreachable && facts.observed.has_workers();
    let failing = parts().find(|(status, reason, _)| {
        *status == Status::False || degraded.contains(reason) || cuts_off_workers(*reason)
    });
    let problem = failing.or_else(|| parts().find(|part| part.0 == Status::Unknown));
    if let Some((_, reason, message)) = problem {
        return no(*reason, message.clone());
    }
    // A guest that needs manual intervention is not Ready, even if it is serving.
    let is_unresolved = |blocker: &&Blocker| {
        let pause = blocker.reason == Reason::PausedByUser;
        blocker.reason == Reason::BootstrapFailed || (blocker.needs_intervention && !pause)
    };
    if let Some(blocker) = facts.plan.blockers.iter().find(is_unresolved) {
        return no(blocker.reason, blocker.message.clone());
    }
    let machines = facts.desired.control_plane_size() + facts.desired.worker_count();
    let mut all = facts.machines.values();
    let message = match (machines, all.find(|m| m.phase() == Phase::Unhealthy)) {
        (_, Some(down)) => format!("{machines} machines are ready; {} is unhealthy", down.name),
        (1, _) => "The only machine is ready".to_owned(),
        _ => format!("All {machines} machines are ready"),
    };
    yes(Reason::Available, message)
}

pub(super) fn stalled(facts: &Facts<'_>, ready: &Verdict) -> Verdict {
    let blocker = facts
        .plan
        .blockers
        .iter()
        .find(|blocker| blocker.needs_intervention);
    match blocker {
        // A pause is intentional.
        Some(blocker) if blocker.reason != Reason::PausedByUser && ready.0 != Status::True => {
            yes(blocker.reason, blocker.message.clone())
        }
        // A PodDisruptionBudget may allow the eviction at any moment.
        _ => blocked_by(facts, &[Reason::DrainBlocked])
            .unwrap_or_else(|| no(Reason::Settled, "No manual intervention needed")),
    }
}

pub(super) fn reconciling(facts: &Facts<'_>, ready: &Verdict, stalled: &Verdict) -> Verdict {
    if facts.desired.paused {
        // A forced host drain continues.
        return lifecycle::change_in_progress(facts)
            .unwrap_or_else(|| no(Reason::PausedByUser, "Reconciliation is paused"));
    }
    if stalled.0 == Status::True {
        return no(
            stalled.1,
            "Manual intervention needed: see the Stalled condition",
        );
    }
    if let Some(change) = lifecycle::change_in_progress(facts) {
        return change;
    }
    if ready.0 == Status::True {
        let mut machines = facts.machines.values();
        return match machines.find(|machine| machine.is_leaving()) {
            Some(machine) => {
                let message = format!("Deleting the remaining objects of {}", machine.name);
                yes(Reason::Provisioning, message)
            }
            None => blocked_by(facts, window::CLOSED)
                .or_else(|| blocked_by(facts, &[Reason::EvictionDeclined]))
                .unwrap_or_else(|| no(Reason::Settled, "The cluster matches its spec")),
        };
    }
    let reason = if facts.desired.identity.deleting {
        Reason::DeletingObjects
    } else {
        Reason::Provisioning
    };
    yes(reason, ready.2.clone())
}
