//! Gates writes on leader election.

use std::time::Duration;

use guestcluster_shell::clock::{Instant, monotonic};
use guestcluster_shell::lease::Leadership;
use tokio::sync::watch;

use crate::error::Error;

/// Timeout for all calls of one action. A healthy leader always has more time left on its Lease.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(8);

/// Leader election state, checked before each write.
#[derive(Clone, Debug)]
pub enum Leader {
    /// Leader election is disabled.
    Alone,
    /// Leader election is enabled.
    Elected(watch::Receiver<Leadership>),
}

impl Leader {
    /// Returns whether the Lease outlasts a write with this timeout.
    pub fn allows(&self, now: Instant, timeout: Duration) -> bool {
        match self {
            Self::Alone => true,
            Self::Elected(leadership) => leadership.borrow().allows(now, timeout),
        }
    }

    /// Fails unless the Lease outlasts a write that starts now.
    pub(super) fn check(&self) -> Result<(), Error> {
        let allowed = self.allows(monotonic(), WRITE_TIMEOUT);
        allowed.then_some(()).ok_or(Error::NotLeading)
    }

    /// Waits for leadership. Returns `false` if the election ends first.
    pub async fn elected(&self) -> bool {
        match self {
            Self::Alone => true,
            Self::Elected(leadership) => {
                let is_leader =
                    |leadership: &Leadership| matches!(leadership, Leadership::Leading { .. });
                leadership.clone().wait_for(is_leader).await.is_ok()
            }
        }
    }
}
