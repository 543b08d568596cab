//! Waits that show their cause, for commands that try something on a cluster.

use std::cell::RefCell;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use k8s_openapi::jiff::SignedDuration;

use crate::connection::is_forbidden;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Progress {
    /// Why the last poll failed.
    waiting_for: RefCell<String>,
}

impl Progress {
    /// Polls until `check` succeeds, and logs why it does not. The caller sets the time limit.
    pub async fn until<T>(&self, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        loop {
            let reason = match Box::pin(check()).await {
                Err(error) if !error.downcast_ref().is_some_and(is_forbidden) => {
                    format!("{error:#}")
                }
                result => return result,
            };
            if self.waiting_for.replace(reason.clone()) != reason {
                log(&format!("  {reason}"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// After a timeout, the error says what `work` was waiting for.
    pub async fn within<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.waiting_for.take();
        let result = tokio::time::timeout(limit, Box::pin(work)).await;
        result.map_err(|_| anyhow!("timed out after {limit:?}: {}", self.waiting_for.take()))?
    }
}

/// Parses a time limit.
pub fn duration(text: &str) -> Result<Duration> {
    let parsed = text
        .parse::<SignedDuration>()
        .ok()
        .filter(SignedDuration::is_positive);
    Ok(parsed
        .context("expected a positive duration, such as 90s or 20m")?
        .unsigned_abs())
}

/// Unlike `eprintln!`, this does not panic when the terminal is gone, so the cleanup still runs.
pub fn log(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", line.replace(char::is_control, " "));
}
