//! Imports golden images, and creates the disks of machines.

use std::collections::BTreeSet;

use guestcluster_api::Reason;
use serde_json::json;

use super::acceptance::cdi_ignores_checksums;
use super::replace::delete;
use super::{Context, Draft, Flow};
use crate::action::{Action, Hold, Kind, Object};
use crate::machines::{MachineView, Phase};
use crate::observed::Disk;
use crate::render;
use crate::wanted::Pool;

/// Imports the missing golden images and deletes the unused ones.
pub(super) fn images(context: &Context<'_>, draft: &mut Draft) -> Flow {
    let (wanted, seen) = (context.wanted, context.seen);
    if render::local_pvc(wanted).is_none() && unverifying_cdi(context).is_none() {
        let mut created = BTreeSet::new();
        for pool in &wanted.pools {
            let name = clone_source(context, pool);
            if !seen.disks.contains_key(&name) && created.insert(name) {
                create(context, draft, render::golden_for(wanted, pool));
            }
        }
    }
    // A clone in progress needs its source, whatever the spec says by now.
    // A running guest also keeps its old image until the new one is imported.
    let is_pending = |disk: &Disk| {
        !disk.is_populated() && (disk.meta.machine.is_some() || context.initialised())
    };
    if !seen.disks.values().any(is_pending) {
        delete_stale_images(context, draft);
    }
    Flow::Next
}

pub(super) fn delete_stale_images(context: &Context<'_>, draft: &mut Draft) {
    for (name, meta) in &context.seen.stale_images {
        let why = "no cluster of the namespace uses this image any more";
        delete(draft, (Kind::DataVolume, name, meta), why);
    }
}

/// The PVC to clone for a pool. A running guest falls back on the common golden image, which is all
/// that the first release imported: the source may no longer be there for another import.
fn clone_source(context: &Context<'_>, pool: &Pool) -> String {
    let is_populated = |name: &String| context.seen.disks.get(name).is_some_and(Disk::is_populated);
    let own = render::golden_name_for(context.wanted, pool);
    if is_populated(&own) || !context.initialised() {
        return own;
    }
    Some(render::golden_name(context.wanted))
        .filter(is_populated)
        .unwrap_or(own)
}

/// The CDI release, if it would import `image.http` without verifying it.
fn unverifying_cdi<'a>(context: &Context<'a>) -> Option<&'a str> {
    let release = context.seen.infra.cdi.as_deref();
    release.filter(|release| context.wanted.image.http.is_some() && cdi_ignores_checksums(release))
}

/// Why the pool's root disks cannot be cloned yet.
pub(super) fn image_blocker(context: &Context<'_>, pool: &Pool) -> Option<Hold> {
    let name = clone_source(context, pool);
    let image = context.seen.disks.get(&name);
    if render::local_pvc(context.wanted).is_some() || image.is_some_and(Disk::is_populated) {
        return None;
    }
    if let (None, Some(release)) = (image, unverifying_cdi(context)) {
        return Some(Hold {
            reason: Reason::CdiUnsupported,
            message: format!(
                "CDI {release} cannot verify spec.image.http.checksum: upgrade CDI to v1.65 or later, \
                 or use another image source"
            ),
            needs_person: true,
        });
    }
    let rejection = context.seen.rejected_images.get(&name);
    let message = match image.map_or(rejection, |image| image.message.as_ref()) {
        Some(cause) => format!("DataVolume {name} is not imported: {cause}"),
        None => format!("DataVolume {name} is not imported yet"),
    };
    Some(Hold {
        reason: Reason::ImagePending,
        message,
        needs_person: false,
    })
}

/// Creates the disks that a machine lacks.
pub(super) fn create_disks(context: &Context<'_>, draft: &mut Draft, pool: &Pool, machine: &str) {
    for mut disk in render::machine_disks(context.wanted, pool, machine) {
        if context.seen.disks.contains_key(&disk.name) {
            continue;
        }
        if let Some(source) = disk.body.pointer_mut("/spec/source/pvc/name") {
            *source = json!(clone_source(context, pool));
        }
        create(context, draft, disk);
    }
}

/// CDI creates no PVC unless the DataVolume or the StorageProfile gives an access mode.
fn create(context: &Context<'_>, draft: &mut Draft, mut disk: Object) {
    let infra = &context.seen.infra;
    let storage = &disk.body["spec"]["storage"];
    let class = storage["storageClassName"]
        .as_str()
        .or(infra.default_storage_class.as_deref());
    let profile = class.and_then(|class| infra.storage_profiles.get(class));
    let has_no_default = profile.is_some_and(|known| match storage["volumeMode"].as_str() {
        Some(mode) => !known.contains(mode),
        None => known.is_empty(),
    });
    if has_no_default && storage["accessModes"].is_null() {
        disk.body["spec"]["storage"]["accessModes"] = json!(["ReadWriteOnce"]);
    }
    draft.act(Action::Create(disk));
}

/// Deletes the disks of a machine that has not booted yet, if they were created for an earlier spec.
/// Returns whether there are any.
pub(super) fn delete_outdated_disks(
    context: &Context<'_>,
    draft: &mut Draft,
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
    let current = render::template_hash(context.wanted, pool);
    let mut found = false;
    for (name, disk) in &machine.disks {
        if disk
            .template_hash
            .as_ref()
            .is_some_and(|hash| *hash != current)
        {
            delete(
                draft,
                (Kind::DataVolume, name, &disk.meta),
                "it was created for an earlier spec",
            );
            found = true;
        }
    }
    found
}
