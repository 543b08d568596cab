//! Compares a live object with its manifest.

use guestcluster_capacity::Quantity;
use serde_json::Value;

use crate::model::drift::State;

/// Fields whose quantities the API server or a webhook may respell.
const QUANTITIES: [&str; 4] = ["cpu", "memory", "guest", "bandwidthPerMigration"];

/// Selectors and NetworkPolicy rules, where an added key changes the meaning.
const EXACT: [&str; 4] = ["selector", "podSelector", "ingress", "egress"];

/// Compares the fields that `manifest` sets. Defaults and additions are ignored, as by server-side
/// apply. A null in the manifest accepts any value that is present.
pub fn compare(manifest: &Value, live: Option<&Value>) -> State {
    let Some(live) = live else {
        return State::Missing;
    };
    difference("", manifest, live).map_or(State::Matches, State::Altered)
}

/// Returns whether a difference is a webhook's doing, and leaves alone who can reach or do what.
/// `admitted` is the result of applying `manifest` in a dry run.
pub fn is_tolerated(manifest: &Value, admitted: &Value, live: &Value) -> bool {
    const GUARDED: [&str; 5] = [
        "type",
        "ports",
        "loadBalancerSourceRanges",
        "policyTypes",
        "allowPostCopy",
    ];
    let is_same = |path: &&str| admitted.pointer(path) == live.pointer(path);
    let is_kept = |name: &&str| {
        let expected = manifest["spec"].get(name);
        expected.is_none_or(|expected| difference(name, expected, &live["spec"][name]).is_none())
    };
    manifest["spec"].is_object()
        && ["/spec", "/metadata/labels", "/metadata/annotations"]
            .iter()
            .all(is_same)
        && EXACT.iter().chain(&GUARDED).all(is_kept)
}

/// Returns the path of the first difference below the field `name`.
fn difference(name: &str, expected: &Value, live: &Value) -> Option<String> {
    let is_equal = match expected {
        // Orphaning removes these on purpose.
        _ if name == "ownerReferences" => true,
        _ if EXACT.contains(&name) => expected == live,
        Value::Object(fields) => {
            return fields.iter().find_map(|(key, value)| {
                Some(format!(".{key}{}", difference(key, value, &live[key])?))
            });
        }
        Value::Array(items) => {
            return list_difference(items, live.as_array().map_or(&[], Vec::as_slice));
        }
        Value::Null => !live.is_null(),
        _ => {
            expected == live
                || (QUANTITIES.contains(&name)
                    && quantity(live).is_some_and(|live| quantity(expected) == Some(live)))
        }
    };
    (!is_equal).then(String::new)
}

/// Named items are matched by name, others by position.
fn list_difference(expected: &[Value], live: &[Value]) -> Option<String> {
    let is_named = expected
        .first()
        .is_some_and(|item| item["name"].is_string());
    if !is_named && expected.len() != live.len() {
        return Some(String::new());
    }
    expected.iter().enumerate().find_map(|(index, item)| {
        let (key, found) = match item["name"].as_str() {
            Some(name) => (
                name.to_owned(),
                live.iter().find(|other| other["name"] == name),
            ),
            None => (index.to_string(), live.get(index)),
        };
        let below = found.map_or(Some(String::new()), |found| difference("", item, found))?;
        Some(format!("[{key}]{below}"))
    })
}

fn quantity(value: &Value) -> Option<Quantity> {
    value.as_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    #[rstest]
    #[case::webhook("image", "theirs", true)]
    #[case::edit("image", "ours", false)]
    #[case::wider_access("loadBalancerSourceRanges", "theirs", false)]
    #[case::other_backends("selector", "theirs", false)]
    fn tolerates_only_what_admission_repeats(
        #[case] field: &str,
        #[case] admitted: &str,
        #[case] expected: bool,
    ) {
        let [manifest, admitted, live] =
            ["ours", admitted, "theirs"].map(|value| json!({ "spec": { field: value } }));
        assert_eq!(is_tolerated(&manifest, &admitted, &live), expected);
    }

    #[rstest]
    #[case(json!({ "a": 1, "b": [] }), json!({ "a": 1, "c": 2 }), None)]
    #[case(json!({ "memory": "1024Mi" }), json!({ "memory": "1Gi" }), None)]
    #[case(json!([{ "name": "a" }]), json!([{ "name": "b" }, { "name": "a" }]), None)]
    #[case(json!({ "a": null, "b": null }), json!({ "a": 1 }), Some(".b"))]
    #[case(json!([{ "name": "a", "args": [1] }]), json!([{ "name": "a", "args": [1, 2] }]), Some("[a].args"))]
    #[case(json!({ "selector": { "a": 1 } }), json!({ "selector": { "a": 1, "b": 2 } }), Some(".selector"))]
    fn finds_first_difference(
        #[case] manifest: Value,
        #[case] live: Value,
        #[case] path: Option<&str>,
    ) {
        assert_eq!(difference("", &manifest, &live).as_deref(), path);
    }
}
