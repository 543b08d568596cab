//! What a guest's reconcile knows about its backups.

pub mod proxy;

use guestcluster_api::conditions::Reason;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// What a guest's plan and status need to know about its backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupState {
    /// Reason of the `BackupHealthy` condition.
    pub reason: Reason,
    /// Its message.
    pub message: String,
    /// An upgrade need not wait for a backup.
    pub serves_upgrade: bool,
    /// A snapshot may be streaming.
    pub running: bool,
    /// When the newest completed backup started.
    pub last: Option<Timestamp>,
}

/// The longest that a task may take.
pub const TIMEOUT: SignedDuration = SignedDuration::from_hours(1);
