//! Polling with a timeout.

use std::future::Future;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls until `check` returns `Ok(Some(_))`. A timeout error includes the last failure.
pub async fn until<T, F, R>(what: &str, timeout: Duration, mut check: F) -> anyhow::Result<T>
where
    F: FnMut() -> R,
    R: Future<Output = anyhow::Result<Option<T>>>,
{
    let started = Instant::now();
    loop {
        let last_error = match tokio::time::timeout(Duration::from_secs(20), check()).await {
            Ok(Ok(Some(value))) => return Ok(value),
            Ok(Ok(None)) => "condition not met".to_owned(),
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => "the check took over 20 s".to_owned(),
        };
        if started.elapsed() > timeout {
            anyhow::bail!(
                "timed out after {} s waiting for \"{what}\": {last_error}",
                timeout.as_secs()
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
