//! Liveness and readiness.
//!
//! Liveness fails if a loop misses its heartbeat, which a restart may fix. Readiness fails if the
//! process cannot serve yet, which a restart would not fix.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::clock::{Instant, monotonic};

type Check = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The state behind `/healthz` and `/readyz`. Clones share it.
#[derive(Clone, Default)]
pub struct Health {
    heartbeats: Arc<Mutex<Vec<Heartbeat>>>,
    checks: Arc<Mutex<Vec<(&'static str, Check)>>>,
}

/// The heartbeat of one loop. Clones share it.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    name: &'static str,
    timeout: Duration,
    last: Arc<Mutex<Instant>>,
}

impl Heartbeat {
    /// Records that the loop is alive.
    pub(crate) fn beat(&self) {
        *lock(&self.last) = monotonic();
    }

    fn failure(&self, now: Instant) -> Option<String> {
        let age = now.saturating_duration_since(*lock(&self.last));
        (age > self.timeout).then(|| format!("{}: no heartbeat for {age:.0?}", self.name))
    }
}

/// The result of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// One message per failed check.
    pub failures: Vec<String>,
}

impl Report {
    /// Returns true if no check failed.
    pub fn is_ok(&self) -> bool {
        self.failures.is_empty()
    }
}

impl Health {
    /// Creates a state without checks, which is live and ready.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers a loop that must beat at least once per `timeout`, starting now.
    pub fn heartbeat(&self, name: &'static str, timeout: Duration) -> Heartbeat {
        let heartbeat = Heartbeat {
            name,
            timeout,
            last: Arc::new(Mutex::new(monotonic())),
        };
        lock(&self.heartbeats).push(heartbeat.clone());
        heartbeat
    }

    /// Registers a readiness check. It runs on every probe and must not block.
    pub fn check(
        &self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) {
        lock(&self.checks).push((name, Box::new(check)));
    }

    /// Evaluates liveness.
    pub fn live(&self, now: Instant) -> Report {
        Report {
            failures: lock(&self.heartbeats)
                .iter()
                .filter_map(|p| p.failure(now))
                .collect(),
        }
    }

    /// Evaluates readiness.
    pub fn ready(&self) -> Report {
        let failure = |(name, check): &(&'static str, Check)| {
            check().err().map(|missing| format!("{name}: {missing}"))
        };
        Report {
            failures: lock(&self.checks).iter().filter_map(failure).collect(),
        }
    }
}

impl fmt::Debug for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let checks: Vec<_> = lock(&self.checks).iter().map(|(name, _)| *name).collect();
        f.debug_struct("Health")
            .field("heartbeats", &self.heartbeats)
            .field("checks", &checks)
            .finish()
    }
}

/// Ignores poisoning, because every update is a single operation.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_loop_fails_liveness() {
        let health = Health::new();
        let heartbeat = health.heartbeat("reconcile", Duration::from_secs(30));
        tokio::time::advance(Duration::from_secs(30)).await;
        assert!(health.live(monotonic()).is_ok());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(
            health.live(monotonic()).failures,
            ["reconcile: no heartbeat for 31s"]
        );
        heartbeat.beat();
        assert!(health.live(monotonic()).is_ok());
    }

    #[test]
    fn readiness_names_failed_check() {
        let health = Health::new();
        health.check("machines", || Ok(()));
        assert!(health.ready().is_ok());
        health.check("disks", || Err("the first list is not complete".to_owned()));
        assert_eq!(
            health.ready().failures,
            ["disks: the first list is not complete"]
        );
    }
}
