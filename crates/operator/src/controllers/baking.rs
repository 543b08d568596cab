//! The controller that bakes node images. One reconcile covers them all, because guests share them.
//!
//! All lasting state is on the image's DataVolume, so a bake outlives the operator.

mod execute;
pub(crate) mod observe;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::GuestCluster;
use guestcluster_planner::Blocker;
use guestcluster_planner::baking::{self, Bake, BakeKey, Retention, Write, baked_specs};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::backoff::Jitter;
use guestcluster_shell::clock::{monotonic, now};
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::health::Health;
use guestcluster_shell::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_shell::shutdown::Shutdown;
use tracing::warn;

use super::STALL_TIMEOUT;
use super::failed_writes::FailedWrites;
use super::guest_cluster::Context;
use super::guest_cluster::observe::infra;
use crate::cache::stores::{STALE_CACHE_RETRY, is_behind};
use crate::error::Error;
use crate::mutex::lock;

/// Every status write of a guest enqueues the controller.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// A console cannot be watched.
const BUILDER_POLL: Duration = Duration::from_secs(2);
/// Nothing reports that an orphaned guest's disks are gone.
const UNUSED_POLL: Duration = Duration::from_secs(60);

/// The controller's queue, and what it reports to guests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bakes {
    queue: Queue<NamespacedName>,
    progress: Arc<Mutex<BTreeMap<BakeKey, Blocker>>>,
    retention: Arc<Mutex<Retention>>,
    failed_writes: Arc<Mutex<FailedWrites>>,
}

impl Bakes {
    pub(crate) fn enqueue(&self) {
        self.queue.add_after(key(), DEBOUNCE);
    }
}

fn key() -> NamespacedName {
    NamespacedName::new("", "node-images")
}

/// Returns whether the guest, or its restore, needs or keeps a baked image of this version.
pub(crate) fn needs(cluster: &GuestCluster, version: &str) -> bool {
    let mut listed = cluster.status.iter().flat_map(|status| &status.node_images);
    baked_specs(cluster).any(|spec| spec.version == version)
        || listed.any(|image| image.version == version)
}

/// Returns whether the guest needs any baked image.
pub(crate) fn concerns(cluster: &GuestCluster) -> bool {
    baked_specs(cluster).next().is_some()
}

/// Runs the controller until shutdown.
pub(crate) async fn run(
    context: &Context,
    guests: &Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let expectations = &Expectations::new().with(&context.stores.node_images);
    let queue = context.memories.bakes.queue.clone();
    Loop::new(queue, Limits::default(), Jitter::from_seed(rand::random()))
        .heartbeat(health.heartbeat("baking", STALL_TIMEOUT))
        .run(shutdown, |_| {
            Box::pin(reconcile(context, expectations, guests))
        })
        .await;
}

async fn reconcile(
    context: &Context,
    expectations: &Expectations,
    queue: &Queue<NamespacedName>,
) -> Result<Requeue, Error> {
    let stores = &context.stores;
    if !stores.node_images.is_ready() || !stores.disks.is_ready() || is_behind(expectations, &key())
    {
        return Ok(Requeue::After(STALE_CACHE_RETRY));
    }
    let images = observe::with_builders(context).await;
    let guests = stores.clusters.all();
    let guests: Vec<_> = guests.iter().map(AsRef::as_ref).collect();
    let infra = &infra::storage(stores);
    let mut plan = baking::plan(&context.settings, infra, &guests, &images, now());
    for images in [&mut plan.unused, &mut plan.spare] {
        images.retain(|image| !observe::has_clone(stores, image));
    }
    let surplus = {
        let mut retention = lock(&context.memories.bakes.retention);
        let quotas = |namespace: &str| observe::quotas(stores, namespace);
        let displaced = retention.displaced(&mut plan, infra, &guests, quotas, now());
        [
            plan.replaced,
            displaced,
            retention.expired(&context.settings, plan.unused, now()),
        ]
        .concat()
    };
    // First, because a bake may need their quota.
    for image in surplus {
        let (writes, status) = ([Write::Delete(image)], image.status());
        if let Err(error) = execute::run(context, expectations, &status.namespace, &writes).await {
            warn!(%error, image = status.name, "cannot delete node image");
        }
    }
    let mut progress = BTreeMap::new();
    for (key, mut bake) in plan.bakes.into_iter().chain(plan.others) {
        if let Some(error) = write(context, expectations, &key, &bake).await {
            bake.reject(&key, &error);
        }
        progress.entry(key).or_insert(bake.progress);
    }
    publish(context, &progress, &guests, queue);
    let waits = [
        (!progress.is_empty()).then_some(BUILDER_POLL),
        (!images.is_empty()).then_some(UNUSED_POLL),
        plan.next_refresh
            .map(|at| at.duration_since(now()).try_into().unwrap_or_default()),
    ];
    Ok(waits
        .into_iter()
        .flatten()
        .min()
        .map_or(Requeue::OnChange, Requeue::After))
}

/// Returns the error of writes that keep failing.
async fn write(
    context: &Context,
    expectations: &Expectations,
    (namespace, version): &BakeKey,
    bake: &Bake<'_>,
) -> Option<String> {
    let (id, failed) = (
        format!("{namespace}/{version}/{}", bake.id),
        &context.memories.bakes.failed_writes,
    );
    let is_due = lock(failed).backoff(&id, monotonic()).is_none();
    if is_due {
        let result = execute::run(context, expectations, namespace, &bake.writes).await;
        let error = result
            .err()
            .inspect(|error| warn!(%error, id, "cannot bake node image"));
        lock(failed).record(&id, error.as_ref(), monotonic());
    }
    lock(failed).rejections(monotonic()).remove(&id)
}

/// Enqueues the guests whose bake has news.
fn publish(
    context: &Context,
    progress: &BTreeMap<BakeKey, Blocker>,
    guests: &[&GuestCluster],
    queue: &Queue<NamespacedName>,
) {
    let before = std::mem::replace(
        &mut *lock(&context.memories.bakes.progress),
        progress.clone(),
    );
    for ((namespace, version), _) in progress
        .iter()
        .filter(|(key, new)| before.get(*key) != Some(new))
    {
        let keys = guests
            .iter()
            .filter(|guest| needs(guest, version))
            .map(|guest| NamespacedName::of(*guest));
        for key in keys
            .filter(|key| context.settings.node_images.namespace_for(&key.namespace) == namespace)
        {
            queue.add(key);
        }
    }
}
