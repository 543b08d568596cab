//! The shape and defaults of a GuestCluster's spec, read from its CRD.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use guestcluster_api::class::spec_schema;
use serde_json::Value;

pub(super) static SPEC: LazyLock<Field> = LazyLock::new(|| Field::new(&spec_schema()));

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Struct,
    Map,
    List,
    Scalar,
}

pub(super) struct Field {
    pub kind: Kind,
    /// Null if the schema has no default.
    pub default: Value,
    /// The fields of a struct, or of a list's items.
    pub children: BTreeMap<String, Field>,
    /// The fields that identify a list's items.
    pub keys: Vec<String>,
}

impl Field {
    fn new(schema: &Value) -> Self {
        let properties = schema.get("items").unwrap_or(schema)["properties"].as_object();
        Self {
            kind: match schema["type"].as_str() {
                Some("array") => Kind::List,
                Some("object") if properties.is_some() => Kind::Struct,
                Some("object") => Kind::Map,
                _ => Kind::Scalar,
            },
            default: schema["default"].clone(),
            children: properties
                .into_iter()
                .flatten()
                .map(|(name, child)| (name.clone(), Self::new(child)))
                .collect(),
            keys: serde_json::from_value(schema["x-kubernetes-list-map-keys"].clone())
                .unwrap_or_default(),
        }
    }

    /// Looks up a path such as `workers[].machine.cpu`.
    pub fn find(&self, path: &str) -> Option<&Self> {
        let Some((first, rest)) = path.split_once('.') else {
            return self.children.get(path);
        };
        let child = self.children.get(first.trim_end_matches("[]"))?;
        child
            .find(rest)
            .filter(|_| (child.kind == Kind::List) == first.ends_with("[]"))
    }
}
