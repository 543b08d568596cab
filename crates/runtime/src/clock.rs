//! The only module in this crate that reads a clock.
//!
//! Wall time is for status, events and logs. Durations use tokio's monotonic clock, which tests can
//! pause.

pub use tokio::time::Instant;

use k8s_openapi::jiff::Timestamp;

/// Returns the wall-clock time. Call it once per reconcile and pass the result on.
#[allow(
    clippy::disallowed_methods,
    reason = "the one place that reads the system clock"
)]
pub fn now() -> Timestamp {
    // Fails only outside the years -9999 to 9999.
    Timestamp::try_from(std::time::SystemTime::now()).unwrap_or(Timestamp::UNIX_EPOCH)
}

/// Returns the monotonic time, which stops while the machine is suspended.
pub fn monotonic() -> Instant {
    Instant::now()
}
