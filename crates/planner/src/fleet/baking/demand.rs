//! Finds the node images that guests use or lack.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::operations::{Activity, Signals};
use guestcluster_api::spec::{Disk, Toleration};
use guestcluster_api::status::NodeImageStatus;
use guestcluster_api::{ConditionType, GuestCluster, GuestClusterSpec, Reason};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::BakeKey;
use crate::model::baking::{BakeSettings, NodeImage, baked_specs, predates};
use crate::model::digest::digest;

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
    kept: BTreeSet<(&'a str, &'a str)>,
}

impl Demand<'_> {
    pub(super) fn keeps(&self, image: &NodeImage) -> bool {
        self.kept.contains(&id(image.status()))
    }
}

fn id(image: &NodeImageStatus) -> (&str, &str) {
    (&image.namespace, &image.name)
}

pub(super) fn of<'a>(
    site: &BakeSettings,
    guests: &[&'a GuestCluster],
    images: &[&'a NodeImage],
    now: Timestamp,
) -> Demand<'a> {
    let mut demand = Demand::default();
    for guest in guests {
        let status = guest.status.as_ref();
        let in_use = status.map_or(&[][..], |status| &status.node_images);
        demand.kept.extend(in_use.iter().map(id));
        let namespace = guest.metadata.namespace.as_deref().unwrap_or_default();
        for spec in baked_specs(guest) {
            let after = spec.rollout_after.as_ref().map(|time| time.0);
            demand.next_refresh = after
                .filter(|after| *after > now)
                .into_iter()
                .chain(demand.next_refresh)
                .min();
            let fitting = images.iter().filter(|image| {
                image.status().version == spec.version
                    && image.serves(site, namespace, in_use)
                    && !predates(&image.status().name, after, now)
            });
            // The guest is about to choose this one, if it has not.
            let best = fitting
                .map(|image| image.status())
                .max_by_key(|image| (in_use.contains(image), &image.name));
            if let Some(image) = best {
                demand.kept.insert(id(image));
            } else if may_bake(guest) {
                let key = (
                    site.namespace_for(namespace).to_owned(),
                    spec.version.clone(),
                );
                let request = Request::new(site, spec);
                demand
                    .requests
                    .entry(key)
                    .or_default()
                    .insert(request.digest.clone(), request);
            }
        }
    }
    demand
}

fn may_bake(guest: &GuestCluster) -> bool {
    // Such a bake could not finish, and would hold up the guests that share it.
    let hopeless = [
        Reason::NamespaceNotForGuests,
        Reason::KubeVirtUnsupported,
        Reason::StorageClassNotFound,
    ]
    .map(Reason::as_str);
    let mut conditions = guest.status.iter().flat_map(|status| &status.conditions);
    conditions
        .any(|c| c.type_ == ConditionType::Accepted.as_str() && !hopeless.contains(&&*c.reason))
        && guest.has_effective_spec()
        && Signals::of(guest).hold(Activity::Baking).is_none()
}
