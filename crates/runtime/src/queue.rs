//! The work queue and its reconcile loop.
//!
//! # Guarantees
//! - A key is never reconciled concurrently, and at most [`Limits::concurrency`] keys hold a slot.
//!   Up to 64 more may run after [`Queue::release_slot_if_slow`].
//! - A key added during its reconcile is reconciled again afterwards.
//! - A key added several times is reconciled once, at the earliest requested time.
//! - In a backlog, a key that polls lets those go first that have changed or have not run for long.
//! - On shutdown no reconcile starts, and running ones get [`Limits::drain`] to finish.
//! - Every key is reconciled at least once per [`Limits::resync`] until it is [`Requeue::Gone`].
//!
//! # Caveats
//! - Reconciles must be cancel-safe: they are dropped after [`Limits::reconcile`] or the drain.
//! - All reconciles share the loop's task, so one that blocks delays the others.

mod run;
mod schedule;

pub use run::Loop;

use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::clock::monotonic;
use schedule::{Due, Schedule};

/// Longer than a healthy server in the same data centre usually takes.
const SLOW: Duration = Duration::from_millis(50);

/// When to reconcile an object again after a success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// When something changes, or at the next resync.
    OnChange,
    /// After this long, or at the next resync if that is sooner.
    After(Duration),
    /// The object was deleted. Do not requeue it.
    Gone,
}

/// Concurrency and timeouts of the loop.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of concurrent reconciles.
    pub concurrency: NonZeroUsize,
    /// Reconcile timeout, treated as a transient failure. Each API call should have a shorter one.
    pub reconcile: Duration,
    /// Grace period for running reconciles on shutdown.
    pub drain: Duration,
    /// Maximum time between reconciles of an object. Jitter shortens it by up to half.
    pub resync: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            concurrency: NonZeroUsize::MIN.saturating_add(7),
            reconcile: Duration::from_secs(300),
            drain: Duration::from_secs(20),
            resync: Duration::from_secs(600),
        }
    }
}

/// A deduplicating work queue. Clones share it, and adding never blocks.
///
/// Keys stay until a [`Loop`] takes them, so a standby's keys are ready when it becomes leader.
#[derive(Debug)]
pub struct Queue<Id> {
    shared: Arc<Shared<Id>>,
    debounce: Duration,
}

#[derive(Debug)]
struct Shared<Id> {
    schedule: Mutex<Schedule<Id>>,
    changed: Notify,
}

impl<Id> Clone for Queue<Id> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            debounce: self.debounce,
        }
    }
}

/// A queue without a debounce delay.
impl<Id: Ord + Clone> Default for Queue<Id> {
    fn default() -> Self {
        Self::new(Duration::ZERO)
    }
}

impl<Id: Ord + Clone> Queue<Id> {
    /// Creates a queue. Keys wait for `debounce`, so that a burst of changes causes one reconcile.
    pub fn new(debounce: Duration) -> Self {
        let shared = Shared {
            schedule: Mutex::new(Schedule::default()),
            changed: Notify::new(),
        };
        Self {
            shared: Arc::new(shared),
            debounce,
        }
    }

    /// Enqueues a key after the debounce delay.
    pub fn add(&self, id: Id) {
        self.add_after(id, self.debounce);
    }

    /// Enqueues a key after `wait`, unless it is already due sooner.
    pub fn add_after(&self, id: Id, wait: Duration) {
        self.schedule().add(id, Due::at(monotonic() + wait));
        self.shared.changed.notify_one();
    }

    /// Awaits a call to a server that only this key depends on. If the call is slow, the rest of the
    /// key's reconcile runs without a slot, so that hanging servers do not delay other keys.
    pub async fn release_slot_if_slow<T>(&self, id: &Id, call: impl Future<Output = T>) -> T {
        let mut call = std::pin::pin!(call);
        if let Ok(result) = tokio::time::timeout(SLOW, &mut call).await {
            return result;
        }
        self.schedule().release_slot(id);
        self.shared.changed.notify_one();
        call.await
    }

    /// Returns the number of queued keys, including those not yet due.
    pub fn len(&self) -> usize {
        self.schedule().len()
    }

    /// Returns true if no key is queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Ignores poisoning, because every update is a single operation.
    fn schedule(&self) -> MutexGuard<'_, Schedule<Id>> {
        self.shared
            .schedule
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::Queue;

    #[test]
    fn default_queue_has_no_debounce() {
        assert!(Queue::<u8>::default().debounce.is_zero());
    }
}
