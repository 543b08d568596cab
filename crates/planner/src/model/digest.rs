//! The digest that shows whether an object needs to be applied again.

use sha2::{Digest, Sha256};

/// Annotation with the digest of the last applied manifest.
pub const RENDER: &str = "guestcluster.dev/render";

/// Returns the first `length` hex digits of the SHA-256 of `text`.
pub fn digest(text: &str, length: usize) -> String {
    let bytes = Sha256::digest(text.as_bytes());
    let digits = bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .take(length);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}
