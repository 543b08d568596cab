//! Maintains the CSI controller and its attachments, and deletes a guest's volumes with it.

use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_api::names;
use guestcluster_api::spec::DiskPolicy;

use crate::action::{Action, Kind, NodeAnnotation};
use crate::context::Context;
use crate::context::removal::Grounds;
use crate::decide::{Flow, PlanBuilder};
use crate::desired::Desired;
use crate::observed::{Meta, Observed};
use crate::volumes::{controller, needs_driver, snapshots};

/// Never blocks the plan: problems appear only in the VolumesReady condition.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.unfiltered);
    let name = names::csi_controller(&desired.identity.name);
    let secret = observed.secrets.get(&name);
    if !needs_driver(desired, observed) {
        let reason = "spec.volumes is disabled";
        delete_controller(context, plan, reason);
        if let Some(secret) = secret {
            plan.delete(Kind::Secret, &name, &secret.meta, reason);
        }
        return Flow::Next;
    }
    if !context.initialised || observed.taken.contains_key(&name) {
        return Flow::Next;
    }
    if let Some((metadata, previous)) =
        crate::sidecar::due_kubeconfig(context, &name, secret_purpose::CSI)
    {
        plan.push(Action::IssueCsiKubeconfig(metadata, previous));
    }
    for kind in controller::KINDS {
        if let Some(object) = controller::object(desired, observed, kind)
            && !controller::is_applied(observed, &object)
        {
            plan.push(Action::Apply(object));
        }
    }
    for mismatch in &observed.csi.mismatches {
        plan.push(Action::RepairAttachment(mismatch.clone()));
    }
    let namespace = &desired.identity.namespace;
    for machine in context
        .machines
        .values()
        .filter(|m| !m.is_unmanaged() && !m.is_leaving())
    {
        if machine
            .node
            .is_some_and(|node| node.vm_namespace.as_ref() != Some(namespace))
        {
            plan.push(Action::AnnotateNode(NodeAnnotation {
                node: machine.name.clone(),
                key: labels::NODE_VM_NAMESPACE,
                value: namespace.clone(),
            }));
        }
    }
    Flow::Next
}

pub(crate) fn delete_controller(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) {
    let name = names::csi_controller(&context.desired.identity.name);
    for (kind, object) in context.observed.csi.objects.iter().rev() {
        plan.delete(*kind, &name, &object.meta, reason);
    }
}

/// Deletes the volumes of a deleted guest. Returns whether they and the controller are gone.
pub(crate) fn ensure_deleted(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) -> bool {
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

/// Volumes carry only the guest's name. Those older than the guest were retained by an earlier one,
/// and while there is a predecessor they all belong to it.
fn volumes_to_delete<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> Vec<(Kind, &'a String, &'a Meta)> {
    if desired.disks == DiskPolicy::Retain || observed.predecessor.is_some() {
        return Vec::new();
    }
    // A guest that was taken back is older than its GuestCluster.
    let ca = observed
        .secrets
        .get(&names::secrets::ca(&desired.identity.name));
    let created = ca
        .and_then(|ca| ca.meta.created)
        .or(desired.identity.created);
    let csi = &observed.csi;
    let data_volumes = csi
        .data_volumes
        .iter()
        .chain(&csi.copies)
        .map(|(name, disk)| (Kind::DataVolume, name, &disk.meta));
    // Those of backups outlive the guest.
    let snapshots = snapshots::of_guest(csi);
    let snapshots = snapshots.map(|(name, snapshot)| (Kind::VolumeSnapshot, name, &snapshot.meta));
    let pvcs = csi
        .pvcs
        .iter()
        .filter(|(name, meta)| !meta.ownerless && !csi.data_volumes.contains_key(*name));
    snapshots
        .chain(data_volumes)
        .chain(pvcs.map(|(name, meta)| (Kind::Claim, name, meta)))
        .filter(|(_, _, meta)| meta.created >= created)
        .collect()
}
