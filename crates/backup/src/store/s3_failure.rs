//! Explains failed S3 requests.

use std::fmt::Display;
use std::io;

use http::StatusCode;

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
    pub fn of_response(status: StatusCode, response: &str) -> Self {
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
            (401 | 403, _) => ": check the credentials, the region and the bucket's policy",
            (301 | 307, _) => ": check the endpoint and the region",
            (407, _) => PROXY_HINT,
            _ => "",
        };
        Self {
            message: format!("{}{hint}", format!("{status} {code}").trim_end()),
            code,
            is_transient: status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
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

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::other(failure.message)
    }
}
