//! Hides the machines that a restore replaces, so that the usual steps build a new control plane.

pub(crate) mod condition;
pub(crate) mod decide;
mod quota;
pub mod server;

use std::borrow::Cow;

use guestcluster_api::names;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::status::GuestClusterStatus;

use crate::model::action::{Action, Plan, RestoreAction};
use crate::model::desired::Desired;
use crate::model::observed::{Meta, Observed, Probe};
use crate::model::restore::is_switching;

/// Returns the machines that were booted early, and are no part of the guest.
fn early_machines(restore: &RestoreStatus) -> impl Iterator<Item = &String> {
    let first = restore.first_machine.iter();
    let first = first.filter(|_| restore.phase == RestorePhase::Verifying);
    first.chain(&restore.discarded_machines)
}

/// Returns the state that plans and status are based on. A deletion sees everything.
pub(crate) fn visible<'a>(
    desired: &Desired,
    observed: &'a Observed,
    status: &GuestClusterStatus,
) -> Cow<'a, Observed> {
    let hides = |restore: &&RestoreStatus| {
        let has_others = !restore.phase.is_finished() || !restore.discarded_machines.is_empty();
        has_others && !desired.identity.deleting
    };
    let Some(restore) = status.restore.as_ref().filter(hides) else {
        return Cow::Borrowed(observed);
    };
    let hidden = early_machines(restore).chain(&restore.replaced_machines);
    let mut visible = without(observed, &hidden.cloned().collect::<Vec<_>>());
    if is_switching(status) {
        forget_probes(&mut visible);
    }
    if restore.phase == RestorePhase::Restoring {
        // The snapshot is a complete cluster, with or without kube-proxy. It counts as soon as the
        // first machine joins, unless that machine has been given up.
        let mut vms = visible.vms.iter();
        visible.init_unfinished = !vms.any(|(name, vm)| {
            vm.meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL)
                && !vm.meta.deleting
                && !observed.is_waiting(name)
        });
    }
    Cow::Owned(visible)
}

pub(crate) fn without(observed: &Observed, machines: &[String]) -> Observed {
    let keeps = |meta: &Meta| {
        meta.machine
            .as_ref()
            .is_none_or(|name| !machines.contains(name))
    };
    let mut rest = observed.clone();
    rest.secrets.retain(|_, secret| keeps(&secret.meta));
    rest.services.retain(|_, service| keeps(&service.meta));
    rest.slices.retain(|_, slice| keeps(&slice.meta));
    rest.disks.retain(|_, disk| keeps(&disk.meta));
    rest.claims.retain(|_, meta| keeps(meta));
    rest.vms.retain(|_, vm| keeps(&vm.meta));
    rest.vmis.retain(|_, vmi| keeps(&vmi.meta));
    rest.certificates.retain(|name, _| !machines.contains(name));
    rest
}

pub(crate) fn forget_probes(observed: &mut Observed) {
    observed.guest = Probe::NotProbed;
    observed.etcd = Probe::NotProbed;
    observed.guest_services = Probe::NotProbed;
    observed.endpoint = Probe::NotProbed;
    observed.quorum_lost = false;
}

/// Adds the phase change of a plan to the new status.
pub(crate) fn update_status(status: &mut GuestClusterStatus, desired: &Desired, plan: &Plan) {
    let was_switching = is_switching(status);
    for action in &plan.actions {
        if let Action::Restore(RestoreAction::Record(restore)) = action {
            status.restore = Some((**restore).clone());
            let ordinal = restore.first_machine.as_ref().and_then(|name| {
                names::ordinal(&desired.identity.name, names::CONTROL_PLANE_POOL, name)
            });
            let last = &mut status.control_plane.last_ordinal;
            *last = ordinal.unwrap_or_default().max(*last);
        }
    }
    if was_switching || is_switching(status) {
        status.initialised = false;
        status.control_plane.repairs = 0;
        status.control_plane.last_repair = None;
    }
}
