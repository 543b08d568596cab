//! The generations of CAs and keys in use, and what is outdated.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use serde_json::{Value, json};

use super::Context;
use super::machines::MachineView;
use crate::model::action::{Blocker, CaKind};
use crate::model::desired::Desired;
use crate::model::keys::Keys;
use crate::model::observed::Observed;
use crate::model::revision::staged::Staged;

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

pub(crate) fn is_torn(context: &Context<'_>, current: Keys) -> bool {
    of_secrets(context.desired, context.observed).any(|keys| keys != current)
}

pub(crate) fn is_unpublished(context: &Context<'_>, current: Keys) -> bool {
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

/// What is left to do for the keys that a rotation has dropped, or for a first encryption key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retirement<'a> {
    /// This machine may still write with the old ones.
    Rollout(&'a str),
    Rewrite,
    /// etcd's history has the earlier form of each Secret, up to this revision.
    Compact(u64),
    /// So have the free pages of a member, and each snapshot of it.
    Defragment,
    Finish,
}

pub(crate) fn retirement<'c>(context: &'c Context<'_>) -> Option<Retirement<'c>> {
    let (keys, desired, history) = (
        context.keys,
        context.desired,
        &context.observed.etcd_maintenance,
    );
    let is_due = keys.serial > 0
        && keys.other.is_none()
        && context.initialised_guest()?.retired_keys != keys
        && !Staged::Encryption.is_accepted_only(&desired.source.spec);
    if !is_due {
        return None;
    }
    let encrypts = desired.control_plane.encrypts();
    let is_member = |m: &MachineView<'_>| m.role == Role::ControlPlane;
    let lags = |m: &&MachineView<'_>| {
        is_outdated(context, m)
            || (encrypts && is_member(m) && context.matches_template(m) != Some(true))
    };
    if let Some(machine) = context.machines.values().find(lags) {
        return Some(Retirement::Rollout(&machine.name));
    }
    let restore = context.previous.restore.as_ref().map(|own| own.request.id);
    let rewritten = history
        .rewritten
        .filter(|own| (own.keys, own.restore) == (keys, restore));
    let mut members = context.machines.values().filter(|m| is_member(m));
    Some(match rewritten {
        _ if !encrypts => Retirement::Finish,
        None => Retirement::Rewrite,
        Some(own)
            if history
                .compacted
                .is_none_or(|(_, done)| done < own.revision) =>
        {
            Retirement::Compact(own.revision)
        }
        Some(_) if members.any(|m| !history.is_defragmented(&m.name)) => Retirement::Defragment,
        Some(_) => Retirement::Finish,
    })
}
