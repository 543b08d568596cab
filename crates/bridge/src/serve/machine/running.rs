//! A machine whose instance runs: it boots, joins, and serves.

use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::observed::{GuestNode, Probe};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::capi;
use crate::serve::action::{Action, Plan};
use crate::serve::address;
use crate::serve::condition::{Severity, Verdict, is_true};
use crate::serve::eviction::{self, Leaving};
use crate::serve::readiness::{fails_only_our_probe, is_ready, was_ready};
use crate::serve::report::{BOOTSTRAPPED, Report};
use crate::serve::seen::{Machine, Seen};

/// How soon a guest is looked at again that does not show a Node yet.
const LOOK: SignedDuration = SignedDuration::from_secs(2);
/// How soon one is asked again that does not answer, for machines that it knows.
const SILENCE: SignedDuration = SignedDuration::from_secs(10);

/// Plans for it.
pub(super) fn plan(
    seen: &Seen,
    (machine, instance): (&Machine, &VirtualMachineInstance),
    now: Timestamp,
    plan: &mut Plan,
) -> Report {
    let id = capi::provider_id(machine.name());
    let node = seen.node(machine);
    let bootstrapped = bootstrapped(seen, (machine, node), now, plan);
    let is_up = bootstrapped.fault.is_none();
    if is_up && machine.object.spec.provider_id.is_none() {
        let machine = machine.name().to_owned();
        plan.actions.push(Action::SetProviderId {
            machine,
            id: id.clone(),
        });
    }
    let (is_linked, conflict) = link(seen, (machine, node), &id, (now, plan));
    let loss = address::plan(seen, machine, now, plan);
    let stays = loss.as_ref().filter(|loss| !loss.is_replaceable);
    let leaving = match stays {
        Some(loss) if eviction::must_leave(seen, machine) => Some(Leaving::Stays(loss.why.clone())),
        _ => eviction::plan(seen, (machine, instance, node), now, plan),
    };
    let failure = match (&loss, &leaving) {
        (Some(loss), _) => loss.is_replaceable.then(|| loss.why.clone()),
        (None, Some(Leaving::Ends(why))) => Some(why.clone()),
        _ => None,
    };
    let fault = loss.map(|loss| loss.why).or_else(|| failure.clone());
    let provisioned = fault.or(conflict).map_or(Verdict::holds(), |why| {
        Verdict::fails("VMNotReady", Severity::Error, why)
    });
    let is_silent = matches!(seen.guest, Probe::Unreachable(_));
    if is_silent {
        plan.look_again_at(now + SILENCE);
    }
    // After each start but the first the guest is asked whether we keep Pods off its Node still.
    let is_heard = !is_silent || was_ready(machine) || !was_linked(machine);
    let runs = is_ready(instance) || fails_only_our_probe(machine, instance);
    Report {
        is_ready: is_up && is_heard && runs && provisioned.fault.is_none(),
        provisioned,
        bootstrapped: Some(bootstrapped),
        is_linked,
        leaving,
        failure,
    }
}

/// A machine has booted when its guest shows its Node. Where there is no kubeconfig to ask with, or the
/// user wants no check, running is all that can be told.
fn bootstrapped(
    seen: &Seen,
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
    let was = is_true(before.unwrap_or_default(), BOOTSTRAPPED);
    // CAPK checks cloud-config only. Talos relies on that: it has no Node until the Machine is ready.
    let content = machine.user_data.as_ref().and_then(|secret| secret.content);
    let is_skipped = check == Some("none") || content.is_some_and(|one| !one.is_cloud_config);
    if was || node.is_some() || is_skipped {
        return Verdict::holds();
    }
    let why = match &seen.guest {
        Probe::Known(_) => "the guest shows no Node of that name yet".to_owned(),
        Probe::Unreachable(why) => format!("the guest does not answer yet: {why}"),
        Probe::NotAsked => return Verdict::holds(),
    };
    plan.look_again_at(now + LOOK);
    Verdict::fails(
        "BootstrapFailed",
        Severity::Info,
        format!("VM not bootstrapped yet: {why}"),
    )
}

/// Whether the Node carries the machine's id; and why it never will.
fn link(
    seen: &Seen,
    (machine, node): (&Machine, Option<&GuestNode>),
    id: &str,
    (now, plan): (Timestamp, &mut Plan),
) -> (bool, Option<String>) {
    let was = was_linked(machine);
    let Some(node) = node else {
        if !was && !matches!(seen.guest, Probe::NotAsked) {
            plan.look_again_at(now + LOOK);
        }
        return (was, None);
    };
    match node.provider_id.as_deref() {
        Some(carried) if carried == id => (true, None),
        Some(carried) => {
            let why = format!(
                "the Node {} carries the provider id {carried} instead of {id}, which cannot be changed: \
                 keep other cloud providers from setting it",
                seen.node_name(machine)
            );
            (false, Some(why))
        }
        None => {
            plan.actions.push(Action::SetNodeProviderId {
                node: seen.node_name(machine).to_owned(),
                uid: node.uid.clone(),
                id: id.to_owned(),
            });
            (false, None)
        }
    }
}

/// Whether its Node was seen to carry its id.
fn was_linked(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| status.nodeupdated)
}
