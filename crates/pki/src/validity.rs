//! Certificate lifetimes and renewal times.

use crate::Error;

const DAY: i64 = 24 * 60 * 60;

/// Seconds by which new certificates are backdated to tolerate clock skew, as in Cluster API.
pub const BACKDATE: i64 = 5 * 60;

/// CA lifetime in seconds: ten years, as in kubeadm and Cluster API.
pub const CA_LIFETIME: i64 = 3650 * DAY;

/// Lifetime of the admin kubeconfig's certificate in seconds.
pub const ADMIN_LIFETIME: i64 = 365 * DAY;

/// Lifetime of the operator's in-memory client certificates in seconds. Reissuing is cheap.
pub const OPERATOR_LIFETIME: i64 = DAY;

/// Validity period of a certificate, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Start, inclusive.
    pub not_before: i64,
    /// End, inclusive.
    pub not_after: i64,
}

impl Validity {
    /// Returns the period from [`BACKDATE`] before `now` to `lifetime` seconds after it.
    pub const fn starting(now: i64, lifetime: i64) -> Self {
        Self {
            not_before: now.saturating_sub(BACKDATE),
            not_after: now.saturating_add(lifetime),
        }
    }

    /// Caps the end of the period at `limit`.
    #[must_use]
    pub(crate) fn until_at_most(self, limit: i64) -> Self {
        Self {
            not_after: self.not_after.min(limit),
            ..self
        }
    }

    /// Returns true if the period includes `now`.
    pub const fn contains(self, now: i64) -> bool {
        self.not_before <= now && now <= self.not_after
    }

    /// Returns the renewal time. See [`renew_at`].
    pub const fn renew_at(self) -> i64 {
        renew_at(self.not_before, self.not_after)
    }

    pub(crate) fn checked(self) -> Result<Self, Error> {
        if self.not_before < self.not_after {
            Ok(self)
        } else {
            Err(Error::EmptyValidity {
                not_before: self.not_before,
                not_after: self.not_after,
            })
        }
    }

    pub(crate) fn to_dates(self) -> Result<(time::OffsetDateTime, time::OffsetDateTime), Error> {
        let date = |seconds| {
            time::OffsetDateTime::from_unix_timestamp(seconds)
                .map_err(|error| Error::Generation(error.to_string()))
        };
        Ok((date(self.not_before)?, date(self.not_after)?))
    }
}

/// Returns the time at which a third of the lifetime remains, in Unix seconds. That leaves enough
/// margin for a rollout that is blocked for weeks.
pub const fn renew_at(not_before: i64, not_after: i64) -> i64 {
    not_after.saturating_sub(not_after.saturating_sub(not_before) / 3)
}
