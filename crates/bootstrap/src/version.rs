//! Supported Kubernetes versions.

use std::{fmt, ops::RangeInclusive, str::FromStr};

use guestcluster_api::release::Release;
use serde::{Serialize, Serializer};

use crate::Error;

/// A supported Kubernetes release, `v1.<minor>.<patch>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    minor: u16,
    patch: u16,
}

impl Version {
    /// Minors whose kubeadm is known to read `v1beta4`. Later ones parse too.
    pub const SUPPORTED_MINORS: RangeInclusive<u16> = 31..=37;

    /// The releases through which an upgrade passes, unless a class offers others.
    pub const KNOWN: [&str; 6] = [
        "v1.32.13", "v1.33.13", "v1.34.13", "v1.35.12", "v1.36.8", "v1.37.4",
    ];

    /// Returns the minor version.
    pub const fn minor(self) -> u16 {
        self.minor
    }

    /// Returns the patch version.
    pub const fn patch(self) -> u16 {
        self.patch
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v1.{}.{}", self.minor, self.patch)
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let version = Release::parse(text)?;
            let minor = version.minor.try_into().ok()?;
            let patch = version.patch?.try_into().ok()?;
            let is_release = version.is_tag && !version.has_suffix;
            (is_release && version.major == 1 && minor >= *Self::SUPPORTED_MINORS.start())
                .then_some(Self { minor, patch })
        };
        parse().ok_or_else(|| Error::UnsupportedVersion(text.to_owned()))
    }
}
