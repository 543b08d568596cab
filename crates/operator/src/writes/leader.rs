//! Gates writes on leader election.

use std::time::Duration;

use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::lease::Leadership;
use tokio::sync::watch;

use crate::error::Error;

/// Timeout for one request to the infrastructure. A healthy leader always has more time left on its
/// Lease.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a request in flight to land before the Lease expires.
const LEASE_MARGIN: Duration = Duration::from_secs(5);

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
    pub(crate) fn check(&self) -> Result<(), Error> {
        let allowed = self.allows(monotonic(), API_TIMEOUT);
        allowed.then_some(()).ok_or(Error::NotLeading)
    }

    /// Runs an action of several requests, and cancels it if the Lease is about to expire.
    pub(crate) async fn guard<T>(
        &self,
        action: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.check()?;
        tokio::select! {
            biased;
            () = self.expiring() => Err(Error::NotLeading),
            result = action => result,
        }
    }

    async fn expiring(&self) {
        let Self::Elected(leadership) = self else {
            return std::future::pending().await;
        };
        let mut leadership = leadership.clone();
        loop {
            let remaining = leadership.borrow_and_update().remaining(monotonic());
            if remaining <= LEASE_MARGIN {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(remaining.saturating_sub(LEASE_MARGIN)) => {}
                Ok(()) = leadership.changed() => {}
            }
        }
    }

    /// Returns whether this is a standby whose leader has missed a renewal.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Elected(leadership)
            if matches!(*leadership.borrow(), Leadership::Standby { is_overdue: true, .. }))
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
