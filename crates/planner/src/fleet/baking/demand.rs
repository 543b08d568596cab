//! Finds the node images that guests use or lack.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::{Disk, GuestClusterSpec, Toleration};
use guestcluster_api::status::NodeImageStatus;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::BakeKey;
use crate::model::baking::{
    BakeSettings, NodeImage, baked_specs, before_upgrade, fits_all, in_force, is_restoring,
    predates,
};
use crate::model::digest::digest;
use crate::model::resolved::ResolvedGuest;

/// Where a bake would run for one guest. No guest has a say in what is installed.
pub(super) struct Request {
    pub(super) disk: Disk,
    pub(super) tolerations: Vec<Toleration>,
    pub(super) digest: String,
}

impl Request {
    fn new(site: &BakeSettings, spec: &GuestClusterSpec) -> Self {
        let (mut disk, mut tolerations) = (site.disk.clone(), site.tolerations.clone());
        if !site.is_shared() {
            let own = &spec.control_plane;
            tolerations.extend_from_slice(&own.placement.tolerations);
            if disk.storage_class_name.is_none() {
                disk = Disk {
                    size: disk.size,
                    ..own.machine.root_disk.clone()
                };
            }
        }
        let digest = digest(&json!([site, disk, tolerations]).to_string(), 16);
        Self {
            disk,
            tolerations,
            digest,
        }
    }
}

#[derive(Default)]
pub(super) struct Demand<'a> {
    /// By their digests.
    pub(super) requests: BTreeMap<BakeKey, BTreeMap<String, Request>>,
    pub(super) next_refresh: Option<Timestamp>,
    /// The images that guests clone, or are about to choose.
    kept: BTreeSet<(&'a str, &'a str)>,
    listed: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Demand<'a> {
    pub(super) fn keeps(&self, image: &NodeImage) -> bool {
        self.kept.contains(&id(image.status()))
    }

    pub(super) fn lists(&self, image: &NodeImage) -> bool {
        self.listed.contains(&id(image.status()))
    }

    fn add(
        &mut self,
        site: &BakeSettings,
        guest: &'a ResolvedGuest,
        images: &[&'a NodeImage],
        now: Timestamp,
    ) {
        let status = guest.status.as_ref();
        let in_use = status.map_or(&[][..], |status| &status.node_images);
        let next = status.and_then(|status| status.next_node_image.as_deref());
        let earlier = status.and_then(|status| before_upgrade(&guest.running, status, in_use));
        let current = in_force(guest);
        self.listed.extend(in_use.iter().map(id));
        self.kept
            .extend([current, next, earlier].into_iter().flatten().map(id));
        if baked_specs(guest).next().is_none() {
            return;
        }
        let namespace = guest.metadata.namespace.as_deref().unwrap_or_default();
        let usable = images
            .iter()
            .filter(|image| image.serves(site, namespace, in_use));
        let usable: Vec<_> = usable.map(|image| image.status()).collect();
        // A guest without an image may fall back on an old one.
        if current.is_none_or(|current| !usable.contains(&current)) {
            let may_go_back = status.is_none_or(|status| is_restoring(&guest.running, status));
            let fallbacks = usable.iter().filter(|image| {
                baked_specs(guest).any(|spec| may_go_back || image.version == spec.version)
            });
            self.kept.extend(fallbacks.map(|image| id(image)));
        }
        for spec in baked_specs(guest) {
            // Any image of the old version will do for repairs while an upgrade waits.
            let version = &spec.version;
            let is_left = guest
                .candidate()
                .is_some_and(|next| next.version != *version);
            let after = spec
                .rollout_after
                .as_ref()
                .map(|time| time.0)
                .filter(|_| !is_left);
            let future = after.filter(|after| *after > now);
            self.next_refresh = future.into_iter().chain(self.next_refresh).min();
            let suitable = usable.iter().filter(|image| {
                image.version == *version
                    && !predates(&image.name, after, now)
                    // Otherwise another bake would not help.
                    && (fits_all(&image.size, spec) || !fits_all(&site.disk.size, spec))
            });
            // The guest is about to choose this one, if it has not.
            if let Some(image) = suitable.max_by_key(|image| (in_use.contains(image), &image.name))
            {
                self.kept.insert(id(image));
            } else if may_bake(guest) {
                let key = (site.namespace_for(namespace).to_owned(), version.clone());
                let request = Request::new(site, spec);
                self.requests
                    .entry(key)
                    .or_default()
                    .insert(request.digest.clone(), request);
            }
        }
    }
}

fn id(image: &NodeImageStatus) -> (&str, &str) {
    (&image.namespace, &image.name)
}

pub(super) fn of<'a>(
    site: &BakeSettings,
    guests: &[&'a ResolvedGuest],
    images: &[&'a NodeImage],
    now: Timestamp,
) -> Demand<'a> {
    let mut demand = Demand::default();
    for guest in guests {
        demand.add(site, guest, images, now);
    }
    demand
}

fn may_bake(guest: &ResolvedGuest) -> bool {
    // Such a bake could not finish.
    let hopeless = [
        Reason::NamespaceNotForGuests,
        Reason::KubeVirtUnsupported,
        Reason::StorageClassNotFound,
    ]
    .map(Reason::as_str);
    let mut conditions = guest.status.iter().flat_map(|status| &status.conditions);
    conditions
        .any(|c| c.type_ == ConditionType::Accepted.as_str() && !hopeless.contains(&&*c.reason))
        && guest.is_accepted
        && guest.signals().hold(Activity::Baking).is_none()
}
