//! Requests to replace or restart one machine.
//!
//! They are annotations of the GuestCluster, which no class bounds and no GitOps sync reverts. Each
//! names something that its fulfilment deletes for good, so it acts once without being recorded.

use crate::operations::Activity;

/// What a user asks for one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// The value is the UID of the guest, within which no machine name is reused.
    Replace,
    /// The value is the UID of the machine's VMI.
    Restart,
}

impl Request {
    /// Returns the start of the annotation's key. The machine's name follows.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Replace => "replace.guestcluster.dev/",
            Self::Restart => "restart.guestcluster.dev/",
        }
    }

    /// Returns the activity that fulfils it.
    pub const fn activity(self) -> Activity {
        match self {
            Self::Replace => Activity::Replacement,
            Self::Restart => Activity::Restart,
        }
    }
}
