//! Applies merge keys in the order of the text, as kubectl does.
//!
//! By the YAML specification, which the parser follows, a `<<` never overrides a key before it.

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use serde_saphyr::MergeKeyPolicy;

/// Parses the documents of a YAML stream.
pub(super) fn documents(text: &str) -> Result<Vec<Value>, serde_saphyr::Error> {
    let mut options = guestcluster_yaml::options();
    options.merge_keys = MergeKeyPolicy::AsOrdinary;
    let documents: Vec<Merged> = serde_saphyr::from_str_multiple_with_options(text, options)?;
    Ok(documents.into_iter().map(|Merged(value)| value).collect())
}

struct Merged(Value);

impl<'de> Deserialize<'de> for Merged {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Merger).map(Self)
    }
}

struct Merger;

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<Value, E> {
            Ok(value.into())
        }
    )*};
}

impl<'de> Visitor<'de> for Merger {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a value that JSON can hold")
    }

    scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str);

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Value, A::Error> {
        let items = std::iter::from_fn(|| sequence.next_element().transpose());
        items.map(|item| item.map(|Merged(value)| value)).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((key, Merged(value))) = entries.next_entry::<String, _>()? {
            if key != "<<" {
                fields.insert(key, value);
                continue;
            }
            let sources = match value {
                Value::Array(sources) => sources,
                source => vec![source],
            };
            // In a list, the first source wins.
            for source in sources.into_iter().rev() {
                let Value::Object(source) = source else {
                    return Err(Error::custom("<< needs a mapping, or a list of them"));
                };
                fields.extend(source);
            }
        }
        Ok(fields.into())
    }
}
