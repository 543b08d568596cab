//! Exports the latency of each guest's etcd and the pressure on its Nodes, without an agent.
//!
//! # Guarantees
//! - No figure enters status or a decision.
//! - A huge, slow or malformed response costs only series of its own guest.
//! - After a failed read or a counter reset, a series is absent.

mod etcd;
mod pressure;
mod read;
#[cfg(test)]
mod tests;

use std::collections::btree_map::{BTreeMap, Entry};
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_shell::NamespacedName;
use guestcluster_shell::backoff::Jitter;
use guestcluster_shell::metrics::{Metrics, Sink};
use guestcluster_shell::queue::{Limits, Loop, Requeue};
use guestcluster_shell::shutdown::Shutdown;

use crate::error::Error;
use crate::guest::client_cache::ClientCache;
use crate::handoff::guest_metrics::MetricTargets;
use crate::mutex::lock;
use crate::task::on_worker;
use read::Reading;

/// Only guests that hang fill these slots.
const CONCURRENCY: NonZeroUsize = NonZeroUsize::MIN.saturating_add(15);
/// A percentile needs two readings, so the second comes early. etcd times its peers every 30 s.
const SECOND_READING: Duration = Duration::from_secs(30);

/// What the controller borrows from the operator.
pub(crate) struct Context<'a> {
    pub clients: &'a ClientCache,
    pub targets: &'a MetricTargets,
    /// Zero turns the readings off.
    pub interval: Duration,
}

/// The last reading of each guest, or `None` until its first one.
type Readings = Arc<Mutex<BTreeMap<NamespacedName, Option<Reading>>>>;

/// Reads the guests until shutdown.
pub(crate) async fn run(context: Context<'_>, metrics: &Metrics, shutdown: &Shutdown) {
    let readings = Readings::default();
    let exported = readings.clone();
    metrics.collect(move |sink| gauges(sink, &exported));
    let limits = Limits {
        concurrency: CONCURRENCY,
        drain: Duration::ZERO,
        resync: context.interval * 2,
        ..Limits::default()
    };
    let jitter = Jitter::from_seed(rand::random());
    Loop::new(context.targets.queue.clone(), limits, jitter)
        .fair_by(|key| &key.namespace)
        .run(shutdown, |key| Box::pin(context.reconcile(&readings, key)))
        .await;
}

impl Context<'_> {
    async fn reconcile(&self, readings: &Readings, key: NamespacedName) -> Result<Requeue, Error> {
        let Some(targets) = self.targets.get(&key).filter(|_| !self.interval.is_zero()) else {
            lock(readings).remove(&key);
            return Ok(Requeue::Gone);
        };
        if let Entry::Vacant(entry) = lock(readings).entry(key.clone()) {
            entry.insert(None);
            // A new leader finds all guests at once.
            return Ok(Requeue::After(self.interval.mul_f64(rand::random())));
        }
        let mut reading = on_worker(read::guest(self.clients.clone(), targets)).await;
        let mut readings = lock(readings);
        let last = readings.entry(key).or_default();
        let wait = last.take().map_or(SECOND_READING, |last| {
            reading.compare_with(last);
            self.interval
        });
        *last = Some(reading);
        Ok(Requeue::After(wait))
    }
}

fn gauges(sink: &mut Sink<'_>, readings: &Readings) {
    for (key, reading) in &*lock(readings) {
        let Some(reading) = reading else { continue };
        let (namespace, cluster) = (("namespace", &*key.namespace), ("cluster", &*key.name));
        for (machine, member) in &reading.members {
            member.gauges(sink, &[namespace, cluster, ("machine", machine)]);
        }
        for (machine, pressure) in &reading.nodes {
            for (resource, ratio) in pressure.ratios() {
                let (machine, resource) = (("machine", &**machine), ("resource", resource));
                let labels = [namespace, cluster, machine, resource];
                let help = "Share of five minutes in which a task on a guest's Node waited";
                sink.gauge("node_pressure_ratio", help, &labels, ratio);
            }
        }
    }
}
