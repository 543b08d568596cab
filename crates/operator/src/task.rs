//! Runs a guest's requests beside their connections.

use futures::FutureExt as _;

/// Runs `work` as a task of its own, which ends when the caller stops waiting.
///
/// Reconciles run on the main thread and connections on the workers. From there, every request
/// would wake both threads several times, and wait for other guests' plans.
pub(crate) fn on_worker<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> {
    let (work, result) = Box::pin(work).remote_handle();
    tokio::spawn(work);
    result
}
