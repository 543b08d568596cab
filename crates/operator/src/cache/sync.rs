//! Waits for stores to complete their initial list.

use std::sync::Arc;
use std::time::Duration;

use guestcluster_runtime::store::Readiness;

const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A store that must sync before reconciling.
#[derive(Clone)]
pub struct SyncGate {
    /// The resource kind.
    pub kind: String,
    /// The store's sync state.
    pub store: Arc<dyn Readiness>,
}

/// Waits until all stores have synced.
pub(crate) async fn wait_for_sync(gates: &[SyncGate]) {
    while !gates.iter().all(|gate| gate.store.is_ready()) {
        tokio::time::sleep(SYNC_POLL_INTERVAL).await;
    }
}
