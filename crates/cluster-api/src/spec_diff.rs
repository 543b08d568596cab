//! Computes and reapplies field-level differences between two specs.
//!
//! Worker pools are keyed by name, so paths do not depend on their order.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

/// A JSON pointer in which worker pools are keyed by name.
pub type Path = String;

/// A field without a Cluster API equivalent.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct SavedField {
    /// The original value; null if unset.
    pub is: Value,
    /// The value that an import yields instead; null if unset. For a translated setting, a digest
    /// of all imported translated settings.
    pub read: Value,
}

/// Returns a short SHA-256 digest.
pub fn digest(document: &Value) -> String {
    let hash = Sha256::digest(document.to_string().as_bytes());
    let prefix = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
    format!("{prefix:08x}")
}

/// Whether the path is a setting that is exported in another form: merged per pool, as files and flags.
/// These settings are kept whole and restored together, so that none is applied twice.
pub fn is_translated(path: &str) -> bool {
    matches!(
        path.split('/').skip(1).collect::<Vec<_>>()[..],
        ["node"]
            | ["workers", _, "node"]
            | [
                "controlPlane",
                "node" | "apiServer" | "audit" | "auditWebhook" | "oidc" | "encryptionAtRest"
            ]
    )
}

fn translated_digest(leaves: &BTreeMap<Path, Value>) -> Value {
    let translated: Vec<_> = leaves
        .iter()
        .filter(|(path, _)| is_translated(path))
        .collect();
    json!(digest(&json!(translated)))
}

/// Maps paths to scalars and lists. Only the pool list is descended into.
fn flatten(document: &Value) -> BTreeMap<Path, Value> {
    let mut found = BTreeMap::new();
    collect(&index_pools(document.clone()).0, "", &mut found);
    found
}

fn collect(value: &Value, path: &str, found: &mut BTreeMap<Path, Value>) {
    match value {
        Value::Object(fields) if !is_translated(path) => {
            for (key, value) in fields {
                collect(value, &format!("{path}/{}", escape(key)), found);
            }
        }
        Value::Null => {}
        leaf => {
            found.insert(path.to_owned(), leaf.clone());
        }
    }
}

/// Returns the fields in which `desired` differs from `read`.
pub fn difference(desired: &Value, read: &Value) -> BTreeMap<Path, SavedField> {
    let (desired, read) = (flatten(desired), flatten(read));
    let paths = desired.keys().chain(read.keys());
    let at = |leaves: &BTreeMap<Path, Value>, path| leaves.get(path).cloned().unwrap_or_default();
    let pairs = paths.map(|path| {
        let kept = SavedField {
            is: at(&desired, path),
            read: at(&read, path),
        };
        (path.clone(), kept)
    });
    let mut all: BTreeMap<_, _> = pairs.filter(|(_, kept)| kept.is != kept.read).collect();
    let digest = translated_digest(&read);
    for (_, kept) in all.iter_mut().filter(|(path, _)| is_translated(path)) {
        kept.read = digest.clone();
    }
    all
}

/// Restores saved fields, except those edited in the manifests since the export.
pub fn restore(read: Value, kept: &BTreeMap<Path, SavedField>) -> Value {
    let digest = translated_digest(&flatten(&read));
    let (mut document, order) = index_pools(read);
    for (path, kept) in kept {
        let now = if is_translated(path) {
            &digest
        } else {
            document.pointer(path).unwrap_or(&Value::Null)
        };
        if *now == kept.read {
            put(&mut document, path, kept.is.clone());
        }
    }
    list_pools(document, &order)
}

fn put(document: &mut Value, path: &str, value: Value) {
    let Some((parents, last)) = path.rsplit_once('/') else {
        return;
    };
    let mut parent = document;
    for key in parents.split('/').skip(1) {
        if !parent.is_object() {
            return;
        }
        parent = &mut parent[unescape(key)];
        if parent.is_null() {
            *parent = Value::Object(Map::new());
        }
    }
    let Some(fields) = parent.as_object_mut() else {
        return;
    };
    if value.is_null() {
        fields.remove(&unescape(last));
    } else {
        fields.insert(unescape(last), value);
    }
}

/// Turns the pool list into a map, and returns the original order.
fn index_pools(mut document: Value) -> (Value, Vec<String>) {
    let Some(Value::Array(pools)) = document.get_mut("workers").map(Value::take) else {
        return (document, Vec::new());
    };
    let name = |pool: &Value| pool["name"].as_str().unwrap_or_default().to_owned();
    let order = pools.iter().map(name).collect();
    let named: Map<_, _> = pools.into_iter().map(|pool| (name(&pool), pool)).collect();
    document["workers"] = Value::Object(named);
    (document, order)
}

fn list_pools(mut document: Value, order: &[String]) -> Value {
    if let Some(Value::Object(mut named)) = document.get_mut("workers").map(Value::take) {
        let pools = order.iter().filter_map(|name| named.remove(name));
        document["workers"] = pools.collect();
    }
    document
}

pub fn escape(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

fn unescape(key: &str) -> String {
    key.replace("~1", "/").replace("~0", "~")
}

/// Formats a path like `spec.workers[general].machine.cpu`.
pub fn display_path(path: &str) -> String {
    let mut text = String::from("spec");
    let mut is_pool = false;
    for key in path.split('/').skip(1).map(unescape) {
        // Writing to a String cannot fail.
        let _ = if is_pool || key.contains(['.', '/']) {
            write!(text, "[{key}]")
        } else {
            write!(text, ".{key}")
        };
        is_pool = key == "workers" && text == "spec.workers";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restores_fields_unless_edited() {
        let desired = json!({ "a": 1, "workers": [
            { "name": "y", "labels": { "x/y": "1" } }, { "name": "x", "b": [1] },
        ]});
        let read = json!({ "workers": [{ "name": "y", "c": 1 }, { "name": "x", "b": [2] }] });
        let kept = difference(&desired, &read);
        assert_eq!(kept.len(), 4);
        assert_eq!(restore(read.clone(), &kept), desired);
        let mut edited = read;
        edited["workers"][1]["b"] = json!([3]);
        assert_eq!(restore(edited, &kept)["workers"][1]["b"], json!([3]));
    }

    #[test]
    fn displays_dotted_paths() {
        assert_eq!(
            display_path("/workers/general/labels/example.com~1a"),
            "spec.workers[general].labels[example.com/a]"
        );
        assert_eq!(display_path("/deletion/disks"), "spec.deletion.disks");
    }
}
