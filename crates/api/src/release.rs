//! Parses the versions of Kubernetes, KubeVirt, CDI and etcd.

use semver::Version;

/// A version, with or without `v`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// Major version.
    pub major: u64,
    /// Minor version.
    pub minor: u64,
    /// Absent in `v1.9` and `v1.9.x`.
    pub patch: Option<u64>,
    /// Something follows the numbers, as in `v1.9.0-rc.2`.
    pub has_suffix: bool,
    /// The text is one `v` and a valid semantic version.
    pub is_tag: bool,
}

impl Release {
    /// Accepts a semantic version, and any other that starts with two numbers.
    pub fn parse(text: &str) -> Option<Self> {
        let bare = text.trim_start_matches('v');
        let Ok(version) = Version::parse(bare) else {
            return Self::from_leading_numbers(bare);
        };
        Some(Self {
            major: version.major,
            minor: version.minor,
            patch: Some(version.patch),
            has_suffix: !version.pre.is_empty() || !version.build.is_empty(),
            is_tag: text.strip_prefix('v') == Some(bare),
        })
    }

    /// semver refuses a missing patch, leading zeros and some vendors' suffixes.
    fn from_leading_numbers(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '.');
        let (major, minor, rest) = (parts.next()?, parts.next()?, parts.next());
        Some(Self {
            major: major.parse().ok()?,
            minor: minor.parse().ok()?,
            patch: rest.and_then(|rest| rest.split(['-', '+']).next()?.parse().ok()),
            has_suffix: rest.is_some_and(|rest| rest.parse::<u64>().is_err()),
            is_tag: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_what_vendors_publish() {
        for (text, expected) in [
            ("v1.9.2", (Some(2), false, true)),
            ("1.9.2", (Some(2), false, false)),
            ("v1.9.2-rc.1", (Some(2), true, true)),
            ("v1.9.2+k3s1", (Some(2), true, true)),
            ("v1.9.2-el9_4.01", (Some(2), true, false)),
            ("v1.09.2", (Some(2), false, false)),
            ("v1.9", (None, false, false)),
            ("v1.9.x", (None, true, false)),
        ] {
            let found = Release::parse(text).unwrap();
            assert_eq!((found.major, found.minor), (1, 9), "{text}");
            assert_eq!(
                (found.patch, found.has_suffix, found.is_tag),
                expected,
                "{text}"
            );
        }
        for text in ["", "v1", "v1.", "latest", "sha256:1.9"] {
            assert_eq!(Release::parse(text), None, "{text}");
        }
    }
}
