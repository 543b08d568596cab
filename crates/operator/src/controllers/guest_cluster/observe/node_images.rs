//! Finds the baked node images of a guest.

use guestcluster_planner::model::baking::{BakeSettings, NodeImages};
use guestcluster_planner::model::resolved::ResolvedGuest;
use kube::ResourceExt;

use crate::cache::node_images::image;
use crate::cache::stores::Stores;
use crate::handoff::bakes::{Bakes, concerns};
use crate::mutex::lock;

/// Returns the images that a guest may use, and the bakes that it may wait for.
pub(super) fn for_guest(
    stores: &Stores,
    site: &BakeSettings,
    bakes: &Bakes,
    cluster: &ResolvedGuest,
) -> NodeImages {
    let mut seen = NodeImages::default();
    if !concerns(cluster) {
        return seen;
    }
    let own = cluster.namespace().unwrap_or_default();
    let in_use = cluster
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.node_images);
    let home = site.namespace_for(&own);
    let namespaces = in_use
        .iter()
        .map(|image| &*image.namespace)
        .chain([&own, home]);
    for namespace in namespaces.collect::<std::collections::BTreeSet<_>>() {
        let volumes = stores.node_images.in_namespace(namespace);
        let images = volumes.iter().filter_map(|volume| image(stores, volume));
        let usable = images.filter(|image| image.serves(site, &own, in_use));
        seen.baked
            .extend(usable.map(|image| image.status().clone()));
    }
    for ((namespace, version), progress) in &*lock(&bakes.progress) {
        if namespace == home {
            seen.progress.insert(version.clone(), progress.clone());
        }
    }
    seen
}
