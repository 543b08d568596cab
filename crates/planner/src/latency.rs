//! Paces host drains by the latency of the guest's API, which a move can raise for a while.

use std::time::Duration;

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::context::Context;

/// A probe is slow if it takes longer than this, and [`SLOW_FACTOR`] times as long as usual.
const SLOW_FLOOR: Duration = Duration::from_millis(500);
const SLOW_FACTOR: u32 = 3;
const DEFAULT_TIMEOUT_SECONDS: i32 = 300;

/// How long the probes of a guest's API take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    normal: Duration,
    slow_since: Option<Timestamp>,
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

/// Returns what a move that has not started must wait for.
pub(crate) fn blocker(context: &Context<'_>) -> Option<String> {
    let seconds = context.desired.latency_timeout_seconds;
    let timeout = SignedDuration::from_secs(seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS).into());
    let deadline = crate::time::after(context.observed.latency.slow_since?, timeout);
    (context.now < deadline)
        .then(|| format!("the latency of the guest's API to return to normal, until {deadline:.0}"))
}
