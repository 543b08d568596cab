//! What is remembered between reconciles.

use guestcluster_planner::model::security::SecurityState;
use guestcluster_runtime::clock::Instant;

/// The latest results, and when they were read.
#[derive(Debug, Default)]
pub struct State {
    pub(super) found: SecurityState,
    pub(super) guest_read: Option<Instant>,
    pub(super) pods_checked: Option<Instant>,
    pub(super) issuer_read: Option<Instant>,
    /// The resourceVersions of the CA and service account Secrets.
    pub(super) versions: [Option<String>; 2],
}
