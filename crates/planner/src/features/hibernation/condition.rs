//! The Hibernated condition, and what it means for the others.

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::renewal;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::mode::has_stopped_vm;
use crate::facts::restore;
use crate::facts::verdict::{Facts, Status, Verdict, blocked_by, no, unknown, yes};

const RESUME_TIMEOUT: SignedDuration = SignedDuration::from_mins(15);

/// Conditions that need a running guest.
const NEED_GUEST: [ConditionType; 9] = [
    ConditionType::AutoscalerReady,
    ConditionType::PlacementHealthy,
    ConditionType::ControlPlaneAvailable,
    ConditionType::EtcdHealthy,
    ConditionType::WorkersAvailable,
    ConditionType::MtuVerified,
    ConditionType::VolumesReady,
    ConditionType::AddonsReady,
    ConditionType::LoadBalancersReady,
];

/// Adds the Hibernated condition. While it explains the guest's state, others defer to it.
pub(crate) fn add(
    facts: &Facts<'_>,
    previous: &[Condition],
    verdicts: &mut BTreeMap<ConditionType, Verdict>,
) {
    let is_ready = verdicts
        .get(&ConditionType::Ready)
        .is_some_and(|v| v.0 == Status::True);
    let verdict = hibernated(facts, previous, is_ready);
    let (_, reason, message) = verdict.clone();
    verdicts.insert(ConditionType::Hibernated, verdict);
    let is_working = !facts.desired.paused && reason != Reason::Hibernated;
    let progress = if is_working {
        yes(reason, &message)
    } else {
        no(reason, &message)
    };
    let is_restoring = restore::progress(facts).is_some();
    if reason == Reason::NotHibernated || facts.desired.identity.deleting || is_restoring {
        return;
    }
    let is_stalled = verdicts
        .get(&ConditionType::Stalled)
        .is_some_and(|v| v.0 == Status::True);
    if reason == Reason::ResumeBlocked {
        verdicts.insert(ConditionType::Stalled, progress);
        verdicts.insert(ConditionType::Reconciling, no(reason, &message));
    } else if is_stalled {
        return;
    } else {
        verdicts.insert(ConditionType::Reconciling, progress);
    }
    if reason != Reason::HibernationPending {
        verdicts.insert(ConditionType::Ready, no(reason, message));
    }
    if matches!(reason, Reason::Hibernating | Reason::Hibernated) {
        let stopped = || unknown(Reason::Hibernated, "See the Hibernated condition");
        verdicts.extend(NEED_GUEST.map(|type_| (type_, stopped())));
    }
}

fn hibernated(facts: &Facts<'_>, previous: &[Condition], is_ready: bool) -> Verdict {
    let steps = [
        Reason::HibernationPending,
        Reason::Hibernating,
        Reason::Resuming,
    ];
    if let Some(verdict) = blocked_by(facts, &steps) {
        return verdict;
    }
    let (desired, is_stopped) = (facts.desired, has_stopped_vm(facts.observed));
    let is_off =
        facts.observed.vmis.is_empty() && facts.machines.values().any(MachineView::is_stopped);
    if is_off && (is_stopped && desired.paused || desired.hibernated) {
        return yes(Reason::Hibernated, how_to_resume(facts));
    }
    if desired.hibernated && is_stopped {
        return no(Reason::Hibernating, "Waiting for the machines to shut down");
    }
    if desired.hibernated {
        let message = "Hibernation is waiting: see the Paused and Reconciling conditions";
        return no(Reason::HibernationPending, message);
    }
    let unfinished = [
        Reason::Hibernating,
        Reason::Hibernated,
        Reason::Resuming,
        Reason::ResumeBlocked,
    ];
    let was_stopped = previous.iter().any(|c| {
        c.type_ == ConditionType::Hibernated.as_str()
            && unfinished.iter().any(|r| c.reason == r.as_str())
    });
    let starting = || facts.machines.values().filter(|m| m.is_starting());
    if !is_stopped && (!was_stopped || is_ready || starting().next().is_none()) {
        return no(Reason::NotHibernated, "The guest is not hibernated");
    }
    if let Some(message) = starting().find_map(|m| obstacle(m, facts.now)) {
        return no(Reason::ResumeBlocked, message);
    }
    let ready = facts
        .machines
        .values()
        .filter(|m| m.phase() == Phase::Ready);
    let (ready, all) = (ready.count(), facts.machines.len());
    let problem = starting().find_map(|m| Some(format!("; {}: {}", m.name, m.problem()?)));
    let problem = problem.unwrap_or_default();
    no(
        Reason::Resuming,
        format!("Resuming: {ready} of {all} machines are ready{problem}"),
    )
}

fn how_to_resume(facts: &Facts<'_>) -> String {
    let when = match &facts.status.resume_by {
        Some(time) if facts.desired.paused => {
            format!(" before {:.0}, when certificates may expire", time.0)
        }
        Some(time) => format!(
            " to resume. They start briefly at {:.0} to renew certificates",
            renewal::start_time(facts.desired, time.0)
        ),
        None => String::new(),
    };
    format!("All machines are stopped: set spec.hibernated to false{when}")
}

/// A resume silences alerts and holds up remediation, so it must not hide a failure.
fn obstacle(machine: &MachineView<'_>, now: Timestamp) -> Option<String> {
    if let Some(cause) = machine.lack_of_room() {
        return Some(format!(
            "{} no longer fits ({cause}): free up capacity, or add some",
            machine.name
        ));
    }
    let created = machine.live_vmi().and_then(|vmi| vmi.meta.created);
    let has_failed = created.is_some_and(|at| now.duration_since(at) > RESUME_TIMEOUT)
        || machine.is_crash_looping()
        || machine.has_lost_disk();
    has_failed.then(|| format!("The resume has not finished: {}", machine.state()))
}
