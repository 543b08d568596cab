//! Keeps objects as compressed JSON, because a map of even one label takes half a kilobyte.

use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Each write indexes the dictionary, and a tenant can make the first object large.
const MAX_DICTIONARY_BYTES: usize = 4 << 10;

/// Lets a store pack objects without bounds on `K`.
#[derive(Debug)]
pub(super) struct Codec<K> {
    encode: fn(&K) -> Option<String>,
    decode: fn(&str) -> Option<K>,
    /// The first object, with which the others of its kind share most of their text.
    dictionary: Option<Box<[u8]>>,
}

impl<K: Serialize + DeserializeOwned> Codec<K> {
    pub(super) fn json() -> Self {
        Self {
            encode: |object| serde_json::to_string(object).ok(),
            decode: |text| serde_json::from_str(text).ok(),
            dictionary: None,
        }
    }
}

impl<K> Codec<K> {
    /// Returns `None` for an object that could not be unpacked, because it would look deleted.
    pub(super) fn pack(&mut self, object: &K) -> Option<Box<[u8]>> {
        let text = (self.encode)(object)?.into_bytes();
        let start = || text[..text.len().min(MAX_DICTIONARY_BYTES)].into();
        let dictionary = self.dictionary.get_or_insert_with(start);
        let packed = compress_prepend_size_with_dict(&text, dictionary);
        self.unpack(&packed, "")?;
        // Copied, because shrinking in place would leave a gap after every object.
        Some(packed.as_slice().into())
    }

    /// Returns `None`, without parsing, if the object's JSON does not contain `hint`.
    pub(super) fn unpack(&self, packed: &[u8], hint: &str) -> Option<K> {
        let text = decompress_size_prepended_with_dict(packed, self.dictionary.as_ref()?).ok()?;
        let text = str::from_utf8(&text).ok()?;
        text.contains(hint).then_some(text).and_then(self.decode)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn does_not_pack_what_cannot_be_unpacked() {
        let mut codec = Codec::<f64>::json();
        assert_eq!(codec.pack(&f64::NAN), None);
        let packed = codec.pack(&1.5).unwrap();
        assert_eq!(codec.unpack(&packed, ""), Some(1.5));
    }

    #[test]
    fn stores_little_more_than_the_difference_from_the_first_object() {
        let common: Vec<u32> = (0..500).collect();
        let mut codec = Codec::json();
        codec.pack(&(1, common.clone())).unwrap();
        assert!(codec.pack(&(2, common)).unwrap().len() < 100);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn objects_of_any_size_come_back(
            parts in prop::collection::vec((".{0,20}", prop_oneof![0..3_usize, 0..5000_usize]), 1..5),
        ) {
            let mut codec = Codec::json();
            let texts: Vec<_> = parts.iter().map(|(text, times)| text.repeat(*times)).collect();
            let packed: Vec<_> = texts.iter().map(|text| codec.pack(text).unwrap()).collect();
            let unpacked: Vec<_> = packed.iter().filter_map(|own| codec.unpack(own, "")).collect();
            prop_assert_eq!(unpacked, texts);
        }
    }
}
