//! The exit codes of backup and restore Pods.

use crate::backup::DAMAGED;
use crate::restore::NO_ANSWER;

/// Why such a Pod failed. The discriminant is its exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum PodFailure {
    /// Only its message says why.
    Other = 3,
    /// The fault is in the backup's file itself.
    Damaged = 4,
    /// The surviving member's etcd cannot be reached.
    NoAnswer = 5,
}

impl PodFailure {
    /// The only code of earlier releases, whose Pods can outlive an upgrade.
    pub const RELEASED_EXIT_CODE: i32 = 1;

    /// Reads a container's exit. The message counts only with [`Self::RELEASED_EXIT_CODE`].
    pub fn of(exit_code: i32, message: &str) -> Self {
        let known = [(Self::Damaged, DAMAGED), (Self::NoAnswer, NO_ANSWER)];
        let found = known.into_iter().find(|&(failure, prefix)| {
            exit_code == failure as i32
                || (exit_code == Self::RELEASED_EXIT_CODE && message.starts_with(prefix))
        });
        found.map_or(Self::Other, |(failure, _)| failure)
    }
}
