//! Moves the CA and key Secrets from one state to the next. Rollouts do the rest.
//!
//! Invariants:
//! 1. A generation signs only after every control-plane machine trusts it.
//! 2. A generation that has signed is dropped only after every machine was made without it.
//! 3. No machine is created while the Secrets or `cluster-info` disagree.
//! 4. A generation signs only after the guest's issuer has published it.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::RotationStep;

use crate::facts::Context;
use crate::facts::rotation::{
    Retirement, creation_blocker, is_outdated, is_torn, is_unpublished, retirement,
};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests::security::issuer;
use crate::model::action::{Action, CaKind, CredentialsAction};
use crate::model::keys::Keys;

/// Seconds for a changed ConfigMap to reach the Pods that mount it.
const PROPAGATION: i64 = 120;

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
    if context.initialised_guest().is_none() {
        return Some("the guest's API to respond".to_owned());
    }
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
    let published = || issuer::current_since(context.desired, context.observed);
    if keys.other.is_some()
        && !keys.swapped
        && context.desired.issuer().is_some()
        && published().is_none_or(|since| since > context.in_seconds(-PROPAGATION))
    {
        let name = guestcluster_api::names::issuer(&context.desired.identity.name);
        return Some(format!(
            "the new key to have been in ConfigMap {name} for two minutes"
        ));
    }
    Some(match retirement(context)? {
        Retirement::Rollout(machine) => format!("the replacement of {machine}"),
        Retirement::Rewrite | Retirement::Finish => {
            "the guest's Secrets to be rewritten".to_owned()
        }
        Retirement::Compact(_) | Retirement::Defragment => {
            "etcd to discard the earlier form of each Secret, which needs every member to be ready"
                .to_owned()
        }
    })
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
    let retirement = retirement(context);
    let action = match retirement {
        _ if is_unpublished(context, keys) => Some(CredentialsAction::PublishKeys(keys)),
        Some(Retirement::Rewrite) => Some(CredentialsAction::RewriteSecrets(keys)),
        Some(Retirement::Finish) => Some(CredentialsAction::RetireKeys(keys)),
        _ => None,
    };
    plan.inner.actions.extend(action.map(Action::Credentials));
    // An outage long after a rotation is not part of it.
    let is_over = keys.other.is_none()
        && keys.next(target).is_none()
        && retirement.is_none()
        && is_rolled_out();
    if let Some(cause) = pending.filter(|_| !is_over) {
        // A first encryption key comes without a rotation.
        let subject = if target.is_some() {
            "The rotation"
        } else {
            "The change of keys"
        };
        plan.block(
            Reason::Rotating,
            format!("{subject} is waiting for {cause}"),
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
