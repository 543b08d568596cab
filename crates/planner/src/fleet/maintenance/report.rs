//! Computes the status of a HostMaintenance.

use guestcluster_api::host_maintenance::{
    HostMaintenanceStatus, MaintenanceCondition, MaintenanceMachine, MaintenancePhase,
    MaintenanceReason as Reason, MaintenanceState,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use super::{Observed, Request, Stage};
use crate::model::condition::new_condition;
use crate::model::n_plus_one::Feasibility;

const MAX_LISTED_MACHINES: usize = 5;

/// Inputs of the status.
pub(super) struct Facts<'a> {
    pub(super) request: &'a Request,
    pub(super) observed: &'a Observed,
    pub(super) stage: &'a Stage,
    pub(super) machines: &'a [MaintenanceMachine],
    pub(super) now: Timestamp,
}

/// The overall state, from which all conditions are derived.
struct Summary {
    phase: MaintenancePhase,
    reason: Reason,
    message: String,
    /// Whether manual intervention is needed.
    stalled: bool,
}

pub(super) fn status(facts: &Facts<'_>, previous: &HostMaintenanceStatus) -> HostMaintenanceStatus {
    let mut summary = summarize(facts);
    let is_draining = matches!(facts.stage, Stage::Draining(_));
    let limit = facts.request.force_after.filter(|_| is_draining);
    let start = previous
        .force_timer_start
        .clone()
        .unwrap_or(Time(facts.now));
    // Once forced, a drain stays so, as paused guests still have addresses to update.
    let applies = previous.forced || summary.phase == MaintenancePhase::Draining;
    let forced = applies && limit.is_some_and(|limit| facts.now.duration_since(start.0) >= limit);
    if forced {
        summary.message.push_str("; forceAfterSeconds has elapsed");
    }
    let moved = count(facts, |state| {
        matches!(state, MaintenanceState::Moved | MaintenanceState::Gone)
    });
    HostMaintenanceStatus {
        observed_generation: Some(facts.request.generation),
        phase: Some(summary.phase),
        conditions: conditions(facts, &summary, &previous.conditions),
        summary: (!facts.machines.is_empty())
            .then(|| format!("{moved}/{} moved", facts.machines.len())),
        machines: facts.machines.to_vec(),
        force_timer_start: limit.map(|_| start),
        forced,
        foreign: i32::try_from(facts.observed.foreign).unwrap_or(i32::MAX),
    }
}

/// Describes the machines that fit on no other host.
pub(super) fn shortage(feasibility: &Feasibility) -> Option<String> {
    let Feasibility::Short {
        unplaced,
        why: reason,
        recommendation: remedy,
    } = feasibility
    else {
        return None;
    };
    let remedy = remedy
        .as_ref()
        .map(|remedy| format!(". To fix this, you need {remedy}"));
    Some(format!(
        "no other host fits {} ({reason}){}",
        unplaced.join(", "),
        remedy.unwrap_or_default()
    ))
}

fn summarize(facts: &Facts<'_>) -> Summary {
    let host = &facts.request.host;
    let (phase, reason, message, stalled) = match facts.stage {
        Stage::HostNotFound => (
            MaintenancePhase::Blocked,
            Reason::HostNotFound,
            format!("Node {host} does not exist: delete this HostMaintenance, or add the host"),
            true,
        ),
        Stage::Taken(other) => (
            MaintenancePhase::Pending,
            Reason::HostTaken,
            format!(
                "Waiting for HostMaintenance {other}, which also targets {host}, to be deleted"
            ),
            false,
        ),
        Stage::Paused => (
            MaintenancePhase::Paused,
            Reason::PausedByUser,
            format!("Drain of {host} is paused: set spec.paused to false to resume"),
            false,
        ),
        Stage::InsufficientCapacity(detail) => (
            MaintenancePhase::Blocked,
            Reason::CapacityShort,
            format!(
                "Cannot drain {host}: {detail}. To drain anyway and accept downtime, set \
                 capacityPolicy: Warn or Ignore"
            ),
            true,
        ),
        Stage::CapacityUnknown => (
            MaintenancePhase::Pending,
            Reason::CapacityUnknown,
            format!(
                "Waiting for N+1 analysis to confirm that the machines on {host} fit elsewhere. \
                 To skip the check, set capacityPolicy: Ignore"
            ),
            false,
        ),
        Stage::Draining(warning) => return draining(facts, warning.as_deref()),
    };
    Summary {
        phase,
        reason,
        message,
        stalled,
    }
}

fn draining(facts: &Facts<'_>, warning: Option<&str>) -> Summary {
    let host = &facts.request.host;
    let remaining = count(facts, MaintenanceState::is_on_host);
    let starting = count(facts, |state| state == MaintenanceState::Starting);
    let stuck = list_machines(facts, MaintenanceState::Stuck);
    let stuck_count = count(facts, |state| state == MaintenanceState::Stuck);
    let unplaced = list_machines(facts, MaintenanceState::NoHost);
    if remaining + starting == 0 {
        return drained(facts, &unplaced);
    }
    let stalled = remaining > 0 && stuck_count == remaining && starting == 0;
    let mut message = match remaining {
        0 => format!("{host} is drained; machines still starting elsewhere: {starting}"),
        1 => format!("Draining {host}: 1 machine remaining"),
        _ => format!("Draining {host}: {remaining} machines remaining"),
    };
    for (label, list) in [("unschedulable", &unplaced), ("stuck", &stuck)] {
        if !list.is_empty() {
            message = format!("{message}; {label}: {list}");
        }
    }
    if let Some(warning) = warning {
        message = format!("{message}; {warning}");
    }
    Summary {
        phase: MaintenancePhase::Draining,
        reason: if stalled {
            Reason::MachinesStuck
        } else {
            Reason::Draining
        },
        message,
        stalled,
    }
}

fn drained(facts: &Facts<'_>, unplaced: &str) -> Summary {
    let host = &facts.request.host;
    let foreign = match facts.observed.foreign {
        0 => String::new(),
        1 => "; 1 VM that belongs to no guest cluster was left running".to_owned(),
        count => format!("; {count} VMs that belong to no guest cluster were left running"),
    };
    let (reason, message) = if unplaced.is_empty() {
        let message = format!("No guest machines remain on {host}{foreign}");
        (Reason::Emptied, message)
    } else {
        let message = format!(
            "No guest machines remain on {host}{foreign}; down until a host has capacity: {unplaced}"
        );
        (Reason::EmptiedWithoutHome, message)
    };
    Summary {
        phase: MaintenancePhase::Done,
        reason,
        message,
        stalled: false,
    }
}

fn count(facts: &Facts<'_>, matches: impl Fn(MaintenanceState) -> bool) -> usize {
    facts.machines.iter().filter(|m| matches(m.state)).count()
}

/// Lists the first few machines in a state, with their messages.
fn list_machines(facts: &Facts<'_>, state: MaintenanceState) -> String {
    let all = facts.machines.iter().filter(|m| m.state == state);
    let each = all.take(MAX_LISTED_MACHINES).map(|m| {
        let reason = m.message.as_deref().map(|reason| format!(" ({reason})"));
        format!("{}/{}{}", m.namespace, m.name, reason.unwrap_or_default())
    });
    each.collect::<Vec<_>>().join(", ")
}

fn conditions(facts: &Facts<'_>, summary: &Summary, previous: &[Condition]) -> Vec<Condition> {
    let is_done = summary.phase == MaintenancePhase::Done;
    let is_idle = summary.phase == MaintenancePhase::Paused || summary.stalled || is_done;
    let passed = facts
        .request
        .deadline
        .filter(|end| *end <= facts.now && !is_done);
    let settled = || "Drain is complete".to_owned();
    let current = || (summary.reason, summary.message.clone());
    let each = |type_| match type_ {
        MaintenanceCondition::Ready => (is_done, current()),
        MaintenanceCondition::Reconciling if is_done => (false, (Reason::Settled, settled())),
        MaintenanceCondition::Reconciling => (!is_idle, current()),
        MaintenanceCondition::Stalled if summary.stalled => (true, current()),
        MaintenanceCondition::Stalled => {
            let message = "No manual intervention needed".to_owned();
            (false, (Reason::Settled, message))
        }
        MaintenanceCondition::Overdue => {
            let late = passed.map(|end| format!("The drain missed its deadline of {end}"));
            let in_time = || (Reason::InTime, "No deadline has passed".to_owned());
            let is_late = late.is_some();
            let current = late.map_or_else(in_time, |late| (Reason::DeadlinePassed, late));
            (is_late, current)
        }
    };
    let built = MaintenanceCondition::ALL.iter().copied().map(|type_| {
        let (is_true, (reason, message)) = each(type_);
        let status = if is_true { "True" } else { "False" };
        let (type_, reason) = (type_.as_str(), reason.as_str());
        let (generation, now) = (facts.request.generation, facts.now);
        new_condition(type_, status, reason, message, generation, previous, now)
    });
    built.collect()
}
