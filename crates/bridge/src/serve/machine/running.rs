//! Reconciles a machine with a running VMI: bootstrap check, provider ID and readiness.

use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::observed::{GuestNode, Probe};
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
    (machine, vmi): (&Machine, &VirtualMachineInstance),
    now: Timestamp,
    plan: &mut Plan,
) -> Report {
    let id = capi::provider_id(machine.name());
    let node = observed.node(machine);
    let bootstrapped = bootstrapped(observed, (machine, node), now, plan);
    let is_up = bootstrapped.fault.is_none();
    if is_up && machine.object.spec.provider_id.is_none() {
        let machine = machine.name().to_owned();
        plan.actions.push(Action::SetProviderId {
            machine,
            id: id.clone(),
        });
    }
    let (is_linked, conflict) = link_node(observed, (machine, node), &id, (now, plan));
    let loss = address::plan(observed, machine, now, plan);
    let irreplaceable = loss.as_ref().filter(|loss| !loss.is_replaceable);
    let eviction = match irreplaceable {
        Some(loss) if eviction::needs_eviction(observed, machine) => {
            Some(EvictionState::Blocked(loss.message.clone()))
        }
        _ => eviction::plan(observed, (machine, vmi, node), now, plan),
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
    let is_cordon_known = !is_unreachable || was_ready(machine) || !was_linked(machine);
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
    (machine, node): (&Machine, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Verdict {
    let check = machine
        .object
        .spec
        .virtual_machine_bootstrap_check
        .check_strategy
        .as_deref();
    let before = machine
        .object
        .status
        .as_ref()
        .map(|s| s.conditions.as_slice());
    let was_bootstrapped = is_true(before.unwrap_or_default(), BOOTSTRAPPED);
    // CAPK checks cloud-config only. Talos relies on that: it has no Node until the Machine is ready.
    let content = machine.user_data.as_ref().and_then(|secret| secret.content);
    let is_skipped = check == Some("none") || content.is_some_and(|one| !one.is_cloud_config);
    if was_bootstrapped || node.is_some() || is_skipped {
        return Verdict::holds();
    }
    let reason = match &observed.guest {
        Probe::Known(_) => "its Node has not registered".to_owned(),
        Probe::Unreachable(reason) => format!("the guest API is unreachable: {reason}"),
        Probe::NotAsked => return Verdict::holds(),
    };
    plan.requeue_at(now + NODE_POLL);
    Verdict::fails(
        "BootstrapFailed",
        Severity::Info,
        format!("VM not bootstrapped yet: {reason}"),
    )
}

/// Sets the Node's provider ID. Returns whether it is set, and any permanent conflict.
fn link_node(
    observed: &Observed,
    (machine, node): (&Machine, Option<&GuestNode>),
    id: &str,
    (now, plan): (Timestamp, &mut Plan),
) -> (bool, Option<String>) {
    let is_linked = was_linked(machine);
    let Some(node) = node else {
        if !is_linked && !matches!(observed.guest, Probe::NotAsked) {
            plan.requeue_at(now + NODE_POLL);
        }
        return (is_linked, None);
    };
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
                id: id.to_owned(),
            });
            (false, None)
        }
    }
}

/// Returns whether the stored status records the Node's provider ID as set.
fn was_linked(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| status.nodeupdated)
}
