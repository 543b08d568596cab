//! A Secret type that keeps only metadata and keys.

use std::collections::BTreeSet;
use std::fmt;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// A Secret whose values are dropped during deserialization.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default)]
#[resource(inherit = core::Secret)]
pub struct Secret {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Keys.
    #[serde(default, deserialize_with = "keys", serialize_with = "without_values")]
    pub data: BTreeSet<String>,
}

/// Keys of a map whose values are skipped.
#[derive(Default)]
struct Keys(BTreeSet<String>);

impl<'de> Deserialize<'de> for Keys {
    fn deserialize<D: Deserializer<'de>>(data: D) -> Result<Self, D::Error> {
        struct KeysVisitor;
        impl<'de> Visitor<'de> for KeysVisitor {
            type Value = Keys;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Keys, A::Error> {
                let mut keys = BTreeSet::new();
                while let Some((key, IgnoredAny)) = map.next_entry()? {
                    keys.insert(key);
                }
                Ok(Keys(keys))
            }
        }
        data.deserialize_map(KeysVisitor)
    }
}

fn keys<'de, D: Deserializer<'de>>(data: D) -> Result<BTreeSet<String>, D::Error> {
    let data = Option::<Keys>::deserialize(data)?;
    Ok(data.unwrap_or_default().0)
}

fn without_values<S: Serializer>(
    keys: &BTreeSet<String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(keys.iter().map(|key| (key, Value::Null)))
}
