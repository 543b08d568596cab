//! Paces host drains by the latency of the guest's API, which a move can raise for a while.

use k8s_openapi::jiff::SignedDuration;

use crate::facts::Context;
use crate::model::time::after;

const DEFAULT_TIMEOUT_SECONDS: i32 = 300;

/// Returns what a move that has not started must wait for.
pub(crate) fn blocker(context: &Context<'_>) -> Option<String> {
    let seconds = context.desired.latency_timeout_seconds;
    let timeout = SignedDuration::from_secs(seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS).into());
    let deadline = after(context.observed.latency.slow_since?, timeout);
    (context.now < deadline)
        .then(|| format!("the latency of the guest's API to return to normal, until {deadline:.0}"))
}
