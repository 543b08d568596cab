//! Deletes a guest cluster's objects. Safe to interrupt, and works with an unreachable guest.

pub(crate) mod autoscaler;
pub(crate) mod volumes;

use guestcluster_api::conditions::Reason;
use guestcluster_api::operations::Mode;
use guestcluster_api::spec::DiskPolicy;

use super::{Flow, PlanBuilder, ownership, storage};
use crate::facts::removal::Grounds;
use crate::facts::{Context, mode};
use crate::manifests;
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::Desired;
use crate::model::observed::{Disk, Observed, Vmi};

/// Puts back the volume data that an unfinished restore replaced. Returns whether that is done.
type UndoRestore = fn(&Context<'_>, &mut PlanBuilder) -> bool;

pub(crate) fn step(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    undo_restore: UndoRestore,
) -> Flow {
    if !matches!(
        context.mode(),
        Mode::Protected | Mode::Orphaning | Mode::Deleting
    ) {
        return Flow::Next;
    }
    if !context.desired.identity.finalizer {
        return Flow::Stop;
    }
    if context.desired.protected {
        plan.block_on_user(
            Reason::Protected,
            "Deletion is blocked by spec.deletion.protected: set it to false to proceed",
        );
        return Flow::Next;
    }
    match mode::is_orphaning(context.desired, context.observed) {
        Ok(true) => ownership::release(context, plan),
        Ok(false) => remove(context, plan, undo_restore),
        Err(error) => {
            let message =
                format!("Cannot check whether the deletion uses --cascade=orphan: {error}");
            plan.block(Reason::Pending, message);
            plan.requeue_at(context.in_seconds(5), "owner references");
        }
    }
    Flow::Stop
}

/// Deletes VMs before the objects they use, so that they shut down cleanly.
fn remove(context: &Context<'_>, plan: &mut PlanBuilder, undo_restore: UndoRestore) {
    let observed = context.observed;
    let reason = format!(
        "GuestCluster {} is being deleted",
        context.desired.identity.name
    );
    volumes::delete_controller(context, plan, &reason);
    autoscaler::delete_all(context, plan, &reason);
    if let Some(route) = &observed.route {
        let name = guestcluster_api::names::endpoint_service(&context.desired.identity.name);
        plan.delete(Kind::TlsRoute, &name, &route.meta, &reason);
    }
    // Without its VMs, the guest cannot be asked again.
    if !volumes::ensure_recorded(context, plan) {
        let message = "Recording the reclaim policies of the guest's volumes";
        plan.block(Reason::Pending, message);
        plan.requeue_at(context.in_seconds(2), "reclaim policies");
        return;
    }
    for (name, vm) in &observed.vms {
        plan.destroy(
            context,
            Grounds::Deletion,
            (Kind::VirtualMachine, name, &vm.meta),
            &reason,
        );
    }
    // VMIs are garbage-collected with their VM, except after `--cascade=orphan`.
    let is_orphaned = |(name, _): &(&String, &Vmi)| !observed.vms.contains_key(*name);
    for (name, vmi) in observed.vmis.iter().filter(is_orphaned) {
        plan.delete(Kind::Vmi, name, &vmi.meta, &reason);
    }
    if !observed.vms.is_empty() || !observed.vmis.is_empty() {
        plan.requeue_at(context.in_seconds(10), "VM shutdown");
        return;
    }
    if !undo_restore(context, plan) {
        return;
    }
    // The CA Secret must outlast the volumes, because its age identifies them.
    if !volumes::ensure_deleted(context, plan, &reason) {
        plan.requeue_at(context.in_seconds(10), "volume deletion");
        return;
    }
    remove_rest(context, plan, &reason);
}

/// Deletes what the VMs used, and then removes the finalizer.
fn remove_rest(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) {
    let observed = context.observed;
    let mut remaining = remove_disks(context, plan, reason);
    let policies = observed.migration_policies.iter().flatten();
    let policies = policies.map(|(name, policy)| (Kind::MigrationPolicy, name, &policy.meta));
    let slices = observed.slices.iter();
    let slices = slices.map(|(name, slice)| (Kind::EndpointSlice, name, &slice.meta));
    let services = observed.services.iter();
    let services = services.map(|(name, service)| (Kind::Service, name, &service.meta));
    let secrets = observed.secrets.iter();
    let secrets = secrets.map(|(name, secret)| (Kind::Secret, name, &secret.meta));
    for (kind, name, meta) in slices.chain(services).chain(secrets).chain(policies) {
        plan.delete(kind, name, meta, reason);
        remaining += 1;
    }
    for (name, policy) in &observed.network_policies {
        plan.delete(Kind::NetworkPolicy, name, &policy.meta, reason);
        remaining += 1;
    }
    if remaining == 0 {
        plan.push(Action::RemoveFinalizer);
    } else {
        plan.requeue_at(context.in_seconds(10), "object deletion");
    }
}

/// Deletes or retains the disks. Returns how many still block the deletion.
fn remove_disks(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) -> usize {
    let (desired, observed) = (context.desired, context.observed);
    let golden = manifests::golden_names(desired);
    storage::delete_stale_images(context, plan);
    let retains = desired.disks == DiskPolicy::Retain;
    let mut remaining = 0;
    for (name, disk) in &observed.disks {
        if !is_owned(desired, observed, name) {
            continue;
        }
        remaining += 1;
        if retains && !golden.contains(name) {
            retain(context, plan, name, disk);
        } else {
            plan.destroy(
                context,
                Grounds::Deletion,
                (Kind::DataVolume, name, &disk.meta),
                reason,
            );
        }
    }
    if !retains {
        remaining += observed.claims.len();
    }
    remaining
}

/// A retained disk no longer appears in `Observed`, so it stops blocking the deletion.
fn retain(context: &Context<'_>, plan: &mut PlanBuilder, name: &str, disk: &Disk) {
    let object = VersionedRef::new(Kind::DataVolume, name, &disk.meta);
    let labels = manifests::retained_labels(context.desired, disk.meta.machine.as_deref());
    plan.push(Action::RetainDisk { object, labels });
}

/// Lists the objects that a deletion is waiting for.
pub(crate) fn remaining_objects(desired: &Desired, observed: &Observed) -> Vec<String> {
    let vms = observed
        .vms
        .keys()
        .map(|name| format!("VirtualMachine {name}"));
    let vmis = observed
        .vmis
        .keys()
        .filter(|name| !observed.vms.contains_key(*name))
        .map(|name| format!("VirtualMachineInstance {name}"));
    let disks = observed
        .disks
        .keys()
        .filter(|name| is_owned(desired, observed, name))
        .map(|name| format!("DataVolume {name}"));
    let pvcs = observed
        .claims
        .keys()
        .filter(|name| !observed.disks.contains_key(*name))
        .map(|name| format!("PersistentVolumeClaim {name}"));
    let policies = observed.migration_policies.iter().flatten();
    let policies = policies.map(|(name, _)| format!("MigrationPolicy {name}"));
    vms.chain(vmis)
        .chain(disks)
        .chain(pvcs)
        .chain(volumes::remaining_objects(desired, observed))
        .chain(policies)
        .collect()
}

/// Returns whether a disk is deleted with the cluster. Shared golden images and user PVCs are not.
fn is_owned(desired: &Desired, observed: &Observed, disk: &str) -> bool {
    let is_image = manifests::golden_names(desired).contains(disk);
    let mut images = desired.pools.iter().map(|pool| desired.image_of(pool));
    let is_users = images.any(|image| manifests::local_pvc(desired, image) == Some(disk));
    !is_image || !(observed.image_shared || is_users)
}
