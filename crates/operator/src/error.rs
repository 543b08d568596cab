//! Reconcile errors and their retry classes.

use std::time::Duration;

use guestcluster_runtime::error::{Class, Classify, Error as CallError};

/// Why a reconcile ended early. Messages never carry key material.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A call to the infrastructure cluster failed.
    #[error(transparent)]
    Infra(#[from] CallError),
    /// A call to the guest's API server failed.
    #[error("guest API: {0}")]
    Guest(#[source] CallError),
    /// A call to the guest's etcd failed.
    #[error("guest etcd: {0}")]
    Etcd(#[source] CallError),
    /// The connection to a guest cannot be set up.
    #[error("cannot connect to {url}: {reason}")]
    Connection {
        /// The server.
        url: String,
        /// The cause.
        reason: String,
    },
    /// A required Secret is missing.
    #[error("Secret {0} does not exist")]
    NoSecret(String),
    /// A required Secret has invalid content.
    #[error("Secret {secret} is invalid: {source}")]
    DamagedSecret {
        /// Name of the Secret.
        secret: String,
        /// The cause.
        source: guestcluster_pki::Error,
    },
    /// Generating a key, certificate or token failed.
    #[error("cannot generate credentials: {0}")]
    Minting(#[source] guestcluster_pki::Error),
    /// Rendering user-data failed.
    #[error("cannot render user-data for {machine}: {reason}")]
    FirstBoot {
        /// Name of the machine.
        machine: String,
        /// The cause.
        reason: String,
    },
    /// An object that the action depends on is missing.
    #[error("{0}")]
    Gone(String),
    /// A planned object is invalid.
    #[error("malformed object: {0}")]
    Malformed(String),
    /// An object failed to deserialize, so the observed state is incomplete.
    #[error("{0}")]
    Unreadable(String),
    /// A reconcile failed after some actions succeeded.
    #[error(transparent)]
    AfterProgress(Box<Error>),
    /// A write was rejected, and the rest of the plan needs a reconcile within this time.
    #[error("{0}")]
    Partial(#[source] Box<Error>, Duration),
    /// This replica is not the leader, or its Lease could expire during a write.
    #[error("leader Lease is not held or is about to expire")]
    NotLeading,
}

impl Error {
    /// Marks the error as following progress, if any actions succeeded.
    #[must_use]
    pub fn after(self, actions: usize) -> Self {
        if actions == 0 {
            self
        } else {
            Self::AfterProgress(Box::new(self))
        }
    }

    /// Returns the message with its root cause, which connection errors otherwise omit.
    pub fn explain(&self) -> String {
        let message = self.to_string();
        let mut innermost: &dyn std::error::Error = self;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        let cause = innermost.to_string();
        if message.contains(&cause) {
            message
        } else {
            format!("{message}: {cause}")
        }
    }
}

impl Classify for Error {
    fn class(&self) -> Class {
        match self {
            Self::Infra(error) | Self::Guest(error) | Self::Etcd(error) => error.class(),
            Self::AfterProgress(error) | Self::Partial(error, _) => error.class(),
            // The plan is stale.
            Self::NoSecret(_) | Self::Gone(_) => Class::Conflict,
            Self::NotLeading => Class::Transient,
            // Retrying cannot help until the input changes.
            Self::DamagedSecret { .. } | Self::FirstBoot { .. } => Class::Rejected,
            Self::Minting(_)
            | Self::Malformed(_)
            | Self::Connection { .. }
            | Self::Unreadable(_) => Class::Bug,
        }
    }

    fn retry_within(&self) -> Option<Duration> {
        match self {
            Self::Partial(_, limit) => Some(*limit),
            _ => None,
        }
    }

    fn made_progress(&self) -> bool {
        matches!(self, Self::AfterProgress(_))
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    fn timeout() -> CallError {
        CallError::Timeout {
            call: "get Secret a".to_owned(),
            limit: Duration::from_secs(1),
        }
    }

    #[rstest]
    #[case::guest_timeout(Error::Guest(timeout()), Class::Transient)]
    #[case::etcd_timeout(Error::Etcd(timeout()), Class::Transient)]
    #[case::missing_secret(Error::NoSecret("a".to_owned()), Class::Conflict)]
    #[case::invalid_secret(
        Error::DamagedSecret {
            secret: "a".to_owned(),
            source: guestcluster_pki::Error::NotACa,
        },
        Class::Rejected
    )]
    #[case::lost_lease(Error::NotLeading, Class::Transient)]
    #[case::malformed_object(Error::Malformed("no name".to_owned()), Class::Bug)]
    fn classifies_errors(#[case] error: Error, #[case] class: Class) {
        assert_eq!(error.class(), class);
    }

    #[test]
    fn progress_keeps_class_and_message() {
        let (first, later) = (Error::Guest(timeout()), Error::Guest(timeout()).after(2));
        assert!(!first.made_progress() && later.made_progress());
        assert_eq!(later.class(), first.class());
        assert_eq!(later.explain(), first.explain());
        assert!(!Error::NotLeading.after(0).made_progress());
    }
}
