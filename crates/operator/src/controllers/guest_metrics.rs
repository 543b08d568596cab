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

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::metrics::{Metrics, Sink};
use guestcluster_runtime::queue::{Limits, Loop, Requeue};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::NamespacedName;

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

/// When each guest is due, and its last reading.
type Readings = Arc<Mutex<BTreeMap<NamespacedName, (Instant, Option<Reading>)>>>;

/// Reads the guests until shutdown.
pub(crate) async fn run(context: Context<'_>, metrics: &Metrics, shutdown: &Shutdown) {
    let readings = Readings::default();
    let exported = readings.clone();
    metrics.collect(move |sink| gauges(sink, &exported));
    let limits = Limits {
        concurrency: CONCURRENCY,
        drain: Duration::ZERO,
        resync: context.interval * 3,
        ..Limits::default()
    };
    Loop::new(context.targets.queue.clone(), limits)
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
        // A new leader finds all guests at once.
        let first = monotonic() + self.interval.mul_f64(0.9 * rand::random::<f64>());
        let mut due = lock(readings).entry(key.clone()).or_insert((first, None)).0;
        if monotonic() >= due {
            let mut reading = on_worker(read::guest(self.clients.clone(), targets)).await;
            let mut readings = lock(readings);
            due = monotonic() + SECOND_READING;
            if let Some((_, Some(last))) = readings.remove(&key) {
                reading.compare_with(last);
                due = monotonic() + self.interval.mul_f64(0.9).max(SECOND_READING);
            }
            readings.insert(key, (due, Some(reading)));
        }
        // The next probe usually comes within this slack, and its connections are then still open.
        let latest = due + self.interval / 4;
        Ok(Requeue::After(
            latest.saturating_duration_since(monotonic()),
        ))
    }
}

fn gauges(sink: &mut Sink<'_>, readings: &Readings) {
    for (key, (_, reading)) in &*lock(readings) {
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
