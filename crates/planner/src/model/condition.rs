//! Builds a status condition.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// The schema allows 32,768 bytes, but that is unreadable in a terminal.
const MAX_MESSAGE_BYTES: usize = 2000;

/// Builds a condition, keeping its transition time if its status is unchanged.
pub(crate) fn new_condition(
    type_: &str,
    status: &str,
    reason: &str,
    mut message: String,
    generation: i64,
    previous: &[Condition],
    now: Timestamp,
) -> Condition {
    if message.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES)
            .rev()
            .find(|at| message.is_char_boundary(*at));
        message.truncate(end.unwrap_or_default());
        message.push('…');
    }
    let before = previous
        .iter()
        .find(|c| c.type_ == type_ && c.status == status);
    Condition {
        type_: type_.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message,
        last_transition_time: before.map_or(Time(now), |c| c.last_transition_time.clone()),
        observed_generation: Some(generation),
    }
}
