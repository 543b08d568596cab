//! Reports a VM that KubeVirt has paused, and keeps MachineHealthChecks from replacing it with its disks.

use guestcluster_planner::model::observed::Pause;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::action::{Action, Plan};
use super::condition::{Severity, Verdict};
use super::observed::{Machine, Observed};
use crate::capi::SKIP_REMEDIATION;

/// Values of the annotation. Any other value is the user's.
const PAUSED: &str = "guestcluster.dev: the VM is paused";
const RESUMED_AT: &str = "guestcluster.dev: the VM resumed at ";
/// A MachineHealthCheck counts the pause as unhealthy time, so the Node needs time to recover.
const RECOVERY_TIME: SignedDuration = SignedDuration::from_mins(5);
const NODE_POLL: SignedDuration = SignedDuration::from_secs(10);

fn pause(machine: &Machine) -> Option<Pause> {
    let conditions = &machine.vmi_status()?.conditions;
    let paused = conditions
        .iter()
        .find(|c| c.type_ == "Paused" && c.status == "True");
    Pause::from_reason(paused?.reason.as_deref()?)
}

/// Returns why the VM is paused.
pub(super) fn verdict(machine: &Machine) -> Option<Verdict> {
    let (name, namespace) = (machine.name(), machine.vmi.as_ref()?.namespace()?);
    Some(match pause(machine)? {
        Pause::User => Verdict::fails(
            "VMPaused",
            Severity::Warning,
            format!(
                "a user paused the VM: resume it with `virtctl unpause vm {name} -n {namespace}`"
            ),
        ),
        Pause::StorageError => Verdict::fails(
            "StorageError",
            Severity::Error,
            format!(
                "KubeVirt paused the VM after an I/O error, and resumes it once the storage works: \
                 `kubectl -n {namespace} events --for vmi/{name}` names the volume"
            ),
        ),
    })
}

fn annotation(machine: &Machine) -> Option<&String> {
    machine.owner.as_ref()?.annotations().get(SKIP_REMEDIATION)
}

/// Returns when the VM resumed, for as long as its Node may recover.
pub(super) fn resumed_at(machine: &Machine) -> Option<Timestamp> {
    annotation(machine)?.strip_prefix(RESUMED_AT)?.parse().ok()
}

/// Sets or removes `skip-remediation` on the Machine.
pub(super) fn plan(observed: &Observed, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    let (current, resumed) = (annotation(machine), resumed_at(machine));
    let is_ours = resumed.is_some() || current.is_none_or(|value| value == PAUSED);
    let desired = match resumed {
        _ if !is_ours => return,
        _ if pause(machine).is_some() => Some(PAUSED.to_owned()),
        None => current.map(|_| format!("{RESUMED_AT}{now:.0}")),
        Some(at) => {
            let is_ready = observed.node(machine).is_some_and(|node| node.ready);
            plan.requeue_at(now + NODE_POLL);
            current
                .filter(|_| !is_ready && now.duration_since(at) < RECOVERY_TIME)
                .cloned()
        }
    };
    if desired.as_ref() != current {
        plan.actions.push(Action::SkipRemediation {
            machine: machine.name().to_owned(),
            reason: desired,
        });
    }
}
