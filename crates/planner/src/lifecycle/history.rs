//! Keeps a guest's last revisions as ControllerRevisions (ADR 29).
//!
//! These writes are no part of a plan, so that one that fails holds up nothing else.

use guestcluster_api::operations::Activity;
use guestcluster_api::spec::GuestClusterSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::manifests;
use crate::model::desired::Desired;
use crate::model::digest::digest;
use crate::model::history::{CHANGE_CAUSE, Content, DIGEST, StoredRevision};
use crate::model::resolved::ResolvedGuest;
use crate::model::revision::{encode, fits_record, halves};

/// How many revisions a guest keeps.
pub const KEPT: usize = 10;
/// The fields of a spec that hold most of the machines' half, as `managedFields` names them.
const MACHINE_FIELDS: [&str; 7] = [
    "f:classRef",
    "f:controlPlane",
    "f:image",
    "f:node",
    "f:profile",
    "f:version",
    "f:workers",
];
/// Keeps a long change cause from filling the annotations.
const MAX_CAUSE_CHARS: usize = 1024;

/// A write to the history.
#[derive(Clone, Debug, PartialEq)]
pub enum Write<'a> {
    /// Creates the next revision from this manifest.
    Create(Value),
    /// Gives a revision this owner reference.
    SetOwner(&'a StoredRevision, Value),
    /// Deletes an old revision.
    Delete(&'a StoredRevision),
}

/// Returns the writes that are due. `stored` is in the order of the numbers.
pub fn writes<'a>(
    guest: &ResolvedGuest,
    desired: &Desired,
    stored: &'a [StoredRevision],
) -> Vec<Write<'a>> {
    let is_recorded = guest.status.iter().any(|status| status.revision.is_some());
    let is_due = is_recorded
        && guest.metadata.deletion_timestamp.is_none()
        && guest.mode().runs(Activity::Ownership)
        && guest.is_accepted
        && !desired.source.is_invalid;
    let Some(content) = content(desired).filter(|_| is_due) else {
        return Vec::new();
    };
    let create = current(&content, stored).is_none().then(|| {
        let number = stored
            .last()
            .map_or(1, |last| last.number.saturating_add(1));
        Write::Create(manifest(guest, desired, content, number))
    });
    let (old, kept) = stored.split_at(stored.len().saturating_sub(KEPT));
    let old = old
        .iter()
        .filter(|own| guest.revision_name() != Some(&own.name));
    let ownerless = kept.iter().filter(|own| own.is_ownerless);
    let owned = ownerless.map(|own| Write::SetOwner(own, manifests::owner(&desired.identity)));
    create
        .into_iter()
        .chain(owned)
        .chain(old.map(Write::Delete))
        .collect()
}

/// Returns the name of the newest revision, if that is the one in force.
pub(super) fn current_name<'a>(
    desired: &Desired,
    stored: &'a [StoredRevision],
) -> Option<&'a String> {
    current(&content(desired)?, stored).map(|own| &own.name)
}

fn current<'a>(content: &Content, stored: &'a [StoredRevision]) -> Option<&'a StoredRevision> {
    stored
        .last()
        .filter(|last| last.digest == content_digest(content))
}

fn content_digest(content: &Content) -> String {
    digest(&json!([content.spec, content.images]).to_string(), 32)
}

fn content(desired: &Desired) -> Option<Content> {
    let (source, running) = (&desired.source, desired.source.running()?);
    let is_whole = !fits_record(&encode(running));
    let mut images = source.default_images.clone();
    images.extend(
        source
            .node_image
            .iter()
            .map(|own| ("node".to_owned(), own.name.clone())),
    );
    Some(Content {
        spec: if is_whole {
            running.clone().without_operations()
        } else {
            halves::machines(running)
        },
        is_whole,
        images,
        ..Content::default()
    })
}

fn manifest(guest: &ResolvedGuest, desired: &Desired, mut content: Content, number: i64) -> Value {
    let identity = &desired.identity;
    // An earlier guest of this name may have left its revisions behind.
    let name = format!("{}-{}-{number}", identity.name, digest(&identity.uid, 6));
    let mut metadata = manifests::metadata(desired, &name, &manifests::cluster_labels(desired));
    metadata["annotations"] = json!({ DIGEST: content_digest(&content) });
    if let Some(cause) = guest.annotations().get(CHANGE_CAUSE) {
        metadata["annotations"][CHANGE_CAUSE] = json!(format!("{cause:.MAX_CAUSE_CHARS$}"));
    }
    if let Some(class) = guest.class() {
        let named = class.name.as_ref().zip(class.revision.as_ref());
        content.class = named.map(|(name, revision)| format!("{name}/{revision}"));
        content.requested = requested(guest);
    }
    json!({
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "metadata": metadata,
        "revision": number,
        "data": content,
    })
}

/// Returns the machines' half of the tenant's spec, if that is the one in force.
fn requested(guest: &ResolvedGuest) -> Option<GuestClusterSpec> {
    let class = guest.class().filter(|class| class.name.is_some())?;
    let is_current = class.rejection.is_none()
        && class.observed_generation == guest.metadata.generation
        && guest.specs.is_none();
    is_current.then(|| halves::machines(&guest.requested))
}

/// Returns the field manager that last wrote to the machines' half.
pub fn author(managed: &[ManagedFieldsEntry]) -> Option<&String> {
    let has_machines = |entry: &&ManagedFieldsEntry| {
        let owned = entry.fields_v1.as_ref().map(|fields| &fields.0["f:spec"]);
        owned.is_some_and(|spec| MACHINE_FIELDS.iter().any(|field| spec.get(field).is_some()))
    };
    let newest = managed
        .iter()
        .filter(has_machines)
        .max_by_key(|entry| &entry.time)?;
    newest.manager.as_ref()
}
