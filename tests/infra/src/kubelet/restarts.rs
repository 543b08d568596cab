//! Container restart policy and crash-loop backoff.

use std::time::Duration;

/// Delay before the second restart. It doubles from there.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// Shorter than the kubelet's five minutes, to keep tests fast.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(60);

/// The restart policy of a Pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartPolicy {
    /// Restart after any exit.
    Always,
    /// Restart after a non-zero exit.
    OnFailure,
    /// Never restart.
    Never,
}

impl RestartPolicy {
    /// Parses `spec.restartPolicy`, which defaults to Always.
    pub fn parse(value: Option<&str>) -> Self {
        match value {
            Some("Never") => Self::Never,
            Some("OnFailure") => Self::OnFailure,
            _ => Self::Always,
        }
    }

    /// Returns whether a container that exited with `code` restarts.
    pub fn should_restart(self, code: i32) -> bool {
        match self {
            Self::Always => true,
            Self::OnFailure => code != 0,
            Self::Never => false,
        }
    }
}

/// Exponential crash-loop backoff.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backoff {
    next: Duration,
}

impl Backoff {
    /// Returns the restart delay after a run of length `uptime`. The first restart is immediate.
    pub fn delay(&mut self, uptime: Duration) -> Duration {
        if uptime >= BACKOFF_RESET_AFTER {
            self.next = Duration::ZERO;
        }
        let delay = self.next;
        self.next = (self.next * 2).clamp(INITIAL_BACKOFF, MAX_BACKOFF);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::{Backoff, RestartPolicy};
    use std::time::Duration;

    #[test]
    fn backoff_doubles_and_resets() {
        let mut backoff = Backoff::default();
        let delays: Vec<_> = (0..7)
            .map(|_| backoff.delay(Duration::from_secs(1)).as_secs())
            .collect();
        assert_eq!(delays, [0, 1, 2, 4, 8, 16, 30]);
        assert_eq!(backoff.delay(Duration::from_secs(100)), Duration::ZERO);
    }

    #[test]
    fn restarts_follow_policy() {
        assert!(RestartPolicy::parse(None).should_restart(0));
        assert!(!RestartPolicy::parse(Some("OnFailure")).should_restart(0));
        assert!(RestartPolicy::parse(Some("OnFailure")).should_restart(1));
        assert!(!RestartPolicy::parse(Some("Never")).should_restart(1));
    }
}
