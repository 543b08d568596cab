//! The parts of status that a later GuestCluster inherits.

use std::collections::BTreeMap;

use guestcluster_api::autoscaler::AutoscalingStatus;
use guestcluster_api::defaults::Defaults;
use guestcluster_api::names;
use guestcluster_api::operations::Mode;
use guestcluster_api::status::{
    AddressChange, GuestClusterStatus, MachineStatus, NewerSettings, NodeImageStatus, PoolStatus,
    Revision,
};
use serde::{Deserialize, Serialize};

use crate::facts::machines::Phase;
use crate::facts::{Context, newer_settings};
use crate::lifecycle::storage::outdated_disks;
use crate::manifests;
use crate::model::access::has_provider;
use crate::model::revision::fits_record;

/// The value of the `guestcluster.dev/record` annotation.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools, reason = "a stored format")]
pub(super) struct Inherited {
    /// Counts the changes of the whole record.
    pub(super) serial: u32,
    /// Until a recreated guest runs: its backup had no encryption at rest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) unencrypted: bool,
    /// By pool.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sizes: BTreeMap<String, AutoscalingStatus>,
    /// By pool. It changes only when a pool's newest machine goes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    last_ordinals: BTreeMap<String, u32>,
    /// By pool.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    drain_timeouts: BTreeMap<String, u32>,
    /// By machine.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    certificate_settings: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    template_aliases: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node_images: Vec<NodeImageStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pinned_release: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    default_images: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) defaults: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    newer_settings: Option<Box<NewerSettings>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address_change: Option<AddressChange>,
    /// While a restore's edit can be reverted.
    #[serde(skip_serializing_if = "Option::is_none")]
    spec_digest: Option<String>,
    /// `status.revision.spec`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<String>,
    /// `status.revision.storedIn`.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision_in: Option<String>,
    /// Until a recreated guest has a status: the fields whose edits waited in its backup.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) waiting: Vec<String>,
    /// `status.revision.withdrawn`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    withdrawn: Vec<String>,
    /// `status.revision.changesSignIn`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    changes_sign_in: bool,
    /// `status.access.provider`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    provider: bool,
    /// The guest may bind groups. `provider` implies this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    groups: bool,
}

impl Inherited {
    pub(super) fn parse(text: Option<&str>) -> Self {
        text.and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    pub(super) fn sizes(status: &GuestClusterStatus) -> Self {
        let size = |pool: &PoolStatus| {
            let mut size = pool.autoscaling.clone()?;
            size.refusal = None;
            Some((pool.name.clone(), size))
        };
        Self {
            sizes: status.workers.iter().filter_map(size).collect(),
            ..Self::default()
        }
    }

    pub(super) fn next(&self, context: &Context<'_>) -> Self {
        let (desired, status) = (context.desired, context.previous);
        let has_edit = desired.source.edit != guestcluster_api::restore::Edit::None;
        let timeouts = status
            .workers
            .iter()
            .filter(|pool| pool.drain_timeout_seconds > 0);
        let control_plane = status.control_plane.machines.iter();
        let revision = status.revision.as_deref();
        let mut all = Self {
            serial: self.serial,
            unencrypted: self.unencrypted && !context.initialised,
            last_ordinals: retired_ordinals(context, &self.last_ordinals),
            drain_timeouts: timeouts
                .map(|pool| (pool.name.clone(), pool.drain_timeout_seconds))
                .collect(),
            certificate_settings: control_plane
                .filter_map(|m| Some((m.name.clone(), m.certificate_settings.clone()?)))
                .collect(),
            template_aliases: status.template_aliases.clone(),
            node_images: status.node_images.clone(),
            pinned_release: status.pinned_release.clone(),
            default_images: status.default_images.clone(),
            defaults: Defaults::of(status).entries(),
            newer_settings: newer_settings::to_record(context),
            address_change: status.address_change.clone(),
            spec_digest: status.spec_digest.clone().filter(|_| has_edit),
            revision: revision
                .and_then(|own| own.spec.clone())
                .filter(|text| fits_record(text)),
            revision_in: revision.and_then(|own| own.stored_in.clone()),
            withdrawn: revision.map_or_default(|own| own.withdrawn.clone()),
            changes_sign_in: revision.is_some_and(|own| own.changes_sign_in),
            provider: status.access.as_ref().is_some_and(|own| own.provider),
            groups: self.has_only_groups(context),
            ..Self::sizes(status)
        };
        if !desired.is_being_removed() {
            let current = manifests::certificate_digest(desired);
            all.certificate_settings.retain(|_, own| *own != current);
            all.drain_timeouts
                .retain(|pool, _| desired.pool(pool).is_none());
            all.template_aliases.retain(|alias, target| {
                let mut pools = desired.pools.iter();
                pools.any(|pool| {
                    context.is_current_hash(&pool.name, target)
                        && manifests::template_hash(desired, pool) != *alias
                })
            });
        }
        all
    }

    /// The spec counts too, because a group is bound before status lists it.
    fn has_only_groups(&self, context: &Context<'_>) -> bool {
        let (desired, access) = (context.desired, context.previous.access.as_ref());
        let is_requested =
            !desired.security.group_bindings.is_empty() && !has_provider(&desired.control_plane);
        let bindings = access.and_then(|own| own.bindings.as_ref());
        let is_bound = bindings.map_or(self.groups, |bindings| !bindings.is_empty());
        (is_requested || is_bound) && !access.is_some_and(|own| own.provider)
    }

    pub(super) fn into_revision(self) -> Option<Revision> {
        (self.revision.is_some() || self.revision_in.is_some()).then(|| Revision {
            spec: self.revision,
            stored_in: self.revision_in,
            waiting: self.waiting,
            withdrawn: self.withdrawn,
            changes_sign_in: self.changes_sign_in,
            ..Revision::default()
        })
    }

    pub(super) fn fill(self, status: &mut GuestClusterStatus) {
        for (name, size) in self.sizes {
            pool(status, &name).autoscaling = Some(size);
        }
        for (name, ordinal) in self.last_ordinals {
            let last = match &*name {
                names::CONTROL_PLANE_POOL => &mut status.control_plane.last_ordinal,
                _ => &mut pool(status, &name).last_ordinal,
            };
            *last = ordinal.max(*last);
        }
        for (name, seconds) in self.drain_timeouts {
            pool(status, &name).drain_timeout_seconds = seconds;
        }
        for (name, settings) in self.certificate_settings {
            let machines = &mut status.control_plane.machines;
            machines.retain(|machine| machine.name != name);
            machines.push(MachineStatus {
                name,
                phase: Phase::Creating.as_str().to_owned(),
                certificate_settings: Some(settings),
                ..MachineStatus::default()
            });
        }
        if self.provider || self.groups {
            status.access.get_or_insert_default().provider |= self.provider;
        }
        status.node_images = self.node_images;
        status.pinned_release = self.pinned_release;
        status.default_images = self.default_images;
        status.defaults = self.defaults;
        status.newer_settings = self.newer_settings;
        status.address_change = self.address_change;
        status.template_aliases.extend(self.template_aliases);
        status.spec_digest = status.spec_digest.take().or(self.spec_digest);
    }
}

/// An ordinal is recorded while its machine is being removed, before the last object is gone.
fn retired_ordinals(
    context: &Context<'_>,
    stored: &BTreeMap<String, u32>,
) -> BTreeMap<String, u32> {
    let (status, cluster) = (context.previous, &context.desired.identity.name);
    let workers = status
        .workers
        .iter()
        .map(|pool| (&*pool.name, pool.last_ordinal, &pool.machines));
    let control_plane = (
        names::CONTROL_PLANE_POOL,
        status.control_plane.last_ordinal,
        &status.control_plane.machines,
    );
    let retired = workers
        .chain([control_plane])
        .filter_map(|(pool, last, machines)| {
            let is_reserved = |name: &String| {
                machines
                    .iter()
                    .any(|m| m.name == *name && m.phase == Phase::Wanted.as_str())
            };
            let mut used = (1..=last)
                .rev()
                .map(|ordinal| (ordinal, names::machine(cluster, pool, ordinal)));
            let newest = used.find(|(_, name)| !is_reserved(name));
            // A cancelled restore deletes its machines without that phase.
            let gone = newest.filter(|(_, name)| {
                context.mode() == Mode::Switching
                    || context
                        .machines
                        .get(name)
                        .is_none_or(|m| m.is_leaving() || !outdated_disks(context, m).is_empty())
            });
            let ordinal = gone
                .map(|(ordinal, _)| ordinal)
                .max(stored.get(pool).copied());
            Some((pool.to_owned(), ordinal?))
        });
    retired.collect()
}

fn pool<'a>(status: &'a mut GuestClusterStatus, name: &str) -> &'a mut PoolStatus {
    let pools = &mut status.workers;
    let index = pools
        .iter()
        .position(|pool| pool.name == name)
        .unwrap_or_else(|| {
            pools.push(PoolStatus {
                name: name.to_owned(),
                ..PoolStatus::default()
            });
            pools.len() - 1
        });
    &mut pools[index]
}
