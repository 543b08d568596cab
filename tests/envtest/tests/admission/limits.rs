//! Every field of every CRD is bounded.

use serde_json::Value;

use crate::admission::cluster::{ROOT, read_yaml, schema};

fn unbounded(path: &str, schema: &Value, found: &mut Vec<String>) {
    let has = |keyword: &str| schema.get(keyword).is_some();
    let is_bounded = if schema["type"] == "string" || has("x-kubernetes-int-or-string") {
        has("maxLength") || has("enum")
    } else if has("additionalProperties") {
        // Only a CEL rule can limit map keys.
        let rules = schema["x-kubernetes-validations"].to_string();
        let limits_keys = rules.contains("size(x) <=") || rules.contains("x in [");
        has("maxProperties") && (limits_keys || path.contains(".status."))
    } else {
        has("items") == has("maxItems") && !has("x-kubernetes-preserve-unknown-fields")
    };
    if !is_bounded {
        found.push(path.to_owned());
    }
    for (name, child) in schema["properties"].as_object().into_iter().flatten() {
        unbounded(&format!("{path}.{name}"), child, found);
    }
    if let Some(child) = schema.get("items").or(schema.get("additionalProperties")) {
        unbounded(&format!("{path}[]"), child, found);
    }
}

#[test]
fn every_string_list_and_map_has_a_limit() {
    let mut found = Vec::new();
    for file in std::fs::read_dir(format!("{ROOT}/config/crd")).unwrap() {
        let crd = read_yaml(file.unwrap().path());
        assert!(schema(&crd).is_object());
        unbounded(
            crd["spec"]["names"]["kind"].as_str().unwrap(),
            schema(&crd),
            &mut found,
        );
    }
    assert!(found.is_empty(), "{found:#?}");
}
