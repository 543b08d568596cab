//! What is said of a machine.

use guestcluster_foreign::capk::{Initialization, KubevirtMachineStatus, MachineAddress};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use super::action::{Action, Plan};
use super::condition::{Conditions, Severity, Verdict, find, is_true};
use super::eviction::{HOST_LEFT, Leaving};
use super::readiness::is_on;
use super::seen::{Dialect, Machine, Seen};
use super::{address, secret, trouble, virtual_machine};

/// Type of the condition that tells of the virtual machine.
const PROVISIONED: &str = "VMProvisioned";
/// Type of the condition that tells of the end of the first boot.
pub(super) const BOOTSTRAPPED: &str = "BootstrapExecSucceeded";
/// Type of the condition that tells whether a machine can move while it runs.
const MIGRATABLE: &str = "VMLiveMigratable";

/// What is said of a machine.
pub(super) struct Report {
    pub provisioned: Verdict,
    pub bootstrapped: Option<Verdict>,
    pub is_ready: bool,
    pub is_linked: bool,
    /// How far it has left its host, if it is to.
    pub leaving: Option<Leaving>,
    /// Why it is beyond help.
    pub failure: Option<String>,
}

impl Report {
    /// It does not run.
    pub(super) fn off(provisioned: Verdict) -> Self {
        Self {
            provisioned,
            bootstrapped: None,
            is_ready: false,
            is_linked: false,
            leaving: None,
            failure: None,
        }
    }

    /// The same of a machine that is to leave its host.
    pub(super) fn that_leaves(self, leaving: Option<Leaving>) -> Self {
        let failure = match &leaving {
            Some(Leaving::Ends(why)) => Some(why.clone()),
            _ => self.failure,
        };
        Self {
            leaving,
            failure,
            ..self
        }
    }
}

/// Whether a status tells whoever acts on it what the one before did: as ready, provisioned, paused and
/// in need of a person as it was. All else is words about something that goes on, which can wait: a machine that
/// starts passes through a dozen of them, most of which nobody could read.
pub fn is_progress<S: Serialize>(before: Option<&S>, after: &S) -> bool {
    let heard = |status: Option<&S>| {
        // A status that is no JSON could not be written either.
        let status = serde_json::to_value(status).unwrap_or_default();
        let conditions = status["conditions"].as_array();
        let conditions = conditions.map(Vec::as_slice).unwrap_or_default();
        (
            status["ready"] == true,
            status["initialization"]["provisioned"] == true,
            status["failureReason"].is_string(),
            conditions.iter().any(|one| one["severity"] == "Error"),
            ["Ready", "Paused"].map(|type_| is_true(conditions, type_)),
            find(conditions, HOST_LEFT).is_some(),
        )
    };
    heard(before) == heard(Some(after))
}

/// Says it, beside what stays as it was.
pub(super) fn say(
    seen: &Seen,
    machine: &Machine,
    (report, now): (&Report, Timestamp),
    plan: &mut Plan,
) {
    let before = machine.object.status.clone().unwrap_or_default();
    let generation = machine.object.metadata.generation;
    let mut conditions = Conditions::new(seen.dialect, (&before.conditions, generation), now);
    conditions.say(PROVISIONED, &report.provisioned);
    let mut verdicts = vec![&report.provisioned];
    if let Some(bootstrapped) = &report.bootstrapped {
        conditions.say(BOOTSTRAPPED, bootstrapped);
        verdicts.push(bootstrapped);
    } else if let Some(latched) = is_true(&before.conditions, BOOTSTRAPPED).then(Verdict::holds) {
        conditions.say(BOOTSTRAPPED, &latched);
    }
    for (type_, verdict) in informational(seen, machine, report) {
        if let Some(verdict) = verdict {
            conditions.say(type_, &verdict);
        }
    }
    conditions.note("Paused", (false, "NotPaused"), "");
    let is_ready = report.is_ready && machine.object.spec.provider_id.is_some();
    // What is about to come is told when it has come, not as two verdicts.
    let awaited = Verdict::fails(
        "VMNotReady",
        Severity::Info,
        "it runs, and does not serve yet",
    );
    if !is_ready {
        verdicts.push(&awaited);
    }
    let all = conditions.finish(&verdicts);
    let had_failed = before.failure_reason.is_some() || before.failure_message.is_some();
    if had_failed && report.failure.is_none() {
        let machine = machine.name().to_owned();
        plan.actions.push(Action::ForgetFailure { machine });
    }
    let was = before
        .initialization
        .as_ref()
        .is_some_and(|i| i.provisioned);
    let is = addresses(machine).filter(|_| !address::is_told_by_status_alone(seen, machine, now));
    let status = KubevirtMachineStatus {
        ready: is_ready,
        initialization: (seen.dialect == Dialect::V1Beta2).then_some(Initialization {
            provisioned: was || is_ready,
        }),
        addresses: is.unwrap_or(before.addresses),
        conditions: all,
        nodeupdated: report.is_linked || before.nodeupdated,
        failure_reason: report.failure.is_some().then(|| "UpdateError".to_owned()),
        failure_message: report.failure.clone(),
    };
    plan.machines.insert(machine.name().to_owned(), status);
}

/// Conditions that do not affect `Ready` and are present only where they apply.
fn informational(
    seen: &Seen,
    machine: &Machine,
    report: &Report,
) -> [(&'static str, Option<Verdict>); 4] {
    let running = machine
        .instance
        .as_ref()
        .filter(|_| report.bootstrapped.is_some());
    [
        (MIGRATABLE, running.map(trouble::migratable)),
        (HOST_LEFT, report.leaving.as_ref().map(Leaving::verdict)),
        (
            "ResourcePolicyApplied",
            virtual_machine::ignored_policy(machine),
        ),
        ("UserDataAvailable", secret::restore_failure(seen, machine)),
    ]
}

/// The addresses of a running machine; `None` while it is off or reports no IP.
fn addresses(machine: &Machine) -> Option<Vec<MachineAddress>> {
    let instance = machine
        .instance
        .as_ref()
        .filter(|instance| is_on(machine, instance))?;
    let address = |type_: &str, address: &str| MachineAddress {
        type_: type_.to_owned(),
        address: address.to_owned(),
    };
    let mut all = vec![address("Hostname", machine.name())];
    let ips = Some(address::all(instance)).filter(|ips| !ips.is_empty())?;
    for ip in ips.iter().map(ToString::to_string) {
        all.push(address("InternalIP", &ip));
        all.push(address("ExternalIP", &ip));
    }
    all.push(address("InternalDNS", machine.name()));
    Some(all)
}
