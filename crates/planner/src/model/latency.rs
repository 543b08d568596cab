//! The latency of a guest's API.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

/// A probe is slow if it takes longer than this, and [`SLOW_FACTOR`] times as long as usual.
const SLOW_FLOOR: Duration = Duration::from_millis(500);
const SLOW_FACTOR: u32 = 3;

/// How long the probes of a guest's API take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    normal: Duration,
    pub(crate) slow_since: Option<Timestamp>,
}

impl Latency {
    /// Adds a successful probe. Only those of a settled guest define what is normal.
    pub fn record(&mut self, sample: Duration, is_settled: bool, now: Timestamp) {
        if is_settled {
            self.normal = if self.normal.is_zero() {
                sample
            } else {
                (self.normal * 3 + sample) / 4
            };
        }
        // A slow spell that precedes a drain does not use up its time.
        let is_slow = !is_settled && sample > SLOW_FLOOR.max(self.normal * SLOW_FACTOR);
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(now));
    }
}
