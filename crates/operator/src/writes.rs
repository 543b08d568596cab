//! What the writes of all controllers share: leadership, backoff and status.

pub mod failed_writes;
pub mod leader;
pub(crate) mod status;
