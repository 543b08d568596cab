//! Reconciles a machine with a running VMI: bootstrap check, provider ID and readiness.

use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::capi;
use crate::serve::action::{Action, Plan};
use crate::serve::address;
use crate::serve::condition::{Severity, Verdict, is_true};
use crate::serve::eviction::{self, EvictionState};
use crate::serve::observed::{Machine, Observed};
use crate::serve::readiness::{fails_only_our_probe, is_ready, was_ready};
use crate::serve::status::{BOOTSTRAPPED, Report};

const NODE_POLL: SignedDuration = SignedDuration::from_secs(2);
const UNREACHABLE_POLL: SignedDuration = SignedDuration::from_secs(10);

pub(super) fn plan(
    observed: &Observed,
    machine: &Machine,
    vmi: &VirtualMachineInstance,
    now: Timestamp,
    plan: &mut Plan,
) -> Report {
    let bootstrapped = bootstrapped(observed, machine, now, plan);
    let is_up = bootstrapped.fault.is_none();
    if is_up && machine.object.spec.provider_id.is_none() {
        plan.actions.push(Action::SetProviderId {
            machine: machine.name().to_owned(),
            id: capi::provider_id(machine.name()),
        });
    }
    let (is_linked, conflict) = link_node(observed, machine, now, plan);
    let loss = address::plan(observed, machine, now, plan);
    let irreplaceable = loss.as_ref().filter(|loss| !loss.is_replaceable);
    let eviction = match irreplaceable {
        Some(loss) if eviction::needs_eviction(observed, machine) => {
            Some(EvictionState::Blocked(loss.message.clone()))
        }
        _ => eviction::plan(observed, machine, vmi, now, plan),
    };
    let failure = match (&loss, &eviction) {
        (Some(loss), _) => loss.is_replaceable.then(|| loss.message.clone()),
        (None, Some(EvictionState::NeedsReplacement(reason))) => Some(reason.clone()),
        _ => None,
    };
    let fault = loss.map(|loss| loss.message).or_else(|| failure.clone());
    let provisioned = fault.or(conflict).map_or(Verdict::holds(), |reason| {
        Verdict::fails("VMNotReady", Severity::Error, reason)
    });
    let is_unreachable = matches!(observed.guest, Probe::Unreachable(_));
    if is_unreachable {
        plan.requeue_at(now + UNREACHABLE_POLL);
    }
    // After a restart, readiness waits until the guest shows whether the Node is still cordoned.
    let is_cordon_known = !is_unreachable || was_ready(machine) || !machine.was_linked();
    let is_vmi_ready = is_ready(vmi) || fails_only_our_probe(machine, vmi);
    Report {
        is_ready: is_up && is_cordon_known && is_vmi_ready && provisioned.fault.is_none(),
        provisioned,
        bootstrapped: Some(bootstrapped),
        is_linked,
        eviction,
        failure,
    }
}

/// A machine is bootstrapped once its Node exists. Without a kubeconfig, or with the check
/// disabled, running is enough.
fn bootstrapped(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Verdict {
    let check = &machine.object.spec.virtual_machine_bootstrap_check;
    let status = machine.object.status.as_ref();
    let was_bootstrapped = status.is_some_and(|s| is_true(&s.conditions, BOOTSTRAPPED));
    // CAPK checks cloud-config only. Talos relies on that: it has no Node until the Machine is ready.
    let content = machine.user_data.as_ref().and_then(|secret| secret.content);
    let is_skipped = check.check_strategy.as_deref() == Some("none")
        || content.is_some_and(|content| !content.is_cloud_config);
    if was_bootstrapped || observed.node(machine).is_some() || is_skipped {
        return Verdict::holds();
    }
    let reason = match &observed.guest {
        Probe::Known(_) => "its Node has not registered".to_owned(),
        Probe::Unreachable(reason) => format!("the guest API is unreachable: {reason}"),
        Probe::NotProbed => return Verdict::holds(),
    };
    plan.requeue_at(now + NODE_POLL);
    let message = format!("VM not bootstrapped yet: {reason}");
    Verdict::fails("BootstrapFailed", Severity::Info, message)
}

/// Sets the Node's provider ID. Returns whether it is set, and any permanent conflict.
fn link_node(
    observed: &Observed,
    machine: &Machine,

    now: Timestamp,
    plan: &mut Plan,
) -> (bool, Option<String>) {
    let is_linked = machine.was_linked();
    let Some(node) = observed.node(machine) else {
        if !is_linked && !matches!(observed.guest, Probe::NotProbed) {
            plan.requeue_at(now + NODE_POLL);
        }
        return (is_linked, None);
    };
    let id = capi::provider_id(machine.name());
    match node.provider_id.as_deref() {
        Some(actual) if actual == id => (true, None),
        Some(actual) => {
            let reason = format!(
                "Node {} has the immutable providerID {actual}, expected {id}: stop other cloud \
                 providers from setting it",
                observed.node_name(machine)
            );
            (false, Some(reason))
        }
        None => {
            plan.actions.push(Action::SetNodeProviderId {
                node: observed.node_name(machine).to_owned(),
                uid: node.uid.clone(),
                id,
            });
            (false, None)
        }
    }
}
