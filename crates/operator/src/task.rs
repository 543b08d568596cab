//! Runs a guest's requests beside their connections.

use futures::FutureExt as _;

/// Awaits `work` as a task of its own, which ends when the caller stops waiting.
///
/// Reconciles run on the main thread and connections on the workers. From there, every request
/// would wake both threads several times, and wait for other guests' plans.
pub(crate) async fn on_worker<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let (work, result) = work.remote_handle();
    tokio::spawn(work);
    result.await
}
