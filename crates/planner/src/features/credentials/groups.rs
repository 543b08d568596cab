//! Tracks the groups and the identity provider that a guest may still accept.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::names;
use guestcluster_api::status::{AccessStatus, GuestClusterStatus};

use crate::manifests::{self, security};
use crate::model::access::{Grants, has_provider};
use crate::model::desired::Desired;
use crate::model::observed::Observed;
use crate::model::security::GROUP_BINDINGS;

/// Limits the withdrawn bindings in status, because a guest's administrator can add any number.
const MAX_WITHDRAWN: usize = 64;

/// Returns whether the guest, or a backup of it, may have group bindings.
pub(super) fn is_in_use(desired: &Desired, status: &GuestClusterStatus) -> bool {
    status.access.is_some()
        || has_provider(&desired.control_plane)
        || !desired.source.spec.security.group_bindings.is_empty()
        || status.addons.iter().any(|own| own.name == GROUP_BINDINGS)
}

/// Returns `status.access`. `observed` must include the machines that a restore hides.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<AccessStatus> {
    let bound = bound(observed, previous);
    if !is_in_use(desired, previous) && bound.iter().flatten().next().is_none() {
        return None;
    }
    let mut status = previous.access.clone().unwrap_or_default();
    status.provider = has_provider(&desired.control_plane)
        || (status.provider && has_outdated_api_server(desired, observed));
    if let Some(bound) = bound {
        // Add-on sync may bind these before the next probe.
        let allowed = security::grants(desired);
        let withdrawn = bound.difference(&allowed).take(MAX_WITHDRAWN);
        let withdrawn = withdrawn.map(|grant| format!("{grant:.800}"));
        status.bindings = Some(allowed.iter().cloned().chain(withdrawn).collect());
    }
    Some(status)
}

/// Returns what the guest may bind. Add-on sync may have bound a group after the probe, so only one
/// from after the withdrawal was reported shows that it is gone.
fn bound(observed: &Observed, status: &GuestClusterStatus) -> Option<Grants> {
    let mut bound = observed.guest.known()?.group_bindings.clone();
    let is_reported = status.conditions.iter().any(|own| {
        own.type_ == ConditionType::CredentialsUpToDate.as_str()
            && own.reason == Reason::Revoking.as_str()
    });
    if !is_reported || observed.is_guest_unconfirmed {
        let last = status.access.iter().flat_map(|own| &own.bindings);
        bound.extend(last.flatten().cloned());
    }
    Some(bound)
}

fn has_outdated_api_server(desired: &Desired, observed: &Observed) -> bool {
    let pool = desired.pool(names::CONTROL_PLANE_POOL);
    let current = pool.map(|pool| manifests::template_hashes(desired, pool));
    let current = current.unwrap_or_default();
    observed.vms.values().any(|vm| {
        vm.meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL)
            && !vm.template_hash.iter().any(|hash| current.contains(hash))
    })
}

/// Returns whether the guest binds a withdrawn group, as of its last response. That is unknown if it
/// has not responded since a take-back or an upgrade of the operator.
pub(super) fn has_withdrawn(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<bool> {
    let allowed = security::grants(desired);
    if let Some(bound) = bound(observed, status) {
        return Some(!bound.is_subset(&allowed));
    }
    let last = status.access.as_ref()?.bindings.as_ref()?;
    Some(last.iter().any(|grant| !allowed.contains(grant)))
}
