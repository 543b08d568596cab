//! Reads node images and their builders.

use std::time::Duration;

use futures::{StreamExt, stream};
use guestcluster_api::labels;
use guestcluster_planner::fleet::baking::{Builder, Quotas};
use guestcluster_planner::model::baking::NodeImage;
use kube::ResourceExt;
use tracing::warn;

use super::Context;
use crate::cache::node_images::image;
use crate::cache::stores::Stores;
use crate::cache::{convert, storage};
use crate::error::Error;
use crate::infra_api::console::read_console;

const CONCURRENT_READS: usize = 16;
/// A read from a failed host hangs, and would delay every other bake.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a namespace's quotas, and the DataVolumes that they hold up.
pub(super) fn quotas(stores: &Stores, namespace: &str) -> Quotas {
    let mut quotas = Quotas::default();
    quotas.limits = storage::quotas(stores, namespace);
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

/// Returns all images, and the builders of the unfinished ones.
pub(super) async fn with_builders(context: &Context<'_>) -> Vec<(NodeImage, Option<Builder>)> {
    let volumes = context.stores.node_images.all();
    let images: Vec<_> = volumes
        .iter()
        .filter_map(|volume| image(context.stores, volume))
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
async fn builder(context: &Context<'_>, image: &NodeImage) -> Result<Builder, Error> {
    let mut builder = Builder::default();
    if image.is_baked() {
        return Ok(builder);
    }
    let (infra, namespace, name) = (
        context.infra,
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
        let read = read_console(infra.api(namespace), infra.writer.clone(), pod.name_any());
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
