//! The reconcile loop.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tracing::{Instrument, debug, error_span, warn};

use super::schedule::{Due, GroupLimit};
use super::{Limits, Queue, Requeue};
use crate::backoff::{Backoff, Jitter, jittered};
use crate::clock::{Instant, monotonic};
use crate::error::{Class, Classify};
use crate::health::Heartbeat;
use crate::metrics::ReconcileMetrics;
use crate::shutdown::Shutdown;

/// An idle loop wakes this often to stay live.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A shorter delay, other than none, means that a key waits for something.
const POLL: Duration = Duration::from_secs(20);

/// Takes keys from a [`Queue`] and reconciles them.
#[derive(Debug)]
pub struct Loop<Id> {
    queue: Queue<Id>,
    limits: Limits,
    jitter: Jitter,
    heartbeat: Option<Heartbeat>,
    metrics: Option<ReconcileMetrics>,
}

/// How one reconcile ended.
enum Outcome<E> {
    Done(Requeue),
    Failed(E),
    TimedOut,
}

impl<E: Classify> Outcome<E> {
    fn failure(&self) -> Option<Class> {
        match self {
            Self::Done(_) => None,
            Self::Failed(error) => Some(error.class()),
            Self::TimedOut => Some(Class::Transient),
        }
    }
}

impl<Id> Loop<Id>
where
    Id: Ord + Clone + Display,
{
    /// Creates a loop.
    pub fn new(queue: Queue<Id>, limits: Limits) -> Self {
        Self {
            queue,
            limits,
            jitter: rand::random,
            heartbeat: None,
            metrics: None,
        }
    }

    /// Sets a heartbeat, which the loop beats at least once per second.
    #[must_use]
    pub fn heartbeat(mut self, heartbeat: Heartbeat) -> Self {
        self.heartbeat = Some(heartbeat);
        self
    }

    /// Limits each group of keys to three quarters of the slots, so that its slow reconciles do not
    /// starve other groups.
    #[must_use]
    pub fn fair_by(self, group: fn(&Id) -> &str) -> Self {
        let slots = self.limits.concurrency.get();
        let max = (slots - slots.div_ceil(4)).max(1);
        self.queue.schedule().group_limit = Some(GroupLimit { group, max });
        self
    }

    /// Counts and times the reconciles.
    #[must_use]
    pub fn metrics(mut self, metrics: ReconcileMetrics) -> Self {
        self.metrics = Some(metrics);
        self
    }

    /// Runs until shutdown, then drains. Returns the keys whose reconcile was cancelled.
    pub async fn run<F, Fut, E>(self, shutdown: &Shutdown, reconcile: F) -> Vec<Id>
    where
        F: Fn(Id) -> Fut,
        Fut: Future<Output = Result<Requeue, E>>,
        E: Classify,
    {
        let mut backoff = Backoff::new(self.jitter);
        let mut running = FuturesUnordered::new();
        let mut started: BTreeMap<Id, Instant> = BTreeMap::new();
        let requested = shutdown.requested();
        let mut requested = std::pin::pin!(requested);
        loop {
            if let Some(heartbeat) = &self.heartbeat {
                heartbeat.beat();
            }
            while self.has_slot() {
                let Some(id) = self.queue.schedule().take(monotonic()) else {
                    break;
                };
                started.insert(id.clone(), monotonic());
                running.push(self.with_timeout(id.clone(), reconcile(id)));
            }
            let has_slot = self.has_slot();
            tokio::select! {
                biased;
                _ = &mut requested => break,
                Some((id, outcome)) = running.next() => {
                    self.observe(started.remove(&id), outcome.failure());
                    self.reschedule(&mut backoff, &id, &outcome);
                }
                () = self.queue.shared.changed.notified() => {}
                () = self.sleep_until_due(has_slot) => {}
            }
        }
        let finish = async {
            while let Some((id, outcome)) = running.next().await {
                self.observe(started.remove(&id), outcome.failure());
            }
        };
        // The return value reports what timed out.
        let _ = tokio::time::timeout(self.limits.drain, finish).await;
        started.into_keys().collect()
    }

    fn has_slot(&self) -> bool {
        self.queue.schedule().used_slots() < self.limits.concurrency.get()
    }

    /// Runs one reconcile with its timeout and tracing span.
    async fn with_timeout<Fut, E>(&self, id: Id, reconcile: Fut) -> (Id, Outcome<E>)
    where
        Fut: Future<Output = Result<Requeue, E>>,
    {
        let span = error_span!("reconcile", object = %id);
        let limited = tokio::time::timeout(self.limits.reconcile, reconcile);
        let outcome = match limited.instrument(span).await {
            Ok(Ok(requeue)) => Outcome::Done(requeue),
            Ok(Err(error)) => Outcome::Failed(error),
            Err(_elapsed) => Outcome::TimedOut,
        };
        (id, outcome)
    }

    /// Schedules the next reconcile. This is the only place that logs reconcile errors.
    fn reschedule<E: Classify>(&self, backoff: &mut Backoff<Id>, id: &Id, outcome: &Outcome<E>) {
        let wait = match outcome {
            Outcome::Done(requeue) => {
                backoff.succeeded(id);
                self.requeue_delay(*requeue)
            }
            Outcome::Failed(error) => {
                let class = error.class();
                let wait = backoff.failed(id, class, error.made_progress());
                let wait = error.retry_within().map_or(wait, |limit| wait.min(limit));
                let failures = backoff.failures(id);
                if class == Class::Conflict && failures == 1 {
                    debug!(object = %id, class = class.as_str(), %error, "conflict, retrying");
                } else {
                    warn!(object = %id, class = class.as_str(), failures, retry = ?wait, %error,
                        "reconcile failed");
                }
                Some(wait)
            }
            Outcome::TimedOut => {
                let wait = backoff.failed(id, Class::Transient, false);
                let failures = backoff.failures(id);
                warn!(object = %id, class = Class::Transient.as_str(), failures, retry = ?wait,
                    limit = ?self.limits.reconcile, "reconcile timed out");
                Some(wait)
            }
        };
        let next = wait.map(|wait| Due {
            at: monotonic() + wait,
            is_poll: !wait.is_zero() && wait < POLL,
        });
        self.queue.schedule().done(id, next);
    }

    fn requeue_delay(&self, requeue: Requeue) -> Option<Duration> {
        let resync = jittered(self.limits.resync, (self.jitter)());
        match requeue {
            Requeue::OnChange => Some(resync),
            Requeue::After(wait) => Some(wait.min(resync)),
            Requeue::Gone => None,
        }
    }

    fn observe(&self, started: Option<Instant>, failure: Option<Class>) {
        if let (Some(metrics), Some(started)) = (&self.metrics, started) {
            metrics.reconciled(monotonic().saturating_duration_since(started), failure);
        }
    }

    /// Sleeps until the next heartbeat, or until a key is due if a slot is free.
    async fn sleep_until_due(&self, has_slot: bool) {
        let wake_at = monotonic() + HEARTBEAT_INTERVAL;
        let due = if has_slot {
            self.queue.schedule().next_due()
        } else {
            None
        };
        tokio::time::sleep_until(due.map_or(wake_at, |due| due.min(wake_at))).await;
    }
}

#[cfg(test)]
mod tests;
