//! API errors and their retry classes. Classification never depends on message text.

use std::time::Duration;

use kube::core::Status;

/// The class of an error, which determines how it is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// The object changed concurrently. Retry immediately with fresh state.
    Conflict,
    /// The server or network is temporarily unavailable.
    Transient,
    /// RBAC, a quota or a policy denies the request. Needs an administrator.
    Denied,
    /// The request is invalid, so repeating it does not help.
    Rejected,
    /// A programming error or an incompatible server.
    Bug,
}

impl Class {
    /// Every class, in the order of the enum.
    pub const ALL: [Self; 5] = [
        Self::Conflict,
        Self::Transient,
        Self::Denied,
        Self::Rejected,
        Self::Bug,
    ];

    /// Returns the name used in metric labels and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Conflict => "conflict",
            Self::Transient => "transient",
            Self::Denied => "denied",
            Self::Rejected => "rejected",
            Self::Bug => "bug",
        }
    }

    /// Classifies a client error.
    pub fn of(error: &kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::of_status(status),
            // Connection, TLS, credential or stream failure.
            kube::Error::HyperError(_)
            | kube::Error::Service(_)
            | kube::Error::ReadEvents(_)
            | kube::Error::Discovery(_)
            | kube::Error::Auth(_) => Self::Transient,
            // Invalid request, undecodable response or bad configuration. Retrying does not help.
            _ => Self::Bug,
        }
    }

    /// Classifies an API server response.
    pub fn of_status(status: &Status) -> Self {
        if status.is_conflict() || status.is_already_exists() {
            return Self::Conflict;
        }
        if status.is_forbidden() {
            return Self::Denied;
        }
        if status.is_invalid() {
            return Self::Rejected;
        }
        match status.code {
            401 => Self::Denied,
            // 404: the object is gone, or its CRD or namespace does not exist yet. 410: the
            // continue token or resource version has expired.
            404 | 408 | 410 | 429 => Self::Transient,
            400..=499 => Self::Rejected,
            // An apply with an unknown field. Real internal errors have a reason.
            500 if status.reason.is_empty() => Self::Rejected,
            _ => Self::Transient,
        }
    }
}

/// An error with a retry class.
pub trait Classify: std::error::Error {
    /// Returns the error's class.
    fn class(&self) -> Class;

    /// Returns true if the reconcile made progress before failing, which resets the backoff.
    fn made_progress(&self) -> bool {
        false
    }

    /// Returns an upper limit for the backoff, if work that the error does not affect is due.
    fn retry_within(&self) -> Option<Duration> {
        None
    }
}

/// A failed API call.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The client or the server reported a failure.
    #[error("cannot {call}: {}", server_message(.source))]
    Kube {
        /// The operation, such as `get Pod x`.
        call: String,
        /// The underlying error.
        source: kube::Error,
    },
    /// The call timed out. It may still have taken effect.
    #[error("cannot {call}: timed out after {limit:?}")]
    Timeout {
        /// The operation.
        call: String,
        /// The timeout.
        limit: Duration,
    },
    /// A `test` operation of a JSON patch failed.
    #[error("cannot {call}: the object has changed since it was read")]
    Changed {
        /// The operation.
        call: String,
    },
    /// The name is taken by an object that is not ours.
    #[error("cannot {call}: the name is taken by {owner}")]
    Taken {
        /// The operation.
        call: String,
        /// Describes the controller of the existing object.
        owner: String,
    },
    /// The manifest or patch is malformed.
    #[error("cannot {call}: {reason}")]
    Malformed {
        /// The operation.
        call: String,
        /// What is missing or cannot be serialised.
        reason: String,
    },
}

/// kube appends a debug dump of the whole response to the server's message.
fn server_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.to_string(),
        other => other.to_string(),
    }
}

impl Error {
    /// Returns true if the object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Kube { source: kube::Error::Api(status), .. } if status.is_not_found())
    }
}

/// Returns true for any 404. An unknown API group gets a plain-text 404, which kube's
/// `is_not_found` misses.
pub fn is_absent(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

impl Classify for Error {
    fn class(&self) -> Class {
        match self {
            Self::Kube { source, .. } => Class::of(source),
            Self::Timeout { .. } => Class::Transient,
            Self::Changed { .. } => Class::Conflict,
            Self::Taken { .. } => Class::Rejected,
            Self::Malformed { .. } => Class::Bug,
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::core::response::reason;
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::conflict(reason::CONFLICT, 409, Class::Conflict)]
    #[case::already_exists(reason::ALREADY_EXISTS, 409, Class::Conflict)]
    #[case::forbidden(reason::FORBIDDEN, 403, Class::Denied)]
    #[case::unauthorized(reason::UNAUTHORIZED, 401, Class::Denied)]
    #[case::invalid(reason::INVALID, 422, Class::Rejected)]
    #[case::bad_request(reason::BAD_REQUEST, 400, Class::Rejected)]
    #[case::too_large(reason::REQUEST_ENTITY_TOO_LARGE, 413, Class::Rejected)]
    #[case::not_found(reason::NOT_FOUND, 404, Class::Transient)]
    #[case::expired(reason::EXPIRED, 410, Class::Transient)]
    #[case::busy(reason::TOO_MANY_REQUESTS, 429, Class::Transient)]
    #[case::internal(reason::INTERNAL_ERROR, 500, Class::Transient)]
    #[case::unknown_field("", 500, Class::Rejected)]
    #[case::unavailable(reason::SERVICE_UNAVAILABLE, 503, Class::Transient)]
    #[case::bad_gateway("", 502, Class::Transient)]
    fn classifies_status(#[case] reason: &str, #[case] code: u16, #[case] class: Class) {
        let status = Status::failure("ignored", reason).with_code(code);
        assert_eq!(Class::of_status(&status), class);
    }

    #[rstest]
    #[case::missing_object(reason::NOT_FOUND, 404, true)]
    #[case::missing_group("Failed to parse error data", 404, true)]
    #[case::bad_gateway("Failed to parse error data", 502, false)]
    fn any_404_is_absent(#[case] reason: &str, #[case] code: u16, #[case] absent: bool) {
        let status = Status::failure("404 page not found", reason).with_code(code);
        assert_eq!(is_absent(&kube::Error::Api(status.boxed())), absent);
    }

    #[test]
    fn decode_error_is_bug() {
        let Err(source) = serde_json::from_str::<bool>("{}") else {
            panic!("expected a decode error")
        };
        assert_eq!(Class::of(&kube::Error::SerdeError(source)), Class::Bug);
    }
}
