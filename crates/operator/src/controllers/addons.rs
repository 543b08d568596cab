//! The add-on controller. It has its own queue, so that a slow or broken add-on delays no repair.

mod client;
mod response;
mod sources;
#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;
use std::time::Duration;

use guestcluster_planner::features::addons::sync;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::NamespacedName;

use crate::error::Error;
use crate::guest::client_cache::ClientCache;
use crate::guest::patient::{self, CALL_TIMEOUT};
use crate::handoff::addons::{AddonSyncs, Guest};
use crate::infra_api::InfraApi;
use crate::timing::STALL_TIMEOUT;
use crate::writes::leader::Leader;
pub use client::ObjectClient;

/// Neither the sources nor the applied objects are watched.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// The delay grows by this much with each sync that leaves an add-on unready.
const RETRY_STEP: Duration = Duration::from_secs(1);
/// Each sync holds all manifests of its guest in memory.
const CONCURRENCY: NonZeroUsize = NonZeroUsize::MIN.saturating_add(3);
/// A sync that takes longer goes on without its slot.
const YIELD_AFTER: Duration = Duration::from_secs(45);
/// Allows each of the most objects three requests of a second.
const SYNC_TIMEOUT: Duration = Duration::from_hours(1);

/// What the controller borrows from the operator.
pub(crate) struct Context<'a> {
    pub infra: InfraApi<'a>,
    pub clients: &'a ClientCache,
    pub leader: &'a Leader,
    pub syncs: &'a AddonSyncs,
}

/// Syncs add-ons until shutdown, and adds a guest to `clusters` when its result changes.
pub(crate) async fn run(
    context: &Context<'_>,
    clusters: Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let limits = Limits {
        concurrency: CONCURRENCY,
        reconcile: SYNC_TIMEOUT,
        ..Limits::default()
    };
    Loop::new(context.syncs.queue.clone(), limits)
        .fair_by(|key| &key.namespace)
        .heartbeat(health.heartbeat("addons", STALL_TIMEOUT))
        .run(shutdown, |key| Box::pin(reconcile(context, &clusters, key)))
        .await;
}

async fn reconcile(
    context: &Context<'_>,
    clusters: &Queue<NamespacedName>,
    key: NamespacedName,
) -> Result<Requeue, Error> {
    let syncs = context.syncs;
    let Some(Guest {
        request, target, ..
    }) = syncs.get(&key)
    else {
        return Ok(Requeue::Gone);
    };
    let may_write =
        || context.leader.check().is_ok() && syncs.if_current(&key, &request, |_| ()).is_some();
    let result = async {
        let addons = sources::load(context.infra, &request).await?;
        let client = context.clients.uncached(&target, CALL_TIMEOUT).await?;
        let (queue, key) = (syncs.queue.clone(), key.clone());
        let client = patient::yielding(patient::client(client, None), queue, key);
        sync::sync(ObjectClient::new(client, &may_write), &addons, &request).await
    };
    let result = patient::yield_after(YIELD_AFTER, &syncs.queue, &key, Box::pin(result)).await;
    let delay = syncs.if_current(&key, &request, |guest| {
        if guest.record(&result) {
            clusters.add(key.clone());
        }
        match guest.retries {
            0 => SYNC_INTERVAL,
            retries => SYNC_INTERVAL.min(RETRY_STEP * retries),
        }
    });
    result.map(|_| Requeue::After(delay.unwrap_or_default()))
}
