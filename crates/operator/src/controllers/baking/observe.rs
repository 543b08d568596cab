//! Reads node images and their builders.

use std::time::Duration;

use futures::{StreamExt, stream};
use guestcluster_api::{GuestCluster, labels};
use guestcluster_foreign::cdi::DataVolume;
use guestcluster_planner::baking::{Builder, NodeImage, NodeImages, Quotas};
use guestcluster_shell::NamespacedName;
use kube::ResourceExt;
use tracing::warn;

use crate::cache::stores::Stores;
use crate::cache::volume::node_affinity;
use crate::controllers::guest_cluster::Context;
use crate::controllers::guest_cluster::observe::{consoles, convert, infra};
use crate::error::Error;
use crate::mutex::lock;

const CONCURRENT_READS: usize = 16;
/// A read from a failed host hangs, and would delay every other bake.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(5);

fn image(stores: &Stores, volume: &DataVolume) -> Option<NodeImage> {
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

/// Returns a namespace's quotas, and the DataVolumes that they hold up.
pub(super) fn quotas(stores: &Stores, namespace: &str) -> Quotas {
    let mut quotas = Quotas::default();
    quotas.limits = infra::quotas(stores, namespace);
    if !quotas.limits.is_empty() {
        let mut disks = stores.disks.in_namespace(namespace);
        disks.retain(|disk| {
            let mut conditions = disk.status.iter().flat_map(|status| &status.conditions);
            conditions.any(|c| c.reason.as_deref() == Some("ErrExceededQuota"))
        });
        quotas.refused = disks.iter().map(|disk| disk.name_any()).collect();
    }
    quotas
}

/// Returns the images that a guest may use, and the bakes that it may wait for.
pub(crate) fn for_guest(context: &Context, cluster: &GuestCluster) -> NodeImages {
    let mut seen = NodeImages::default();
    if !super::concerns(cluster) {
        return seen;
    }
    let (site, own) = (
        &context.settings.node_images,
        cluster.namespace().unwrap_or_default(),
    );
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
        let volumes = context.stores.node_images.in_namespace(namespace);
        let images = volumes
            .iter()
            .filter_map(|volume| image(&context.stores, volume));
        let usable = images.filter(|image| image.serves(site, &own, in_use));
        seen.baked
            .extend(usable.map(|image| image.status().clone()));
    }
    for ((namespace, version), progress) in &*lock(&context.memories.bakes.progress) {
        if namespace == home {
            seen.progress.insert(version.clone(), progress.clone());
        }
    }
    seen
}

/// Returns all images, and the builders of the unfinished ones.
pub(super) async fn with_builders(context: &Context) -> Vec<(NodeImage, Option<Builder>)> {
    let volumes = context.stores.node_images.all();
    let images: Vec<_> = volumes
        .iter()
        .filter_map(|volume| image(&context.stores, volume))
        .collect();
    let read = |image: NodeImage| async move {
        let builder = builder(context, &image)
            .await
            .inspect_err(|error| warn!(%error, "cannot read builder"));
        (image, builder.ok())
    };
    stream::iter(images)
        .map(read)
        .buffered(CONCURRENT_READS)
        .collect()
        .await
}

/// Reads past the cache, in which a builder can be missing while it writes to the disk.
async fn builder(context: &Context, image: &NodeImage) -> Result<Builder, Error> {
    let mut builder = Builder::default();
    if image.is_baked() {
        return Ok(builder);
    }
    let (infra, namespace, name) = (
        context.infra(),
        &image.status().namespace,
        &image.status().name,
    );
    let pods = context
        .stores
        .launchers
        .with_label(namespace, labels::CLUSTER, Some(name));
    let pod = pods
        .iter()
        .max_by_key(|pod| pod.creation_timestamp())
        .map(AsRef::as_ref);
    builder.vm = infra
        .read(namespace, name)
        .await?
        .map(|vm| convert::vm(&vm));
    builder.vmi = infra
        .read(namespace, name)
        .await?
        .map(|vmi| convert::to_vmi(&vmi, pod));
    if let Some(pod) = pod {
        let read =
            consoles::read_console(infra.api(namespace), infra.writer.clone(), pod.name_any());
        let lines = tokio::time::timeout(CONSOLE_TIMEOUT, read).await;
        builder.console = lines.ok().flatten().unwrap_or_default();
    }
    Ok(builder)
}

/// Returns whether a root disk was made from the image.
pub(super) fn has_clone(stores: &Stores, image: &NodeImage) -> bool {
    let has_in = |namespace: &str| {
        !stores
            .disks
            .with_label(namespace, labels::NODE_IMAGE, Some(&image.status().name))
            .is_empty()
    };
    has_in(&image.status().namespace)
        || (image.is_shared()
            && stores
                .namespaces
                .all()
                .iter()
                .any(|namespace| has_in(&namespace.name_any())))
}
