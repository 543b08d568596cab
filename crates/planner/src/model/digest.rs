//! The digest that shows whether an object needs to be applied again.

use std::fmt::Write as _;

use sha2::{Digest, Sha256};

/// Annotation with the digest of the last applied manifest.
pub const RENDER: &str = "guestcluster.dev/render";

/// Returns the first `length` hex digits of the SHA-256 of `text`.
pub fn digest(text: &str, length: usize) -> String {
    let mut digits = String::with_capacity(64);
    for byte in Sha256::digest(text.as_bytes()) {
        // Writing to a String cannot fail.
        let _ = write!(digits, "{byte:02x}");
    }
    digits.truncate(length);
    digits
}
