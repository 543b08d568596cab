//! Durations that all controllers share.

use std::time::Duration;

/// Merges a burst of changes into one reconcile.
pub(crate) const DEBOUNCE: Duration = Duration::from_millis(15);
/// A reconcile loop without a heartbeat for this long is stuck.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an eviction denial is kept after the last attempt.
pub(crate) const DENIAL_TTL: Duration = Duration::from_secs(60);
