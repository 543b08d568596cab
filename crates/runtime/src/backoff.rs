//! Per-object retry delays, by error class and number of consecutive failures.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::error::Class;

/// Delay after the first transient failure, before jitter.
pub(crate) const BASE: Duration = Duration::from_secs(1);
/// Maximum delay after transient failures.
pub(crate) const CAP: Duration = Duration::from_secs(5 * 60);
/// Delay after a [`Class::Bug`] error, which only a new release can fix.
pub(crate) const BUG: Duration = Duration::from_secs(10 * 60);

/// A source of fractions in `[0, 1)` that spreads retries of many objects over time.
#[derive(Clone)]
pub struct Jitter(Arc<dyn Fn() -> f64 + Send + Sync>);

impl Jitter {
    /// Wraps a random source. Values outside `[0, 1)` are clamped.
    pub fn new(source: impl Fn() -> f64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(source))
    }

    /// Creates a deterministic source. Seed each process differently, so that replicas do not retry
    /// in lockstep.
    pub fn from_seed(seed: u64) -> Self {
        let state = AtomicU64::new(seed);
        Self::new(move || fraction(state.fetch_add(GOLDEN_GAMMA, Ordering::Relaxed)))
    }

    /// Returns the next fraction.
    pub fn next(&self) -> f64 {
        (self.0)().clamp(0.0, 1.0 - f64::EPSILON)
    }
}

impl fmt::Debug for Jitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jitter")
    }
}

/// The increment of SplitMix64 (Steele, Lea, Flood 2014): 2^64 over the golden ratio, made odd.
const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// Mixes a SplitMix64 state and maps the upper 32 bits to `[0, 1)`.
fn fraction(state: u64) -> f64 {
    let mut bits = state.wrapping_add(GOLDEN_GAMMA);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let upper = u32::try_from((bits ^ (bits >> 31)) >> 32).unwrap_or(u32::MAX);
    f64::from(upper) / (f64::from(u32::MAX) + 1.0)
}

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
        delay(class, *count, self.jitter.next())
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
        let mut backoff = Backoff::new(Jitter::new(|| 0.0));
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
        let mut backoff = Backoff::new(Jitter::new(|| 0.0));
        let waits: Vec<_> = [false, false, false, false, true, true, true]
            .map(|made_progress| backoff.failed(&"a", Class::Transient, made_progress))
            .into();
        assert_eq!(seconds(&waits), [0.5, 1.0, 2.0, 4.0, 1.0, 1.0, 1.0]);
        let conflicts: Vec<_> = (0..3)
            .map(|_| backoff.failed(&"b", Class::Conflict, true))
            .collect();
        assert_eq!(seconds(&conflicts), [0.0, 0.5, 0.5]);
    }

    #[test]
    fn jitter_depends_only_on_seed() {
        let draws = |seed| {
            let jitter = Jitter::from_seed(seed);
            (0..8).map(|_| jitter.next()).collect::<Vec<_>>()
        };
        assert_eq!(draws(7), draws(7));
        assert_ne!(draws(7), draws(8));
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

        #[test]
        fn jitter_is_in_unit_interval(seed: u64) {
            let jitter = Jitter::from_seed(seed);
            for _ in 0..32 {
                prop_assert!((0.0..1.0).contains(&jitter.next()));
            }
        }
    }
}
