//! The specs beside the one in force: its candidate, and the one that a restore would build.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::class::Rejection;
use guestcluster_api::restore::{Edit, RestorePhase};
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::NodeImageStatus;
use k8s_openapi::jiff::Timestamp;

use super::pool::Pool;
use super::requests::Requests;
use super::{Desired, Settings, SpecErrors};
use crate::model::newer_settings::Usage;
use crate::model::resolved::ResolvedGuest;
use crate::model::revision::Specs;
use crate::model::revision::restore_patch::{digest, reverted};
use crate::model::revision::steps::Refusal;
use crate::model::{access, baking, security};

/// A class may also reject something else, such as its own next revision or an earlier edit.
fn rejected_edit(cluster: &ResolvedGuest) -> Option<Box<Rejection>> {
    let rejection = cluster.class()?.rejection.as_ref()?;
    let edited = cluster.after_restore()?;
    let needs_admission = digest(&reverted(cluster)?) != digest(&cluster.requested);
    (needs_admission && digest(edited) == digest(&cluster.running))
        .then(|| Box::new(rejection.clone()))
}

/// The spec that a [`Desired`] was parsed from, and the one that waits to follow it.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Source {
    pub(crate) spec: Arc<GuestClusterSpec>,
    pub(crate) edit: Edit,
    pub(crate) usage: Usage,
    /// The revision of its class, as JSON.
    pub(crate) class: Option<String>,
    /// `status.defaultImages`.
    pub(crate) default_images: BTreeMap<String, String>,
    /// `status.addons` lists the NetworkPolicy engine, and not as being removed.
    pub(crate) has_policy_engine: bool,
    pub(crate) requests: Requests,
    /// The baked image in force, once status has chosen one.
    pub(crate) node_image: Option<NodeImageStatus>,
    /// The one whose golden images are prepared.
    pub(crate) next_node_image: Option<Box<NodeImageStatus>>,
    specs: Option<Arc<Specs>>,
    /// The spec that waits to be promoted.
    pub(super) candidate: Option<Box<Result<Desired, SpecErrors>>>,
    /// The image refresh of its class, and the tenant's `rolloutAfter` that it may have replaced.
    refresh: Option<(Timestamp, Option<Timestamp>)>,
    /// `spec` has errors, also if a deletion ignores them.
    pub(crate) is_invalid: bool,
    /// `spec` is the one from before a held edit.
    pub(crate) is_earlier: bool,
    /// The sign-in settings of the candidate differ from those in force.
    pub(crate) changes_sign_in: bool,
    /// The user asks for a step of a rotation that is not in force.
    pub(crate) has_held_rotation: bool,
    /// The user has removed the identity provider, which is still in force.
    pub(crate) has_held_provider_removal: bool,
    /// The access that the candidate withdraws, and that works until it is promoted.
    pub(crate) withdrawn_access: Vec<String>,
    /// The edited spec, while its restore is verified.
    pub(crate) edited: Option<Box<Result<Desired, SpecErrors>>>,
    /// Why class admission has left the edit out of `edited`.
    pub(crate) rejected_edit: Option<Box<Rejection>>,
}

impl Source {
    pub(super) fn of(cluster: &ResolvedGuest, settings: &Settings, is_invalid: bool) -> Self {
        let (edit, status) = (cluster.restore_edit(), cluster.status.as_ref());
        let edited = cluster.after_restore();
        let is_verified = status
            .and_then(|status| status.restore.as_ref())
            .is_none_or(|last| {
                cluster.running.restore.iter().any(|request| {
                    request.is_due(Some(last))
                        || (request.id == last.request.id && last.phase == RestorePhase::Verifying)
                })
            });
        let parse = |spec: &GuestClusterSpec| {
            let mut cluster = cluster.assuming(spec.clone());
            // A deletion ignores errors, but a guest that it orphans keeps what was promoted.
            cluster.metadata.deletion_timestamp = None;
            Box::new(Desired::of(&cluster, settings))
        };
        let mut candidate = cluster.candidate().map(parse);
        if let Some(Ok(Desired { source, .. })) = candidate.as_deref_mut()
            && let Some(next) = source.next_node_image.take()
        {
            source.node_image = Some(*next);
        }
        let rotation = cluster.requested.credentials.rotation;
        Self {
            spec: Arc::clone(&cluster.running),
            edit,
            usage: Usage::of(cluster),
            class: cluster.class().and_then(|class| class.definition.clone()),
            default_images: status.map_or_default(|status| status.default_images.clone()),
            has_policy_engine: status.is_some_and(security::has_policy_engine),
            requests: Requests::of(cluster),
            node_image: baking::in_force(cluster).cloned(),
            next_node_image: status
                .and_then(|status| status.next_node_image.clone())
                .filter(|next| {
                    cluster.running.image.is_baked() && next.version == cluster.running.version
                }),
            specs: cluster.specs.clone(),
            candidate,
            refresh: cluster.class().and_then(|class| {
                let own = cluster.requested.rollout_after.as_ref();
                Some((class.images_after.as_ref()?.0, own.map(|time| time.0)))
            }),
            is_invalid,
            is_earlier: edited.is_some(),
            has_held_rotation: rotation.is_some()
                && rotation != cluster.running.credentials.rotation,
            has_held_provider_removal: access::has_held_provider_removal(cluster),
            changes_sign_in: access::changes_sign_in(cluster),
            withdrawn_access: access::withdrawn_by_candidate(cluster),
            edited: edited.filter(|_| is_verified).map(parse),
            rejected_edit: rejected_edit(cluster),
        }
    }

    /// Returns `status.specDigest`, unless the previous one must stay.
    pub(crate) fn digest(&self) -> Option<String> {
        let candidate = self
            .specs
            .as_ref()
            .map_or(&*self.spec, |specs| &specs.candidate);
        (self.edit == Edit::None).then(|| digest(candidate))
    }

    /// Returns the revision to store, unless the spec from before a restore's edit is unknown.
    pub(crate) fn running(&self) -> Option<&GuestClusterSpec> {
        let known = self.specs.as_ref().map(|specs| &*specs.revision);
        known.or((self.edit == Edit::None).then_some(&self.spec))
    }

    /// Returns the revisions that wait. The last is the newest spec.
    pub(crate) fn route(&self) -> impl Iterator<Item = &GuestClusterSpec> {
        let specs = self.specs.iter().filter(|specs| !specs.waiting.is_empty());
        specs.flat_map(|specs| specs.steps.iter().flatten().chain([&specs.candidate]))
    }

    /// Returns why no steps lead to the newest spec.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.specs.as_ref()?.steps.as_ref().err()
    }

    /// Returns the fields whose edits wait.
    pub(crate) fn waiting(&self) -> &[String] {
        self.specs.as_ref().map_or(&[], |specs| &specs.waiting)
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

    /// Returns the spec that waits to be promoted.
    pub fn candidate(&self) -> Option<&Self> {
        self.source.candidate.as_deref()?.as_ref().ok()
    }

    /// Returns the version of an upgrade that waits. [`Self::version`] is the old one meanwhile.
    pub(crate) fn awaited_version(&self) -> Option<&String> {
        let waits = self.source.waiting().iter().any(|path| path == "version");
        waits.then_some(&self.source.route().last()?.version)
    }

    /// Returns `spec.version`, even while it waits.
    pub fn requested_version(&self) -> &String {
        self.awaited_version().unwrap_or(&self.version)
    }

    /// Assumes that another step of the same edit is in force, and that `next` waits.
    pub(crate) fn at_step(&self, step: &GuestClusterSpec, next: Option<&Self>) -> Self {
        let mut desired = self.clone();
        (desired.version, desired.image) = (step.version.clone(), step.image.clone());
        desired.control_plane.machine = step.control_plane.machine.clone();
        for pool in &mut desired.pools {
            match step.workers.iter().find(|own| own.name == pool.name) {
                Some(own) => pool.image.clone_from(&own.image),
                None => pool.machine = step.control_plane.machine.clone(),
            }
        }
        (desired.source.spec, desired.source.specs) = (Arc::new(step.clone()), None);
        desired.source.candidate = next.map(|next| Box::new(Ok(next.clone())));
        desired
    }

    /// Returns what the guest runs once nothing waits.
    pub(crate) fn newest(&self) -> Cow<'_, Self> {
        match (self.candidate(), self.source.route().skip(1).last()) {
            (Some(step), Some(goal)) => Cow::Owned(step.at_step(goal, None)),
            (candidate, _) => Cow::Borrowed(candidate.unwrap_or(self)),
        }
    }

    /// Assumes that this baked image is in force.
    pub(crate) fn with_image(&self, image: &NodeImageStatus) -> Cow<'_, Self> {
        let mut desired = Cow::Borrowed(self);
        if self.source.node_image.as_ref() != Some(image) {
            desired.to_mut().source.node_image = Some(image.clone());
        }
        desired
    }

    /// Assumes that the guest has moved to a fresher image of its version.
    pub(crate) fn with_next_image(&self) -> Option<Cow<'_, Self>> {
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
