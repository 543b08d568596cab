//! Builds the KubevirtMachine status.

use guestcluster_external_apis::capk::{Initialization, KubevirtMachineStatus, MachineAddress};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use super::action::{Action, Plan};
use super::condition::{Conditions, Severity, Verdict, find, is_true};
use super::eviction::{EvictionState, HOST_LEFT};
use super::observed::{Machine, Observed, Schema};
use super::readiness::is_started;
use super::{address, diagnosis, secret, virtual_machine};

const PROVISIONED: &str = "VMProvisioned";
pub(super) const BOOTSTRAPPED: &str = "BootstrapExecSucceeded";
const MIGRATABLE: &str = "VMLiveMigratable";

/// The outcome of reconciling a machine.
pub(super) struct Report {
    pub provisioned: Verdict,
    pub bootstrapped: Option<Verdict>,
    pub is_ready: bool,
    pub is_linked: bool,
    /// The eviction in progress, if any.
    pub eviction: Option<EvictionState>,
    /// The terminal failure message.
    pub failure: Option<String>,
}

impl Report {
    pub(super) fn not_running(provisioned: Verdict) -> Self {
        Self {
            provisioned,
            bootstrapped: None,
            is_ready: false,
            is_linked: false,
            eviction: None,
            failure: None,
        }
    }

    /// Reports a terminal failure.
    pub(super) fn failed(message: &str) -> Self {
        Self {
            failure: Some(message.to_owned()),
            ..Self::not_running(Verdict::fails("VMNotReady", Severity::Error, message))
        }
    }

    pub(super) fn with_eviction(self, eviction: Option<EvictionState>) -> Self {
        let failure = match &eviction {
            Some(EvictionState::NeedsReplacement(reason)) => Some(reason.clone()),
            _ => self.failure,
        };
        Self {
            eviction,
            failure,
            ..self
        }
    }
}

/// Returns whether a status change is only progress, leaving readiness, provisioning, pause,
/// eviction and errors unchanged. Such writes can be delayed: a starting machine goes through a
/// dozen short-lived states.
pub fn is_progress<S: Serialize>(before: Option<&S>, after: &S) -> bool {
    let significant = |status: Option<&S>| {
        // An unserializable status could not be written either.
        let status = serde_json::to_value(status).unwrap_or_default();
        let conditions = status["conditions"].as_array();
        let conditions = conditions.map_or_default(Vec::as_slice);
        (
            status["ready"] == true,
            status["initialization"]["provisioned"] == true,
            status["failureReason"].is_string(),
            conditions.iter().any(|c| c["severity"] == "Error"),
            ["Ready", "Paused"].map(|type_| is_true(conditions, type_)),
            find(conditions, HOST_LEFT).is_some(),
        )
    };
    significant(before) == significant(Some(after))
}

/// Merges the report into the previous status.
pub(super) fn set_status(
    observed: &Observed,
    machine: &Machine,
    report: &Report,
    now: Timestamp,
    plan: &mut Plan,
) {
    let before = machine.object.status.clone().unwrap_or_default();
    let generation = machine.object.metadata.generation;
    let mut conditions =
        Conditions::from_previous(observed.schema, &before.conditions, generation, now);
    conditions.set(PROVISIONED, &report.provisioned);
    let mut verdicts = vec![&report.provisioned];
    if let Some(bootstrapped) = &report.bootstrapped {
        conditions.set(BOOTSTRAPPED, bootstrapped);
        verdicts.push(bootstrapped);
    } else if let Some(latched) = is_true(&before.conditions, BOOTSTRAPPED).then(Verdict::holds) {
        conditions.set(BOOTSTRAPPED, &latched);
    }
    for (type_, verdict) in informational(observed, machine, report) {
        if let Some(verdict) = verdict {
            conditions.set(type_, &verdict);
        }
    }
    conditions.set_neutral("Paused", false, "NotPaused", "");
    let is_ready = report.is_ready && machine.object.spec.provider_id.is_some();
    // Keep the `Ready` condition in step with `status.ready`.
    let message = "the VM is running but not ready yet";
    let not_ready = Verdict::fails("VMNotReady", Severity::Info, message);
    if !is_ready {
        verdicts.push(&not_ready);
    }
    let all = conditions.finish(&verdicts);
    let had_failed = before.failure_reason.is_some() || before.failure_message.is_some();
    if had_failed && report.failure.is_none() {
        let machine = machine.name().to_owned();
        plan.actions.push(Action::ForgetFailure { machine });
    }
    let was_provisioned = before.initialization.is_some_and(|i| i.provisioned);
    let current =
        addresses(machine).filter(|_| !address::is_only_in_status(observed, machine, now));
    let status = KubevirtMachineStatus {
        ready: is_ready,
        initialization: (observed.schema == Schema::V1Beta2).then_some(Initialization {
            provisioned: was_provisioned || is_ready,
        }),
        addresses: current.unwrap_or(before.addresses),
        conditions: all,
        nodeupdated: report.is_linked || before.nodeupdated,
        failure_reason: report.failure.is_some().then(|| "UpdateError".to_owned()),
        failure_message: report.failure.clone(),
    };
    plan.machines.insert(machine.name().to_owned(), status);
}

/// Conditions that do not affect `Ready` and are present only where they apply.
fn informational(
    observed: &Observed,
    machine: &Machine,
    report: &Report,
) -> [(&'static str, Option<Verdict>); 5] {
    let vmi = machine.vmi.as_ref();
    let running = vmi.filter(|_| report.bootstrapped.is_some());
    let eviction = report.eviction.as_ref().map(EvictionState::verdict);
    let policy = virtual_machine::ignored_policy(machine);
    let user_data = secret::restore_failure(observed, machine);
    [
        (MIGRATABLE, running.map(diagnosis::migratable)),
        (HOST_LEFT, eviction),
        (
            "PriorityAssigned",
            virtual_machine::preemptible(observed, machine),
        ),
        ("ResourcePolicyApplied", policy),
        ("UserDataAvailable", user_data),
    ]
}

/// The addresses of a running machine; `None` while it is off or reports no IP.
fn addresses(machine: &Machine) -> Option<Vec<MachineAddress>> {
    let vmi = machine
        .vmi
        .as_ref()
        .filter(|vmi| is_started(machine, vmi))?;
    let address = |type_: &str, address: &str| MachineAddress {
        type_: type_.to_owned(),
        address: address.to_owned(),
    };
    let mut all = vec![address("Hostname", machine.name())];
    let ips = Some(address::all(vmi)).filter(|ips| !ips.is_empty())?;
    for ip in ips.iter().map(ToString::to_string) {
        all.push(address("InternalIP", &ip));
        all.push(address("ExternalIP", &ip));
    }
    all.push(address("InternalDNS", machine.name()));
    Some(all)
}
