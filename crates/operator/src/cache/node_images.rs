//! Reads a baked node image from its DataVolume and PVC.

use guestcluster_api::labels;
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_planner::model::baking::NodeImage;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use super::convert;
use super::stores::Stores;
use super::volume::node_affinity;

pub(crate) fn image(stores: &Stores, volume: &DataVolume) -> Option<NodeImage> {
    let (key, record) = (
        NamespacedName::of(volume),
        volume.annotations().get(labels::BAKE)?,
    );
    let image = NodeImage::parse(&key.namespace, &key.name, convert::disk(volume), record)?;
    let claim = stores.image_claims.get(&key);
    let claim = claim
        .filter(|claim| claim.metadata.deletion_timestamp.is_none() && !is_stranded(stores, &key));
    let copy = claim.as_ref().map(|claim| {
        claim
            .annotations()
            .get(labels::BAKE)
            .map_or("", String::as_str)
    });
    Some(image.with_claim(copy))
}

/// Returns whether no Ready host can attach the PVC.
fn is_stranded(stores: &Stores, pvc: &NamespacedName) -> bool {
    let volumes = stores.volumes.labelled(&pvc.namespace);
    let own = volumes.iter().filter(|volume| {
        volume
            .spec
            .claim_ref
            .iter()
            .any(|claim| *claim.name == *pvc.name)
    });
    let newest = own.max_by_key(|volume| volume.creation_timestamp());
    newest
        .and_then(|volume| node_affinity(volume))
        .is_some_and(|reach| {
            !stores
                .hosts
                .all()
                .iter()
                .any(|host| host.is_ready() && reach.matches_node(&host.name_any(), host.labels()))
        })
}
