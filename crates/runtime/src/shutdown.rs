//! Graceful shutdown and exit codes. The first cause wins, and late subscribers still see it.

use std::process::{ExitCode, Termination};

#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows;
use tokio::sync::watch;

/// Why the process shuts down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// SIGTERM or SIGINT.
    Signal,
    /// The lease is lost: another replica may lead by now.
    LeaseLost,
    /// An essential task failed.
    Failure,
}

impl Cause {
    /// Returns the exit code. A lost lease has its own, to distinguish it from a crash.
    pub const fn code(self) -> u8 {
        match self {
            Self::Signal => 0,
            Self::Failure => 1,
            Self::LeaseLost => 3,
        }
    }
}

impl From<Cause> for ExitCode {
    fn from(cause: Cause) -> Self {
        Self::from(cause.code())
    }
}

impl Termination for Cause {
    fn report(self) -> ExitCode {
        self.into()
    }
}

/// Triggers a shutdown.
#[derive(Clone, Debug)]
pub struct Stop(watch::Sender<Option<Cause>>);

/// Receives the shutdown signal.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<Option<Cause>>);

/// Creates a connected trigger and receiver.
pub fn channel() -> (Stop, Shutdown) {
    let (sender, receiver) = watch::channel(None);
    (Stop(sender), Shutdown(receiver))
}

impl Stop {
    /// Requests a shutdown.
    pub fn request(&self, cause: Cause) {
        self.0.send_if_modified(|slot| {
            let first = slot.is_none();
            slot.get_or_insert(cause);
            first
        });
    }

    /// Waits for SIGTERM or SIGINT, then requests a shutdown.
    ///
    /// # Errors
    /// If the signal handlers cannot be installed.
    pub async fn on_signals(&self) -> std::io::Result<()> {
        #[cfg(unix)]
        let (mut terminate, mut interrupt) = (
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        );
        // The plugin links this crate.
        #[cfg(windows)]
        let (mut terminate, mut interrupt) = (windows::ctrl_shutdown()?, windows::ctrl_c()?);
        let name = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        tracing::info!(signal = name, "shutting down");
        self.request(Cause::Signal);
        Ok(())
    }
}

impl Shutdown {
    /// Returns the cause, if a shutdown was requested.
    pub fn cause(&self) -> Option<Cause> {
        *self.0.borrow()
    }

    /// Waits for a shutdown. Dropping every [`Stop`] counts as a failure.
    pub async fn requested(&self) -> Cause {
        match self.0.clone().wait_for(Option::is_some).await {
            Ok(cause) => (*cause).unwrap_or(Cause::Failure),
            Err(_closed) => Cause::Failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn first_cause_wins() {
        let (stop, shutdown) = channel();
        assert_eq!(shutdown.cause(), None);
        stop.request(Cause::LeaseLost);
        stop.request(Cause::Signal);
        assert_eq!(shutdown.requested().await, Cause::LeaseLost);
        assert_eq!(shutdown.clone().requested().await, Cause::LeaseLost);
    }

    #[tokio::test]
    async fn dropped_stop_is_failure() {
        let (stop, shutdown) = channel();
        drop(stop);
        assert_eq!(shutdown.requested().await, Cause::Failure);
    }
}
