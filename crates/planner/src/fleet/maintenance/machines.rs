//! Tracks the eviction progress of each machine on the host.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::host_maintenance::{MaintenanceMachine, MaintenanceState};
use guestcluster_api::status::GuestClusterStatus;

use crate::facts::machines::recorded;
use crate::model::disruption::DisruptionReason;

/// A machine that is on the host, or was.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct HostedMachine {
    /// Namespace of its guest.
    pub namespace: String,
    /// Name of its GuestCluster.
    pub guest: String,
    /// Name.
    pub name: String,
    /// `control-plane` or `worker`.
    pub role: String,
    /// It has an active launcher Pod on the host.
    pub launcher: bool,
    /// Its VM exists.
    pub exists: bool,
    /// Host of its VMI.
    pub host: Option<String>,
    /// Its VMI is running.
    pub running: bool,
    /// Its VMI is terminating.
    pub stopping: bool,
    /// Why the scheduler finds no host for it.
    pub unschedulable: Option<String>,
    /// Eviction progress according to its guest's status.
    pub eviction: EvictionStatus,
}

/// Progress of a machine's eviction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EvictionStatus {
    /// Not started.
    #[default]
    NotStarted,
    /// Not started, for the given reason.
    Queued(String),
    /// In progress.
    InProgress,
    /// In progress, and waiting as described.
    Waiting(String),
    /// Blocked until the given problem is fixed.
    Blocked(String),
}

/// Reads a machine's eviction progress from its guest's status.
pub fn eviction_status(status: &GuestClusterStatus, machine: &str) -> EvictionStatus {
    let condition = |type_: ConditionType| {
        let mut all = status.conditions.iter();
        all.find(|condition| condition.type_ == type_.as_str())
    };
    let with_reason = |type_: ConditionType, reason: Reason| {
        condition(type_).filter(|c| c.status == "True" && c.reason == reason.as_str())
    };
    let blocker = with_reason(ConditionType::Remediating, Reason::QuorumLost)
        .or_else(|| with_reason(ConditionType::Stalled, Reason::InvalidSpec))
        .or_else(|| with_reason(ConditionType::Stalled, Reason::SettingsMissing))
        .or_else(|| with_reason(ConditionType::Stalled, Reason::Protected));
    if let Some(blocker) = blocker {
        return EvictionStatus::Blocked(blocker.message.clone());
    }
    let machine = recorded(status).find(|own| own.name == machine);
    let leaving = machine.and_then(|own| DisruptionReason::parse(own.leaving.as_ref()?));
    match machine.and_then(|own| own.eviction.as_ref()) {
        None if with_reason(ConditionType::Paused, Reason::PausedByUser).is_some() => {
            let message = "its GuestCluster is paused: set spec.paused to false";
            EvictionStatus::Blocked(message.to_owned())
        }
        None if leaving == Some(DisruptionReason::Displaced) => EvictionStatus::InProgress,
        None => EvictionStatus::NotStarted,
        Some(eviction) => match eviction.message.clone() {
            Some(message) if eviction.blocked => EvictionStatus::Blocked(message),
            Some(message) => EvictionStatus::Waiting(message),
            None => EvictionStatus::InProgress,
        },
    }
}

/// Returns the state of each machine, sorted by namespace and name.
pub(super) fn states(all: &[HostedMachine], host: &str) -> Vec<MaintenanceMachine> {
    let mut machines: Vec<_> = all.iter().map(|hosted| machine(hosted, host)).collect();
    machines.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    machines
}

fn machine(hosted: &HostedMachine, host: &str) -> MaintenanceMachine {
    let (state, message) = state(hosted, host);
    let elsewhere = hosted.host.clone().filter(|current| current != host);
    MaintenanceMachine {
        namespace: hosted.namespace.clone(),
        guest: hosted.guest.clone(),
        name: hosted.name.clone(),
        role: hosted.role.clone(),
        state,
        to: elsewhere.filter(|_| state == MaintenanceState::Moved),
        message,
    }
}

fn state(hosted: &HostedMachine, host: &str) -> (MaintenanceState, Option<String>) {
    if hosted.launcher && (hosted.stopping || hosted.host.as_deref() != Some(host)) {
        let message = format!("waiting for its launcher Pod on {host} to terminate");
        return (MaintenanceState::Leaving, Some(message));
    }
    if hosted.launcher {
        return match &hosted.eviction {
            EvictionStatus::NotStarted => (MaintenanceState::Waiting, None),
            EvictionStatus::Queued(detail) => (MaintenanceState::Waiting, Some(detail.clone())),
            EvictionStatus::InProgress => (MaintenanceState::Leaving, None),
            EvictionStatus::Waiting(detail) => (MaintenanceState::Leaving, Some(detail.clone())),
            EvictionStatus::Blocked(reason) => (MaintenanceState::Stuck, Some(reason.clone())),
        };
    }
    if !hosted.exists {
        return (MaintenanceState::Gone, None);
    }
    match (&hosted.host, &hosted.unschedulable) {
        (Some(current), _) if current != host && hosted.running => (MaintenanceState::Moved, None),
        (None, Some(reason)) => (MaintenanceState::NoHost, Some(reason.clone())),
        _ => (MaintenanceState::Starting, None),
    }
}
