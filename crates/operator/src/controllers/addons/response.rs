//! Parses a guest's responses in bounded memory. As a tree, JSON can take a hundred times its size.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::Error;

/// The most that the tree of one response may take, apart from its strings.
const MAX_TREE_BYTES: usize = 32 << 20;
/// What a map or list allocates for its first entry, and for each further one, rounded up.
const MAP_BYTES: usize = 640;
const LIST_BYTES: usize = 128;
const ENTRY_BYTES: usize = 128;

pub(super) fn parse(text: &str) -> Result<Value, Error> {
    if tree_bytes(text) > MAX_TREE_BYTES {
        return Err(too_large());
    }
    serde_json::from_str(text).map_err(|_| invalid())
}

fn too_large() -> Error {
    Error::Gone(format!(
        "an object in the guest has too many fields to read within {} MiB",
        MAX_TREE_BYTES >> 20
    ))
}

/// serde's message could quote a Secret.
fn invalid() -> Error {
    Error::Gone("the guest's response is not a Kubernetes object".to_owned())
}

fn tree_bytes(text: &str) -> usize {
    let (mut bytes, mut total, mut in_string) = (text.bytes().peekable(), 0, false);
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => drop(bytes.next()),
            _ if in_string => {}
            b'{' if bytes.peek() != Some(&b'}') => total += MAP_BYTES,
            b'[' => total += LIST_BYTES,
            b',' => total += ENTRY_BYTES,
            _ => {}
        }
    }
    total
}

/// Returns an object with only the metadata that pruning reads.
pub(super) fn metadata(text: &str) -> Result<Value, Error> {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Metadata {
        uid: String,
        deletion_timestamp: Option<String>,
        finalizers: Vec<IgnoredAny>,
        labels: Labels,
        owner_references: Vec<OwnerReference>,
    }
    #[derive(Deserialize, Serialize)]
    #[serde(rename_all = "camelCase")]
    struct OwnerReference {
        api_version: String,
        kind: String,
        name: String,
        uid: String,
    }
    #[derive(Default, Deserialize)]
    struct Labels {
        #[serde(rename = "guestcluster.dev/addon-name")]
        addon: Option<String>,
    }
    let Object { metadata } = serde_json::from_str(text).map_err(|_| invalid())?;
    if metadata.owner_references.len() > MAX_TREE_BYTES / (2 * MAP_BYTES) {
        return Err(too_large());
    }
    Ok(json!({ "metadata": {
        "ownerReferences": metadata.owner_references,
        "uid": metadata.uid,
        "deletionTimestamp": metadata.deletion_timestamp,
        "finalizers": (!metadata.finalizers.is_empty()).then_some([""]),
        "labels": { guestcluster_api::labels::ADDON_NAME: metadata.labels.addon },
    }}))
}

#[cfg(test)]
mod tests {
    use guestcluster_api::labels::ADDON_NAME;

    use super::*;

    fn object(item: &str, count: usize) -> String {
        let (labels, items) = (json!({ ADDON_NAME: "db" }), vec![item; count].join(","));
        format!(r#"{{"metadata":{{"uid":"u","labels":{labels}}},"spec":[{items}]}}"#)
    }

    #[test]
    fn refuses_large_trees_but_not_large_strings() {
        assert!(parse(&object(r#""\"{[,""#, 200_000)).is_ok());
        for (item, count) in [(r#"{"":0}"#, 200_000), ("0", 700_000), ("[0]", 350_000)] {
            let text = object(item, count);
            let error = parse(&text).unwrap_err().to_string();
            assert!(error.contains("too many fields"), "{error}");
            assert_eq!(
                metadata(&text).unwrap()["metadata"]["labels"][ADDON_NAME],
                "db"
            );
        }
    }
}
