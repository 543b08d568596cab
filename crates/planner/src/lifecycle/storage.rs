//! Imports golden images, and creates the disks of machines.

use std::collections::BTreeSet;

use guestcluster_api::Reason;
use guestcluster_placement::SelectorKey;
use serde_json::json;

use super::{Flow, PlanBuilder};
use crate::facts::blockers::{clone_source, unverifying_cdi};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::removal::Grounds;
use crate::facts::{Context, baking};
use crate::manifests;
use crate::model::action::{Action, Kind, Object};
use crate::model::desired::Pool;
use crate::model::observed::Disk;

pub(crate) fn import_images(context: &Context<'_>, plan: &mut PlanBuilder) {
    let (desired, observed) = (context.desired, context.observed);
    let is_imported = |pool: &&Pool| {
        manifests::has_golden(desired, pool)
            && baking::blocker(context, pool).is_none()
            && unverifying_cdi(context, pool).is_none()
    };
    let mut created = BTreeSet::new();
    for pool in desired.pools.iter().filter(is_imported) {
        let name = clone_source(context, pool);
        if !observed.disks.contains_key(&name) && created.insert(name) {
            create(context, plan, manifests::golden_for(desired, pool));
        }
    }
}

/// Imports the missing golden images and deletes the unused ones.
pub(crate) fn images(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    import_images(context, plan);
    let observed = context.observed;
    // A clone in progress needs its source, whatever the spec says by now.
    // A running guest also keeps its old image until the new one is imported.
    let is_pending =
        |disk: &Disk| !disk.is_populated() && (disk.meta.machine.is_some() || context.initialised);
    let mut blockers = context.creation_blockers.values();
    let is_baking = context.desired.image.is_baked()
        && blockers.any(|blocker| blocker.reason == Reason::ImagePending);
    if !is_baking && !observed.disks.values().any(is_pending) {
        delete_stale_images(context, plan);
    }
    Flow::Next
}

pub(super) fn delete_stale_images(context: &Context<'_>, plan: &mut PlanBuilder) {
    for (name, meta) in &context.observed.stale_images {
        let reason = "no cluster in the namespace uses this image";
        plan.destroy(
            context,
            Grounds::Unused,
            (Kind::DataVolume, name, meta),
            reason,
        );
    }
}

/// Creates the disks that a machine lacks.
pub(super) fn create_disks(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    machine: &str,
) {
    for mut disk in manifests::machine_disks(context.desired, pool, machine) {
        if context.observed.disks.contains_key(&disk.name) {
            continue;
        }
        if let Some(source) = disk.body.pointer_mut("/spec/source/pvc/name") {
            let name = clone_source(context, pool);
            *source = json!(name);
            if may_be_host_local(context, pool, &name) {
                disk.body["metadata"]["annotations"]["cdi.kubevirt.io/cloneType"] = json!("copy");
            }
        }
        create(context, plan, disk);
    }
}

/// A driver of host-local volumes may put a snapshot's clone on the source's host, wherever its VM is
/// scheduled. CDI's own copy follows the VM.
fn may_be_host_local(context: &Context<'_>, pool: &Pool, source: &str) -> bool {
    let (desired, hosts) = (context.desired, &context.observed.infra.hosts);
    let Some(volumes) = context
        .observed
        .volumes
        .as_ref()
        .filter(|_| hosts.len() > 1)
    else {
        return false;
    };
    let Some(volume) = volumes.get(source) else {
        // Nothing waits for a user's PVC to be bound.
        return manifests::local_pvc(desired, desired.image_of(pool)).is_some();
    };
    // A zone may have only one host.
    let is_zonal = |key: &SelectorKey| matches!(key, SelectorKey::Label(label) if label.ends_with("zone") || label.ends_with("region"));
    volume.reach.as_ref().is_some_and(|reach| {
        hosts.iter().filter(|host| reach.matches(host)).count() == 1
            && !reach.terms.iter().flatten().all(|term| is_zonal(&term.of))
    })
}

fn create(context: &Context<'_>, plan: &mut PlanBuilder, disk: Object) {
    plan.push(Action::Create(manifests::with_access_mode(
        &context.observed.infra,
        disk,
    )));
}

/// Deletes the disks of a machine that has not booted yet, if they are from an earlier spec.
/// Returns whether there are any.
pub(super) fn delete_outdated_disks(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    machine: &MachineView<'_>,
) -> bool {
    // A name that status still lists as reserved would be reused.
    let is_recorded = machine
        .previous
        .is_some_and(|p| p.phase != Phase::Wanted.as_str());
    if machine.user_data.is_some() || machine.joined_before() || !is_recorded {
        return false;
    }
    let current = manifests::template_hashes(context.desired, pool);
    let mut found = false;
    for (name, disk) in &machine.disks {
        if matches!(&disk.template_hash, Some(hash) if !current.contains(hash)) {
            plan.destroy(
                context,
                Grounds::Unused,
                (Kind::DataVolume, name, &disk.meta),
                "spec changed",
            );
            found = true;
        }
    }
    found
}
