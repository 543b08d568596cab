//! A machine's turn to join.

use k8s_openapi::jiff::Timestamp;

/// The value of [`labels::JOIN_TURN`](guestcluster_api::labels::JOIN_TURN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The machine may not join yet.
    Waiting,
    /// It may join since this time.
    Since(Timestamp),
}

impl Turn {
    /// The annotation's value for [`Self::Waiting`].
    pub const WAITING: &'static str = "waiting";

    /// Parses the annotation.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            Self::WAITING => Some(Self::Waiting),
            time => time.parse().ok().map(Self::Since),
        }
    }
}
