//! The controller that bakes node images. One reconcile covers them all, because guests share them.
//!
//! All lasting state is on the image's DataVolume, so a bake outlives the operator.

mod execute;
mod observe;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use guestcluster_planner::fleet::baking::{self, Bake, BakeKey, Retention, Write};
use guestcluster_planner::model::action::Blocker;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::{monotonic, now};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::NamespacedName;
use tracing::warn;

use crate::cache::storage::storage;
use crate::cache::stores::{STALE_CACHE_RETRY, Stores, is_behind};
use crate::error::Error;
use crate::handoff::bakes::{Bakes, key, needs};
use crate::infra_api::InfraApi;
use crate::mutex::lock;
use crate::timing::STALL_TIMEOUT;
use crate::writes::failed_writes::FailedWrites;
use crate::writes::leader::Leader;

/// A console cannot be watched.
const BUILDER_POLL: Duration = Duration::from_secs(2);
/// Nothing reports that an orphaned guest's disks are gone.
const UNUSED_POLL: Duration = Duration::from_secs(60);

/// What the controller borrows from the operator.
pub(crate) struct Context<'a> {
    pub infra: InfraApi<'a>,
    pub stores: &'a Stores,
    pub settings: &'a Settings,
    pub leader: &'a Leader,
    pub bakes: &'a Bakes,
}

/// What the controller remembers between reconciles.
struct State {
    expectations: Expectations,
    retention: Mutex<Retention>,
    failed_writes: Mutex<FailedWrites>,
}

/// Runs the controller until shutdown.
pub(crate) async fn run(
    context: &Context<'_>,
    guests: &Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let state = &State {
        expectations: Expectations::new().with(&context.stores.node_images),
        retention: Mutex::default(),
        failed_writes: Mutex::default(),
    };
    let queue = context.bakes.queue.clone();
    Loop::new(queue, Limits::default())
        .heartbeat(health.heartbeat("baking", STALL_TIMEOUT))
        .run(shutdown, |_| Box::pin(reconcile(context, state, guests)))
        .await;
}

async fn reconcile(
    context: &Context<'_>,
    state: &State,
    queue: &Queue<NamespacedName>,
) -> Result<Requeue, Error> {
    let (stores, expectations) = (context.stores, &state.expectations);
    if !stores.node_images.is_ready() || !stores.disks.is_ready() || is_behind(expectations, &key())
    {
        return Ok(Requeue::After(STALE_CACHE_RETRY));
    }
    let images = observe::with_builders(context).await;
    let guests = stores.clusters.all();
    let guests: Vec<_> = guests.iter().map(AsRef::as_ref).collect();
    let infra = &storage(stores);
    let mut plan = baking::plan(context.settings, infra, &guests, &images, now());
    for images in [&mut plan.unused, &mut plan.spare] {
        images.retain(|image| !observe::has_clone(stores, image));
    }
    let surplus = {
        let mut retention = lock(&state.retention);
        let quotas = |namespace: &str| observe::quotas(stores, namespace);
        let displaced = retention.displaced(&mut plan, infra, &guests, quotas, now());
        [
            plan.replaced,
            displaced,
            retention.expired(context.settings, plan.unused, now()),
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
        if let Some(error) = write(context, state, &key, &bake).await {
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
    context: &Context<'_>,
    state: &State,
    (namespace, version): &BakeKey,
    bake: &Bake<'_>,
) -> Option<String> {
    let (id, failed) = (
        format!("{namespace}/{version}/{}", bake.id),
        &state.failed_writes,
    );
    let is_due = lock(failed).backoff(&id, monotonic()).is_none();
    if is_due {
        let result = execute::run(context, &state.expectations, namespace, &bake.writes).await;
        let error = result
            .err()
            .inspect(|error| warn!(%error, id, "cannot bake node image"));
        lock(failed).record(&id, error.as_ref(), monotonic());
    }
    lock(failed).rejections(monotonic()).remove(&id)
}

/// Enqueues the guests whose bake has news.
fn publish(
    context: &Context<'_>,
    progress: &BTreeMap<BakeKey, Blocker>,
    guests: &[&ResolvedGuest],
    queue: &Queue<NamespacedName>,
) {
    let before = std::mem::replace(&mut *lock(&context.bakes.progress), progress.clone());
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
