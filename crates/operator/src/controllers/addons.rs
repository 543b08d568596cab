//! The add-on controller. It has its own queue, so that a slow or broken add-on delays no repair.

mod client;
mod response;
mod sources;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::status::{AddonPhase, AddonStatus};
use guestcluster_planner::addons::{Addon, Request};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::backoff::Jitter;
use guestcluster_shell::health::Health;
use guestcluster_shell::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_shell::shutdown::Shutdown;

use super::STALL_TIMEOUT;
use super::guest_cluster::Context;
use super::leader::WRITE_TIMEOUT;
use crate::error::Error;
use crate::guest::client_cache::ClientKey;
use crate::mutex::lock;
use client::ObjectClient;

/// Neither the sources nor the applied objects are watched.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// The delay grows by this much with each sync that leaves an add-on unready.
const RETRY_STEP: Duration = Duration::from_secs(1);
/// A brief API outage leaves the status alone.
const ERRORS_UNTIL_REPORTED: u32 = 5;
/// Each sync holds all manifests of its guest in memory.
const CONCURRENCY: NonZeroUsize = NonZeroUsize::MIN.saturating_add(3);
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);

/// Passes requests from the GuestCluster controller, and reports back to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddonSyncs {
    guests: Arc<Mutex<BTreeMap<NamespacedName, Guest>>>,
    queue: Queue<NamespacedName>,
}

#[derive(Clone, Debug)]
struct Guest {
    request: Arc<Request>,
    target: ClientKey,
    report: Option<Vec<AddonStatus>>,
    /// Consecutive syncs that left an add-on unready.
    retries: u32,
    /// Consecutive syncs that could not start.
    errors: u32,
}

impl Guest {
    /// Returns whether the report has changed.
    fn record(&mut self, result: &Result<Vec<AddonStatus>, Error>) -> bool {
        self.errors = if result.is_ok() {
            0
        } else {
            self.errors.saturating_add(1)
        };
        let report = match result {
            Ok(report) => report.clone(),
            // An empty report would mean that pruning has finished.
            Err(_) if self.errors != ERRORS_UNTIL_REPORTED || self.request.addons.is_empty() => {
                return false;
            }
            Err(error) => {
                let failed = |addon: &Addon| AddonStatus {
                    name: addon.name.clone(),
                    phase: AddonPhase::Failed,
                    message: format!("{:.600}", error.explain()),
                    revision: addon.revision(),
                };
                self.request.addons.iter().map(failed).collect()
            }
        };
        let is_ready = report.iter().all(|addon| addon.phase == AddonPhase::Ready);
        self.retries = if is_ready {
            0
        } else {
            self.retries.saturating_add(1)
        };
        self.report.replace(report) != self.report
    }
}

impl AddonSyncs {
    /// Starts, updates or stops the syncing of a guest.
    pub fn request(&self, key: &NamespacedName, work: Option<(Request, ClientKey)>) {
        let mut guests = lock(&self.guests);
        match (work, guests.get_mut(key)) {
            (None, _) => drop(guests.remove(key)),
            (Some((request, target)), Some(guest)) if *guest.request == request => {
                guest.target = target;
            }
            (Some((request, target)), _) => {
                guests.insert(
                    key.clone(),
                    Guest {
                        request: Arc::new(request),
                        target,
                        report: None,
                        retries: 0,
                        errors: 0,
                    },
                );
                self.queue.add(key.clone());
            }
        }
    }

    /// Returns the last result for the current request.
    pub fn report(&self, key: &NamespacedName) -> Option<Vec<AddonStatus>> {
        lock(&self.guests).get(key)?.report.clone()
    }

    /// Calls `update`, unless the request was replaced or withdrawn.
    fn if_current<T>(
        &self,
        key: &NamespacedName,
        request: &Arc<Request>,
        update: impl FnOnce(&mut Guest) -> T,
    ) -> Option<T> {
        let mut guests = lock(&self.guests);
        guests
            .get_mut(key)
            .filter(|guest| Arc::ptr_eq(&guest.request, request))
            .map(update)
    }
}

/// Syncs add-ons until shutdown, and adds a guest to `clusters` when its result changes.
pub(crate) async fn run(
    context: &Context,
    clusters: Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let limits = Limits {
        concurrency: CONCURRENCY,
        reconcile: SYNC_TIMEOUT,
        ..Limits::default()
    };
    Loop::new(
        context.memories.addons.queue.clone(),
        limits,
        Jitter::from_seed(rand::random()),
    )
    .fair_by(|key| &key.namespace)
    .heartbeat(health.heartbeat("addons", STALL_TIMEOUT))
    .run(shutdown, |key| Box::pin(reconcile(context, &clusters, key)))
    .await;
}

async fn reconcile(
    context: &Context,
    clusters: &Queue<NamespacedName>,
    key: NamespacedName,
) -> Result<Requeue, Error> {
    let syncs = &context.memories.addons;
    let Some(Guest {
        request, target, ..
    }) = lock(&syncs.guests).get(&key).cloned()
    else {
        return Ok(Requeue::Gone);
    };
    let may_write =
        || context.leader.check().is_ok() && syncs.if_current(&key, &request, |_| ()).is_some();
    let result = async {
        let addons = sources::load(&context.client, &context.writer, &request).await?;
        let client = context.doors.uncached(&target, WRITE_TIMEOUT).await?;
        sync::sync(
            ObjectClient::new(client, &may_write),
            &addons,
            &request.epoch,
        )
        .await
    };
    let result = Box::pin(result).await;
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
