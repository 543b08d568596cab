//! Deletes the CSI controller and a guest's volumes.
//!
//! A volume or snapshot is deleted only if `Delete` is recorded on it, because the guest may no longer
//! answer by then.

use guestcluster_api::spec::DiskPolicy;
use guestcluster_api::{labels, names};

use crate::facts::Context;
use crate::facts::removal::Grounds;
use crate::lifecycle::PlanBuilder;
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::Desired;
use crate::model::observed::{Meta, Observed};
use crate::model::volumes::{ReclaimPolicy, snapshots};

pub(crate) fn delete_controller(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) {
    let name = names::csi_controller(&context.desired.identity.name);
    for (kind, object) in context.observed.csi.objects.iter().rev() {
        plan.delete(*kind, &name, &object.meta, reason);
    }
}

/// Copies the guest's reclaim policies to its volumes and snapshots. Returns whether all are there.
pub(crate) fn ensure_recorded(context: &Context<'_>, plan: &mut PlanBuilder) -> bool {
    let (desired, observed) = (context.desired, context.observed);
    let (csi, planned) = (&observed.csi, plan.inner.actions.len());
    let Some(policies) = &csi.guest_policies else {
        return true;
    };
    let is_stopping = desired.hibernated || desired.identity.deleting;
    for (kind, name, meta) in volumes(observed) {
        if !has_policy(observed, kind, name)
            || meta.deleting
            || is_left_over(desired, observed, meta)
        {
            continue;
        }
        let recorded = csi.recorded_policies.get(name).copied();
        // A record outlasts its PV, which a user or a restore may remove. A new volume precedes its PV.
        let unclaimed = is_stopping.then_some(ReclaimPolicy::Delete);
        let policy = policies.get(name).copied().or(recorded).or(unclaimed);
        if let Some(policy) = policy.filter(|policy| Some(*policy) != recorded) {
            plan.push(Action::Annotate {
                object: VersionedRef::new(kind, name, meta),
                annotations: [(labels::RECLAIM_POLICY, policy.as_str().to_owned())].into(),
            });
        }
    }
    plan.inner.actions.len() == planned
}

/// Deletes the volumes of a deleted guest. Returns whether they and the controller are gone.
pub(crate) fn ensure_deleted(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) -> bool {
    mark_retained(context, plan);
    for (kind, name, meta) in volumes_to_delete(context.desired, context.observed) {
        // PVCs are garbage-collected with their DataVolume.
        if kind != Kind::Claim {
            plan.destroy(context, Grounds::Deletion, (kind, name, meta), reason);
        }
    }
    remaining_objects(context.desired, context.observed).is_empty()
}

/// Lists the objects that a deletion is waiting for.
pub(crate) fn remaining_objects(desired: &Desired, observed: &Observed) -> Vec<String> {
    let name = names::csi_controller(&desired.identity.name);
    let controller = observed.csi.objects.keys().map(|kind| (*kind, &name));
    let volumes = volumes_to_delete(desired, observed)
        .into_iter()
        .map(|(kind, name, _)| (kind, name));
    controller
        .chain(volumes)
        .map(|(kind, name)| format!("{} {name}", kind.name()))
        .collect()
}

/// Marks the volumes of an earlier guest, and those that a deletion keeps. After a restore of the
/// namespace, their age no longer identifies them.
pub(crate) fn mark_retained(context: &Context<'_>, plan: &mut PlanBuilder) {
    let (desired, observed) = (context.desired, context.observed);
    for (kind, name, meta) in volumes(observed) {
        let can_mark = kind != Kind::Claim && !meta.retained && !meta.deleting;
        let stays = desired.identity.deleting && outlives_guest(desired, observed, kind, name);
        if can_mark && (stays || predates_guest(desired, observed, meta)) {
            plan.push(Action::Annotate {
                object: VersionedRef::new(kind, name, meta),
                annotations: [(labels::RETAINED, "true".to_owned())].into(),
            });
        }
    }
}

/// Volumes carry only the guest's name, and earlier releases retained them without a mark.
fn predates_guest(desired: &Desired, observed: &Observed, volume: &Meta) -> bool {
    // A guest that was taken back is older than its GuestCluster.
    let ca = observed
        .secrets
        .get(&names::secrets::ca(&desired.identity.name));
    let created = ca.and_then(|ca| ca.meta.created);
    volume.created < created.or(desired.identity.created)
}

fn volumes_to_delete<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> Vec<(Kind, &'a String, &'a Meta)> {
    let mut all = volumes(observed);
    all.retain(|(kind, name, meta)| {
        !outlives_guest(desired, observed, *kind, name) && !is_left_over(desired, observed, meta)
    });
    all
}

fn outlives_guest(desired: &Desired, observed: &Observed, kind: Kind, name: &str) -> bool {
    desired.disks == DiskPolicy::Retain
        || (has_policy(observed, kind, name) && !observed.csi.is_reclaimable(name))
}

/// A PVC follows its DataVolume, and a copy belongs to its restore.
fn has_policy(observed: &Observed, kind: Kind, name: &str) -> bool {
    kind != Kind::Claim && !observed.csi.copies.contains_key(name)
}

/// Returns whether a deleted guest has left the volume.
fn is_left_over(desired: &Desired, observed: &Observed, volume: &Meta) -> bool {
    volume.retained || predates_guest(desired, observed, volume)
}

/// While there is a predecessor, all volumes belong to it.
fn volumes(observed: &Observed) -> Vec<(Kind, &String, &Meta)> {
    if observed.predecessor.is_some() {
        return Vec::new();
    }
    let csi = &observed.csi;
    let data_volumes = csi
        .data_volumes
        .iter()
        .chain(&csi.copies)
        .map(|(name, disk)| (Kind::DataVolume, name, &disk.meta));
    // The snapshots of backups outlive the guest.
    let snapshots = snapshots::of_guest(csi);
    let snapshots = snapshots.map(|(name, snapshot)| (Kind::VolumeSnapshot, name, &snapshot.meta));
    let pvcs = csi
        .pvcs
        .iter()
        .filter(|(name, meta)| !meta.ownerless && !csi.data_volumes.contains_key(*name));
    snapshots
        .chain(data_volumes)
        .chain(pvcs.map(|(name, meta)| (Kind::Claim, name, meta)))
        .collect()
}
