//! Keeps objects as JSON, because a map of even one label takes half a kilobyte.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Lets a store pack objects without bounds on `K`.
#[derive(Debug)]
pub(super) struct Codec<K> {
    /// Returns `None` for an object that could not be unpacked.
    pub(super) pack: fn(&K) -> Option<Box<str>>,
    pub(super) unpack: fn(&str) -> Option<K>,
}

impl<K: Serialize + DeserializeOwned> Codec<K> {
    pub(super) fn json() -> Self {
        Self {
            pack: |object| {
                let text = serde_json::to_string(object).ok()?;
                // An object that cannot be parsed again would look deleted.
                serde_json::from_str::<K>(&text).ok()?;
                // Copied, because shrinking in place would leave a gap after every object.
                Some(text.as_str().into())
            },
            unpack: |text| serde_json::from_str(text).ok(),
        }
    }
}
