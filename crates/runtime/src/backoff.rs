//! Per-object retry delays, by error class and number of consecutive failures.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::error::Class;

/// Delay after the first transient failure, before jitter.
pub(crate) const BASE: Duration = Duration::from_secs(1);
/// Maximum delay after transient failures.
pub(crate) const CAP: Duration = Duration::from_mins(5);
/// Delay after a [`Class::Bug`] error, which only a new release can fix.
pub(crate) const BUG: Duration = Duration::from_mins(10);

/// Returns a fraction in `[0, 1)` that spreads retries of many objects over time.
pub(crate) type Jitter = fn() -> f64;

/// Returns the delay after `failures` consecutive failures. `jitter` is in `[0, 1)`.
///
/// The first conflict is retried immediately. Repeated conflicts back off, so that two competing
/// writers do not spin.
pub fn delay(class: Class, failures: u32, jitter: f64) -> Duration {
    match class {
        Class::Conflict if failures <= 1 => Duration::ZERO,
        Class::Conflict => exponential(failures - 1, jitter),
        Class::Transient => exponential(failures, jitter),
        Class::Denied | Class::Rejected => jittered(CAP, jitter),
        Class::Bug => jittered(BUG, jitter),
    }
}

/// Doubles from [`BASE`] to [`CAP`].
fn exponential(failures: u32, jitter: f64) -> Duration {
    let doublings = failures.saturating_sub(1).min(20);
    jittered(BASE.saturating_mul(1 << doublings).min(CAP), jitter)
}

/// Scales `wait` to between 50% and 100%, so that jitter never exceeds the cap.
pub(crate) fn jittered(wait: Duration, jitter: f64) -> Duration {
    wait.mul_f64(0.5 + jitter / 2.0)
}

/// Counts consecutive failures per object.
#[derive(Debug)]
pub struct Backoff<Id> {
    failures: BTreeMap<Id, u32>,
    jitter: Jitter,
}

impl<Id: Ord + Clone> Backoff<Id> {
    /// Creates a backoff with no failures.
    pub fn new(jitter: Jitter) -> Self {
        Self {
            failures: BTreeMap::new(),
            jitter,
        }
    }

    /// Records a failure and returns the delay.
    ///
    /// Progress resets the count, or scattered failures in a long operation would add up to
    /// minutes. It resets to the second step, so that a reconcile that always writes and then fails
    /// cannot spin.
    pub fn failed(&mut self, id: &Id, class: Class, made_progress: bool) -> Duration {
        let count = self.failures.entry(id.clone()).or_default();
        if made_progress {
            *count = (*count).min(1);
        }
        *count = count.saturating_add(1);
        delay(class, *count, (self.jitter)())
    }

    /// Resets the object's failure count.
    pub fn succeeded(&mut self, id: &Id) {
        self.failures.remove(id);
    }

    /// Returns the object's number of consecutive failures.
    pub fn failures(&self, id: &Id) -> u32 {
        self.failures.get(id).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seconds(waits: &[Duration]) -> Vec<f64> {
        waits.iter().map(Duration::as_secs_f64).collect()
    }

    #[test]
    fn transient_delay_doubles_up_to_cap() {
        let waits: Vec<_> = (1..=10).map(|n| delay(Class::Transient, n, 0.0)).collect();
        assert_eq!(
            seconds(&waits),
            [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 150.0]
        );
    }

    #[test]
    fn only_first_conflict_retries_immediately() {
        assert_eq!(delay(Class::Conflict, 1, 0.5), Duration::ZERO);
        assert_eq!(
            delay(Class::Conflict, 5, 0.0),
            delay(Class::Transient, 4, 0.0)
        );
    }

    #[test]
    fn success_resets_only_its_object() {
        let mut backoff = Backoff::new(|| 0.0);
        for id in ["a", "a", "b"] {
            backoff.failed(&id, Class::Transient, false);
        }
        backoff.succeeded(&"a");
        assert_eq!((backoff.failures(&"a"), backoff.failures(&"b")), (0, 1));
        assert_eq!(
            backoff.failed(&"a", Class::Transient, false),
            delay(Class::Transient, 1, 0.0)
        );
    }

    #[test]
    fn progress_resets_to_short_delay() {
        let mut backoff = Backoff::new(|| 0.0);
        let waits: Vec<_> = [false, false, false, false, true, true, true]
            .map(|made_progress| backoff.failed(&"a", Class::Transient, made_progress))
            .into();
        assert_eq!(seconds(&waits), [0.5, 1.0, 2.0, 4.0, 1.0, 1.0, 1.0]);
        let conflicts: Vec<_> = (0..3)
            .map(|_| backoff.failed(&"b", Class::Conflict, true))
            .collect();
        assert_eq!(seconds(&conflicts), [0.0, 0.5, 0.5]);
    }

    proptest! {
        #[test]
        fn delay_never_exceeds_cap(
            class in prop::sample::select(Class::ALL.to_vec()),
            failures in 1_u32..,
            jitter in 0.0..1.0_f64,
        ) {
            let cap = if class == Class::Bug { BUG } else { CAP };
            prop_assert!(delay(class, failures, jitter) <= cap);
        }
    }
}
