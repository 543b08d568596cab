//! Explains failed S3 requests.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use guestcluster_runtime::clock::now;
use http::{HeaderMap, StatusCode};
use k8s_openapi::jiff::fmt::rfc2822::DateTimeParser;

/// S3 also refuses a signature from this far in the future.
pub(super) const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);
const PROXY_HINT: &str = ": add USER:PASSWORD@ to the URL in the S3 Secret's key proxy";

pub(super) struct Failure {
    /// S3's error code, or empty.
    pub code: String,
    /// The cause and the next step.
    pub message: String,
    /// A retry may succeed.
    pub is_transient: bool,
}

impl Failure {
    /// Quotes only the error code: the rest of the response may repeat the credentials.
    pub fn of_response(status: StatusCode, headers: &HeaderMap, response: &str) -> Self {
        let after_tag = response.split_once("<Code>").unwrap_or_default().1;
        let code: String = after_tag
            .chars()
            .take_while(char::is_ascii_alphanumeric)
            .take(64)
            .collect();
        let hint = match (status.as_u16(), &*code) {
            (
                _,
                "AuthorizationQueryParametersError"
                | "AuthorizationHeaderMalformed"
                | "InvalidRegion",
            ) => ": set region to the bucket's region",
            (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
                ": renew accessKeyId, secretKey and sessionToken in the S3 Secret"
            }
            (_, "InvalidAccessKeyId") => {
                ": check the credentials; temporary ones need a current sessionToken"
            }
            (403, _) if clocks_differ(headers) => {
                ": the clocks of this host and of the S3 server differ by 15 minutes or more"
            }
            (401 | 403, _) => ": check the credentials, the region and the bucket's policy",
            (301 | 307, _) => ": check the endpoint and the region",
            (407, _) => PROXY_HINT,
            _ => "",
        };
        Self {
            message: format!("{}{hint}", format!("{status} {code}").trim_end()),
            is_transient: matches!(status.as_u16(), 200 | 408 | 429 | 500..)
                || code == "RequestTimeout",
            code,
        }
    }

    /// hyper and rustls keep the types of these errors private or wrapped, so the text decides.
    pub fn of_transport(error: &impl Display) -> Self {
        let cause = error.to_string();
        let hint = if cause.contains("UnknownIssuer") || cause.contains("CaUsedAsEndEntity") {
            ": add the server's certificate or its CA to ca.crt in the S3 Secret"
        } else if cause.contains("proxy authorization required") {
            PROXY_HINT
        } else if cause.contains("tunnel error") {
            ": check the proxy's credentials, and that it allows and reaches this host and port"
        } else {
            ""
        };
        Self {
            code: String::new(),
            message: format!("{cause}{hint}"),
            is_transient: !cause.contains("invalid peer certificate"),
        }
    }
}

/// The error code is the same as for wrong credentials.
fn clocks_differ(headers: &HeaderMap) -> bool {
    let date = headers.get(http::header::DATE);
    let date = date.and_then(|date| DateTimeParser::new().parse_timestamp(date).ok());
    date.is_some_and(|date| now().duration_since(date).unsigned_abs() >= SIGNATURE_LIFETIME)
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::other(failure.message)
    }
}
