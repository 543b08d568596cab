//! Moves the CA and key Secrets from one state to the next. Rollouts do the rest.
//!
//! Invariants:
//! 1. A generation signs only after every control-plane machine trusts it.
//! 2. A generation that has signed is dropped only after every machine was made without it.
//! 3. No machine is created while the Secrets or `cluster-info` disagree.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::RotationStep;
use guestcluster_api::{Reason, names};
use serde_json::{Value, json};

use super::Keys;
use super::action::CredentialsAction;
use crate::action::{Action, Blocker, CaKind};
use crate::context::Context;
use crate::decide::{Flow, PlanBuilder};
use crate::desired::Desired;
use crate::machines::MachineView;
use crate::observed::Observed;

fn of_secrets<'a>(desired: &'a Desired, observed: &'a Observed) -> impl Iterator<Item = Keys> + 'a {
    let secret = |ca: CaKind| observed.secrets.get(&ca.secret(&desired.identity.name));
    CaKind::required(desired)
        .filter_map(secret)
        .map(|secret| secret.keys)
}

/// Returns the state that is furthest ahead. Machines still show it if every Secret was replaced.
pub(crate) fn keys(desired: &Desired, observed: &Observed) -> Keys {
    of_machines(observed)
        .chain(of_secrets(desired, observed))
        .max_by_key(|keys| keys.serial)
        .unwrap_or_default()
}

fn of_machines(observed: &Observed) -> impl Iterator<Item = Keys> {
    let user_data = observed
        .secrets
        .values()
        .filter(|secret| secret.meta.machine.is_some());
    user_data
        .map(|secret| secret.keys)
        .filter(|keys| keys.serial > 0)
}

/// Reports a Secret that lacks keys which are in use, because it was restored from an older backup.
pub(crate) fn outdated_secret(context: &Context<'_>) -> Option<Blocker> {
    let is_used = || of_machines(context.observed).any(|keys| keys == context.keys);
    let is_outdated = |name: &String| {
        context.observed.secrets.get(name).is_some_and(|secret| {
            match context.keys.serial.saturating_sub(secret.keys.serial) {
                0 => false,
                // One step can be repeated, unless it would generate other keys than the machines have.
                1 => secret.keys.other.is_none() && context.keys.other.is_some() && is_used(),
                _ => true,
            }
        })
    };
    let name = CaKind::required(context.desired)
        .map(|ca| ca.secret(&context.desired.identity.name))
        .find(is_outdated)?;
    let message = format!(
        "Secret {name} is from before the guest's keys were rotated: restore it, with its labels, \
         from a newer backup"
    );
    Some(Blocker::for_user(Reason::CertificateDamaged, message))
}

fn is_torn(context: &Context<'_>, current: Keys) -> bool {
    of_secrets(context.desired, context.observed).any(|keys| keys != current)
}

fn is_unpublished(context: &Context<'_>, current: Keys) -> bool {
    current.serial > 0
        && context
            .initialised_guest()
            .is_some_and(|guest| guest.published_keys != current)
}

/// Returns whether the machine has keys of another step.
pub(crate) fn is_outdated(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let own = machine.user_data.map(|secret| secret.keys);
    let own = own.or_else(|| machine.vm.map(|_| Keys::default()));
    own.is_some_and(|own| !context.keys.accepts(own, machine.role))
}

/// Labels a Secret that is issued from the current keys.
pub(crate) fn label(keys: Keys, mut metadata: Value) -> Value {
    if keys != Keys::default() {
        metadata["labels"][labels::KEYS] = json!(keys.to_string());
    }
    metadata
}

/// Returns the keys to record for a new machine. A worker that joins while an old
/// kube-controller-manager may still sign its certificate is outdated from the start.
pub(crate) fn keys_for(context: &Context<'_>, role: Role) -> Keys {
    let control_plane = context.active_machines(names::CONTROL_PLANE_POOL);
    let is_early = role == Role::Worker
        && context.keys.swapped
        && control_plane.iter().any(|m| is_outdated(context, m));
    Keys {
        serial: if is_early { 0 } else { context.keys.serial },
        ..context.keys
    }
}

/// Returns why no machine can be created now.
pub(crate) fn creation_blocker(context: &Context<'_>) -> Option<Blocker> {
    (is_torn(context, context.keys) || is_unpublished(context, context.keys)).then(|| {
        let message =
            "New machines are waiting for the rotation to update the Secrets and cluster-info";
        Blocker::wait(Reason::Rotating, message)
    })
}

/// Returns what the current state is waiting for.
pub(super) fn pending(context: &Context<'_>) -> Option<String> {
    let keys = context.keys;

    if let Some(machine) = context.machines.values().find(|m| is_outdated(context, m)) {
        let is_held = machine.is_unmanaged() || machine.is_held_by_user();
        let hint = if is_held {
            ", which is stopped, paused or unmanaged"
        } else {
            ""
        };
        return Some(format!("the replacement of {}{hint}", machine.name));
    }
    let Some(guest) = context.initialised_guest() else {
        return Some("the guest's API to respond".to_owned());
    };
    if creation_blocker(context).is_some() {
        return Some("the Secrets and cluster-info to be updated".to_owned());
    }
    let joining = context
        .machines
        .values()
        .find(|m| m.role == Role::ControlPlane && !m.is_bootstrapped());
    if let Some(machine) = joining.filter(|_| keys.other.is_some()) {
        return Some(format!("{} to join", machine.name));
    }
    (keys.serial > 0 && keys.other.is_none() && guest.retired_keys != keys)
        .then(|| "the guest's Secrets to be rewritten".to_owned())
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (keys, target) = (context.keys, context.desired.credentials.rotation);
    let next = keys.next(target);
    let mut secrets =
        CaKind::required(context.desired).map(|ca| ca.secret(&context.desired.identity.name));
    if (keys.serial == 0 && next.is_none())
        || !secrets.all(|name| context.observed.secrets.contains_key(&name))
    {
        return Flow::Next;
    }
    let hold = context
        .signals
        .hold(Activity::Rotation)
        .filter(|_| next.is_some());
    let pending = hold
        .map(|cause| format!("its turn, because {cause}"))
        .or_else(|| pending(context));
    let next = next.filter(|(_, must_wait)| hold.is_none() && (!must_wait || pending.is_none()));
    let change = is_torn(context, keys).then_some(keys);
    if let Some(keys) = change
        .or_else(|| first_keys(context))
        .or(next.map(|(keys, _)| keys))
    {
        plan.push(Action::Credentials(CredentialsAction::RotateKeys(keys)));
        plan.block(
            Reason::Rotating,
            "The rotation is waiting for the Secrets to be updated",
        );
        // Whatever else is issued in this plan would get the wrong label.
        return Flow::Stop;
    }
    let is_rolled_out = || !context.machines.values().any(|m| is_outdated(context, m));
    let guest = context.initialised_guest();
    let is_unretired =
        keys.serial > 0 && keys.other.is_none() && guest.is_some_and(|g| g.retired_keys != keys);
    if is_unpublished(context, keys) {
        plan.push(Action::Credentials(CredentialsAction::PublishKeys(keys)));
    } else if is_unretired && is_rolled_out() {
        plan.push(Action::Credentials(CredentialsAction::RetireKeys(keys)));
    }
    // An outage long after a rotation is not part of it.
    let is_over =
        keys.other.is_none() && keys.next(target).is_none() && !is_unretired && is_rolled_out();
    if let Some(cause) = pending.filter(|_| !is_over) {
        plan.block(
            Reason::Rotating,
            format!("The rotation is waiting for {cause}"),
        );
    }
    Flow::Next
}

/// A new guest whose manifest records a past rotation starts with that generation.
fn first_keys(context: &Context<'_>) -> Option<Keys> {
    let target = context.desired.credentials.rotation?;
    let is_unused = context.keys.serial == 0
        && !context.initialised
        && context.desired.restore.is_none()
        && context
            .machines
            .values()
            .all(|m| m.user_data.is_none() && m.vm.is_none());
    let past = target
        .generation
        .saturating_sub(u32::from(target.step != RotationStep::Drop));
    (is_unused && past > 1).then_some(Keys::settled(past, 1))
}
