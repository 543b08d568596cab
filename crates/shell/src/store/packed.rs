//! Keeps objects as JSON, because a map of even one label takes half a kilobyte.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Lets a store pack objects without bounds on `K`.
#[derive(Debug)]
pub(super) struct Codec<K> {
    /// Returns `None` for an object that would not come back the same.
    pub(super) pack: fn(&K) -> Option<Box<str>>,
    pub(super) unpack: fn(&str) -> Option<K>,
}

impl<K: Serialize + DeserializeOwned + Debug> Codec<K> {
    pub(super) fn json() -> Self {
        Self {
            pack: |object| {
                let text = serde_json::to_string(object).ok()?;
                let copy: K = serde_json::from_str(&text).ok()?;
                // `PartialObjectMeta` has no `PartialEq`.
                let is_same = format!("{copy:?}") == format!("{object:?}");
                // Copied, because shrinking in place would leave a gap after every object.
                is_same.then(|| text.as_str().into())
            },
            unpack: |text| serde_json::from_str(text).ok(),
        }
    }
}
