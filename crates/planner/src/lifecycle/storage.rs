//! Imports golden images, and creates the disks of machines.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_placement::SelectorKey;
use serde_json::json;

use super::{Flow, PlanBuilder};
use crate::facts::images::Images;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::preflight::candidate_error;
use crate::facts::removal::Grounds;
use crate::facts::{Context, baking};
use crate::manifests;
use crate::model::action::{Action, Kind, Object};
use crate::model::desired::Pool;
use crate::model::observed::Disk;
use crate::model::site::storage::needs_copies;
use crate::model::volumes::{CLONE_TYPE, FULL_COPY};

/// Imports the golden images of the spec, and those that are to follow them.
pub(crate) fn import_images(context: &Context<'_>, plan: &mut PlanBuilder) {
    let (observed, next) = (context.observed, context.desired.with_next_image());
    let mut seen = BTreeSet::new();
    let error = candidate_error(context.desired, observed, context.previous);
    let candidate = context.desired.candidate().filter(|_| error.is_none());
    for desired in [context.desired]
        .into_iter()
        .chain(next.as_deref())
        .chain(candidate)
    {
        let images = Images {
            desired,
            ..context.images()
        };
        let is_imported = |pool: &&Pool| {
            manifests::has_golden(desired, pool)
                && baking::blocker(desired, observed, pool).is_none()
                && images.unverifying_cdi(pool).is_none()
        };
        for pool in desired.pools.iter().filter(is_imported) {
            let name = images.source(pool);
            match observed.disks.get(&name) {
                _ if !seen.insert(name.clone()) => {}
                None => create(context, plan, manifests::golden_for(desired, pool)),
                // Only the source of a baked image is known to exist still.
                Some(disk)
                    if disk.is_populated()
                        && desired.image_of(pool).is_baked()
                        && images.is_stranded(&name, |host| host.ready) =>
                {
                    let object = (Kind::DataVolume, &*name, &disk.meta);
                    plan.destroy(context, Grounds::Unused, object, "its host is down");
                }
                Some(_) => {}
            }
        }
    }
}

/// Returns whether an image that no spec names must stay for this disk.
fn needs_old_images(context: &Context<'_>, disk: &Disk) -> bool {
    let Some(pool) = &disk.meta.pool else {
        // A running guest keeps its old image until the new one is imported. One that moves to
        // another baked image names both.
        return context.initialised && !context.desired.image.is_baked();
    };
    // A clone in progress needs its source, whatever the spec says by now. A refused clone of the
    // current image may need the old ones' quota instead.
    let image = context.desired.source.node_image.as_ref();
    let is_current = image
        .is_some_and(|image| disk.node_image.iter().all(|name| *name == image.name))
        && (disk.template_hash.iter()).any(|hash| context.is_current_hash(pool, hash));
    !(disk.is_failing && is_current)
}

/// Imports the missing golden images and deletes the unused ones.
pub(crate) fn images(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    import_images(context, plan);
    let observed = context.observed;
    let is_pending = |disk: &Disk| !disk.is_populated() && needs_old_images(context, disk);
    let mut blockers = context.creation_blockers.values();
    let is_baking = context.desired.image.is_baked()
        && blockers.any(|blocker| blocker.reason == Reason::ImagePending);
    // This plan may only just create the new image, and a user's PVC may be missing.
    let lacks_source = || {
        let mut pools = context.desired.pools.iter();
        context.initialised
            && !context.desired.image.is_baked()
            && pools.any(|pool| context.images().obstacle(pool).is_some())
    };
    if !observed.stale_images.is_empty()
        && !is_baking
        && !lacks_source()
        && !observed.disks.values().any(is_pending)
    {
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
            let name = context.images().source(pool);
            *source = json!(name);
            if may_be_host_local(context, pool, &name) {
                disk.body["metadata"]["annotations"][CLONE_TYPE] = json!(FULL_COPY);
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
    volume.affinity.as_ref().is_some_and(|reach| {
        hosts.iter().filter(|host| reach.matches(host)).count() == 1
            && !reach.terms.iter().flatten().all(|term| is_zonal(&term.of))
    })
}

/// No API says what a topology key means, and vSphere's are named by users. So this goes by the last
/// word, as in `topology.gke.io/zone` and `topology.csi.vmware.com/k8s-region`. An unknown key only
/// costs a slower copy.
fn is_zonal(key: &SelectorKey) -> bool {
    let SelectorKey::Label(label) = key else {
        return false;
    };
    matches!(
        label.rsplit(['/', '-', '_', '.']).next(),
        Some("zone" | "region" | "availabilityzone" | "subregion")
    )
}

fn is_unsafe_clone(context: &Context<'_>, disk: &Object) -> bool {
    let (infra, spec) = (&context.observed.infra, &disk.body["spec"]);
    let class = spec["storage"]["storageClassName"].as_str();
    let class = class.or(infra.default_storage_class.as_deref());
    let provisioner = class.and_then(|class| infra.provisioners.get(class));
    (spec["source"]["pvc"].is_object() || spec["sourceRef"].is_object())
        && provisioner.is_some_and(|name| needs_copies(name))
}

fn create(context: &Context<'_>, plan: &mut PlanBuilder, mut disk: Object) {
    if is_unsafe_clone(context, &disk) {
        disk.body["metadata"]["annotations"][CLONE_TYPE] = json!(FULL_COPY);
    }
    plan.push(Action::Create(manifests::with_access_mode(
        &context.observed.infra,
        disk,
    )));
}

/// Returns the disks of a machine that has not booted yet, if they are from an earlier spec.
pub(super) fn outdated_disks<'m>(
    context: &Context<'_>,
    machine: &'m MachineView<'_>,
) -> Vec<(&'m str, &'m Disk)> {
    let is_new = machine.user_data.is_none() && !machine.joined_before();
    let Some(pool) = context.desired.pool(&machine.pool).filter(|_| is_new) else {
        return Vec::new();
    };
    let current = manifests::template_hashes(context.desired, pool);
    let disks = machine.disks.iter().filter(|(_, disk)| {
        matches!(&disk.template_hash, Some(hash) if !current.contains(hash))
            || baking::has_lost_source(context.desired, context.observed, disk)
    });
    disks.copied().collect()
}

/// Deletes a machine's [`outdated_disks`]. Returns whether there are any.
pub(super) fn delete_outdated_disks(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    // A name that status still lists as reserved would be reused.
    let is_recorded = machine
        .previous
        .is_some_and(|p| p.phase != Phase::Wanted.as_str());
    let disks = outdated_disks(context, machine);
    for &(name, disk) in &disks {
        if is_recorded {
            let object = (Kind::DataVolume, name, &disk.meta);
            plan.destroy(context, Grounds::Unused, object, "spec changed");
        } else {
            plan.requeue_at(context.in_seconds(1), "outdated disks");
        }
    }
    !disks.is_empty()
}
