//! Streams etcd snapshots into encrypted archives on a volume or in S3, and back.
//!
//! All functions block: call them with `spawn_blocking` from async code.
//!
//! # Guarantees
//! - Memory use does not depend on the size of the snapshot.
//! - A file appears under its name only when it is complete and etcd's digest has matched.
//! - Errors contain no keys, signed URLs or guest data.

pub mod archive;
mod digest;
pub mod earlier;
pub mod etcd;
mod keys;
pub mod rehearsal;
pub mod restore;
mod store;
pub mod task;
pub mod transfer;
mod transport;

use std::fmt::Display;
use std::io;
use std::path::Path;

use guestcluster_api::PodFailure;
use guestcluster_api::backup::DAMAGED;
use guestcluster_api::restore::NO_ANSWER;

pub use digest::Hashed;
pub use keys::Keys;
pub use store::{S3Credentials, S3Options, Store, StoredFile};
pub use transport::get_text;

/// Why a backup cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key is malformed.
    #[error("the backup key is invalid: use the output of age-keygen (AGE-SECRET-KEY-…)")]
    InvalidKey,
    /// None of the keys opens the backup.
    #[error(
        "the backup was encrypted with another key: use the age identity that it was taken with"
    )]
    WrongKey,
    /// The file is truncated, altered or not a backup.
    #[error("{DAMAGED}: {0}")]
    Damaged(String),
    /// The file was written by a newer release.
    #[error(
        "the backup has format version {0}, which this release cannot read: use a newer release"
    )]
    UnsupportedVersion(u64),
    /// etcd, the destination or a local file failed. The message says which.
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, thiserror::Error)]
#[error("{NO_ANSWER}: {0}")]
struct NoAnswer(String);

impl Error {
    /// Returns what a Pod that ends with this error tells the operator.
    pub fn failure(&self) -> PodFailure {
        match self {
            Self::Damaged(_) => PodFailure::Damaged,
            Self::Io(error) if matches!(error.get_ref(), Some(cause) if cause.is::<NoAnswer>()) => {
                PodFailure::NoAnswer
            }
            Self::InvalidKey | Self::WrongKey | Self::UnsupportedVersion(_) | Self::Io(_) => {
                PodFailure::Other
            }
        }
    }
}

/// Returns a function that prefixes an error with what was attempted.
fn failed<E: Display>(action: impl Display) -> impl Fn(E) -> io::Error {
    move |error| io::Error::other(format!("cannot {action}: {error}"))
}

fn read_text(path: &Path) -> io::Result<String> {
    std::fs::read_to_string(path).map_err(failed(format!("read {}", path.display())))
}
