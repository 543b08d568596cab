//! Decides which spec a guest runs. Everything that reads a GuestCluster does so after [`put_in_force`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::class::Rejection;
use guestcluster_api::restore::{Edit, RestorePhase};
use guestcluster_api::status::NodeImageStatus;
use guestcluster_api::{GuestCluster, GuestClusterSpec};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::pool::Pool;
use super::requests::Requests;
use super::{Desired, Release, Settings, SpecErrors};
use crate::model::newer_settings::Usage;
use crate::model::{access, baking, digest};

/// Replaces `spec` with the one that its class has accepted, and without an edit that waits for a
/// restore. Outside a cache, use [`InForce`](super::InForce), which cannot be written back.
pub fn put_in_force(cluster: &mut GuestCluster) {
    cluster.apply_class();
    if cluster.restore_edit() == Edit::Held
        && let Some(before) = before_edit(cluster)
        && let Some(status) = &mut cluster.status
    {
        let edited = std::mem::replace(&mut cluster.spec, before);
        status.edited_spec.get_or_insert_with(|| Arc::new(edited));
    }
}

/// No admission sees inside `revertPatch`, so it counts only if it yields a spec that was in force.
fn before_edit(cluster: &GuestCluster) -> Option<GuestClusterSpec> {
    let (spec, reverted) = (&cluster.spec, reverted(cluster)?);
    let rollout_after = reverted.rollout_after.clone();
    let mut before = if let Some(class) = cluster.class() {
        class.before_restore.as_ref()?.class()?.spec_with(spec)?
    } else {
        reverted.with_operations_of(spec)
    };
    before.rollout_after = match cluster.class() {
        Some(class) => class.rollout_after(rollout_after),
        None => rollout_after,
    };
    before.credentials.kubeconfig_generation = spec.credentials.kubeconfig_generation;
    was_in_force(cluster, &before).then_some(before)
}

/// Applies `revertPatch`. Trust the result only if it [`was_in_force`].
pub(crate) fn reverted(cluster: &GuestCluster) -> Option<GuestClusterSpec> {
    let patch = cluster.spec.restore.as_ref()?.revert_patch.as_ref()?;
    let mut object = json!({ "spec": cluster.requested_spec() });
    json_patch::merge(&mut object, &serde_json::from_str(patch).ok()?);
    serde_json::from_value(object.get_mut("spec")?.take()).ok()
}

/// Returns whether this is the last spec that the guest ran without the edit of a restore.
pub(crate) fn was_in_force(cluster: &GuestCluster, spec: &GuestClusterSpec) -> bool {
    let known = cluster
        .status
        .as_ref()
        .and_then(|status| status.spec_digest.as_ref());
    known.is_some_and(|known| *known == digest(spec))
}

/// A class may also reject something else, such as its own next revision or an earlier edit.
fn rejected_edit(cluster: &GuestCluster) -> Option<Box<Rejection>> {
    let rejection = cluster.class()?.rejection.as_ref()?;
    let edited = cluster.status.as_ref()?.edited_spec.as_ref()?;
    let needs_admission = digest(&reverted(cluster)?) != digest(cluster.requested_spec());
    (needs_admission && was_in_force(cluster, edited)).then(|| Box::new(rejection.clone()))
}

/// Omits what takes effect whichever spec is in force.
fn digest(spec: &GuestClusterSpec) -> String {
    let mut spec = spec
        .clone()
        .with_operations_of(&GuestClusterSpec::default());
    spec.credentials.kubeconfig_generation = 0;
    digest::digest(&serde_json::to_string(&spec).unwrap_or_default(), 32)
}

/// The spec that a [`Desired`] was parsed from, and the one that waits to follow it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Source {
    pub(crate) spec: Arc<GuestClusterSpec>,
    pub(crate) edit: Edit,
    pub(crate) usage: Usage,
    /// `status.defaultImages`.
    pub(crate) default_images: BTreeMap<String, String>,
    pub(crate) requests: Requests,
    /// The baked image in force, once status has chosen one.
    pub(crate) node_image: Option<NodeImageStatus>,
    /// The one whose golden images are prepared.
    pub(crate) next_node_image: Option<Box<NodeImageStatus>>,
    /// The version and named images in force, while those of `spec` wait.
    pub(crate) pinned: Option<Box<Release>>,
    /// The image refresh of its class, and the tenant's `rolloutAfter` that it may have replaced.
    refresh: Option<(Timestamp, Option<Timestamp>)>,
    /// `spec` is the one from before a held edit.
    pub(crate) is_earlier: bool,
    /// The user asks for a step of a rotation that is not in force.
    pub(crate) has_held_rotation: bool,
    /// The user has removed the identity provider, which is still in force.
    pub(crate) has_held_provider_removal: bool,
    /// The edited spec, while its restore is verified.
    pub(crate) edited: Option<Box<Result<Desired, SpecErrors>>>,
    /// Why class admission has left the edit out of `edited`.
    pub(crate) rejected_edit: Option<Box<Rejection>>,
}

impl Source {
    pub(super) fn of(cluster: &GuestCluster, settings: &Settings) -> Self {
        let (edit, status) = (cluster.restore_edit(), cluster.status.as_ref());
        let edited = status.and_then(|status| status.edited_spec.as_ref());
        let is_verified = status
            .and_then(|status| status.restore.as_ref())
            .is_none_or(|last| {
                cluster.spec.restore.iter().any(|request| {
                    request.is_due(Some(last))
                        || (request.id == last.request.id && last.phase == RestorePhase::Verifying)
                })
            });
        let parse = |spec: &Arc<GuestClusterSpec>| {
            let mut cluster = cluster.clone();
            cluster.spec = GuestClusterSpec::clone(spec);
            cluster.status.get_or_insert_default().edited_spec = None;
            Box::new(Desired::parse(&cluster, settings))
        };
        let rotation = cluster.requested_spec().credentials.rotation;
        Self {
            spec: Arc::new(cluster.spec.clone()),
            edit,
            usage: Usage::of(cluster),
            default_images: status
                .map(|status| status.default_images.clone())
                .unwrap_or_default(),
            requests: Requests::of(cluster),
            node_image: baking::in_force(cluster).cloned(),
            next_node_image: status
                .and_then(|status| status.next_node_image.clone())
                .filter(|next| {
                    cluster.spec.image.is_baked() && next.version == cluster.spec.version
                }),
            pinned: None,
            refresh: cluster.class().and_then(|class| {
                let own = cluster.requested_spec().rollout_after.as_ref();
                Some((class.images_after.as_ref()?.0, own.map(|time| time.0)))
            }),
            is_earlier: edited.is_some(),
            has_held_rotation: rotation.is_some() && rotation != cluster.spec.credentials.rotation,
            has_held_provider_removal: access::has_held_provider_removal(cluster),
            edited: edited.filter(|_| is_verified).map(parse),
            rejected_edit: rejected_edit(cluster),
        }
    }

    /// Returns `status.specDigest`, unless the previous one must stay.
    pub(crate) fn digest(&self) -> Option<String> {
        (self.edit == Edit::None).then(|| digest(&self.spec))
    }
}

impl Desired {
    /// Returns `rolloutAfter` without the image refresh of a class.
    pub(crate) fn own_rollout_after(&self) -> Option<Timestamp> {
        match self.source.refresh {
            Some((refresh, own)) if self.rollout_after == Some(refresh) => own,
            _ => self.rollout_after,
        }
    }

    /// Returns `spec.version` while it waits for its image or window. [`Self::version`] is the old one meanwhile.
    pub(crate) fn awaited_version(&self) -> Option<&String> {
        let requested = &self.source.spec.version;
        (self.source.pinned.is_some() || self.source.node_image.as_ref()?.version != *requested)
            .then_some(requested)
    }

    /// Returns `spec.version`, even while it waits for its image.
    pub fn requested_version(&self) -> &String {
        self.awaited_version().unwrap_or(&self.version)
    }

    /// Assumes that the image of `spec.version` has arrived.
    pub(crate) fn as_requested(&self) -> Cow<'_, Self> {
        let mut desired = Cow::Borrowed(self);
        if let Some(version) = self.awaited_version() {
            let desired = desired.to_mut();
            desired.unpin();
            (desired.version, desired.source.node_image) = (version.clone(), None);
        }
        desired
    }

    /// Assumes that this baked image is in force.
    pub(crate) fn with_image(&self, image: &NodeImageStatus) -> Cow<'_, Self> {
        let mut desired = Cow::Borrowed(self);
        if self.source.node_image.as_ref() != Some(image) {
            let desired = desired.to_mut();
            if image.version != desired.version {
                desired.unpin();
            }
            (desired.version, desired.source.node_image) =
                (image.version.clone(), Some(image.clone()));
        }
        desired
    }

    /// Assumes that the guest has moved to its next image.
    pub(crate) fn with_next_image(&self) -> Option<Cow<'_, Self>> {
        if self.source.pinned.is_some() && !self.image.is_baked() {
            return Some(self.as_requested());
        }
        let next = self.source.next_node_image.as_deref()?;
        (self.source.node_image.as_ref() != Some(next)).then(|| self.with_image(next))
    }

    /// Returns what the restore that is being verified would build. Without an edit, that is `self`.
    pub fn after_restore(&self) -> &Self {
        let edited = self.source.edited.as_deref();
        edited
            .and_then(|parsed| parsed.as_ref().ok())
            .unwrap_or(self)
    }

    /// Returns the pools, including those of [`Self::after_restore`].
    pub fn all_pools_mut(&mut self) -> impl Iterator<Item = &mut Pool> {
        let edited = self.source.edited.as_deref_mut().into_iter().flatten();
        self.pools
            .iter_mut()
            .chain(edited.flat_map(|desired| &mut desired.pools))
    }
}
