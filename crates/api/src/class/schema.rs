//! Derives the schemas of a class's templates from the GuestCluster CRD.

use kube::CustomResourceExt;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use super::fields::{AMOUNT, UNMERGED_FIELDS};
use crate::spec::GuestCluster;

const RULES: &str = "x-kubernetes-validations";

/// Returns the OpenAPI schema of a GuestCluster's spec.
pub fn spec_schema() -> Value {
    let mut crd = json!(GuestCluster::crd());
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].take()
}

fn pool_schema() -> Value {
    spec_schema()["properties"]["workers"]["items"].take()
}

pub(super) fn template(_: &mut SchemaGenerator) -> Schema {
    let mut spec = spec_schema();
    if let Some(fields) = spec["properties"]["deletion"]["properties"].as_object_mut() {
        fields.retain(|name, _| name == "protected");
    }
    partial(spec, |name| {
        name == "deletion" || !UNMERGED_FIELDS.contains(&name)
    })
}

pub(super) fn worker_template(_: &mut SchemaGenerator) -> Schema {
    partial(pool_schema(), |name| {
        !["name", "replicas", "size"].contains(&name)
    })
}

pub(super) fn sizes(_: &mut SchemaGenerator) -> Schema {
    let mut size = json!(partial(pool_schema(), |name| [
        "devices",
        "machine",
        "placement"
    ]
    .contains(&name)));
    size["properties"]["name"] = json!({ "type": "string", "minLength": 1, "maxLength": 63 });
    size["required"] = json!(["name"]);
    json_schema!({ "type": "array", "maxItems": 32, "items": size })
}

pub(super) fn version(_: &mut SchemaGenerator) -> Schema {
    let mut version = spec_schema()["properties"]["version"].take();
    if let Some(rules) = version[RULES].as_array_mut() {
        rules.push(json!({
            "rule": "!self.matches('^v1[.][0-9]+$')",
            "message": "a class lists patch releases, such as v1.36.3: its guests can then ask for v1.36",
        }));
    }
    partial(version, |_| true)
}

pub(super) fn amount(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true, "maxLength": 20, "pattern": AMOUNT })
}

fn partial(mut schema: Value, keep: impl Fn(&str) -> bool) -> Schema {
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.retain(|name, _| keep(name));
    }
    relax(&mut schema, false);
    schema.try_into().unwrap_or_default()
}

/// Makes every field optional and drops the rules that need its siblings or its old value. List
/// items are never merged, so they keep their defaults and rules.
fn relax(schema: &mut Value, in_list: bool) {
    let Value::Object(schema) = schema else {
        return;
    };
    schema.remove("description");
    if !in_list {
        schema.remove("default");
        schema.remove("required");
    }
    let is_partial = !in_list && schema.contains_key("properties");
    if let Some(Value::Array(mut rules)) = schema.remove(RULES) {
        rules.retain(|rule| !is_partial && !rule["rule"].to_string().contains("oldSelf"));
        if !rules.is_empty() {
            schema.insert(RULES.to_owned(), rules.into());
        }
    }
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        for field in fields.values_mut() {
            relax(field, in_list);
        }
    }
    if let Some(item) = schema.get_mut("items") {
        relax(item, true);
    }
}
