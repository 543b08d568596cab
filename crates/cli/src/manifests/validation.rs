//! Validates a GuestCluster against the schema and CEL rules of its CRD.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::GuestCluster;
use kube::CustomResourceExt;
use kube_cel::ErrorKind;
use regex::Regex;
use serde_json::{Value, json};

use super::schema;

/// Returns the object with its defaults, or the errors that creating it would cause.
pub fn admit(mut object: Value) -> Result<GuestCluster> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let invalid = format!("GuestCluster {name:?} is invalid");
    let mut crd = serde_json::to_value(GuestCluster::crd())?;
    let mut root = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
    root["required"] = json!(["metadata", "spec"]);
    root["properties"]["metadata"] = metadata_schema();
    for unchecked in ["apiVersion", "kind", "status"] {
        root["properties"][unchecked] = json!({});
    }
    let mut errors = schema::apply(&root, &mut object);
    // The rules assume that types and limits hold.
    if errors.is_empty() {
        adapt_rules(&mut root, &Regex::new(r"type\(([\w.]+)\) == int")?);
        let failures = kube_cel::validate(&root, &object, None).err();
        let (violated, unchecked): (Vec<_>, Vec<_>) = failures
            .into_iter()
            .flatten()
            .partition(|failure| failure.kind == ErrorKind::ValidationFailure);
        errors.extend(violated.iter().map(ToString::to_string));
        for failure in unchecked.iter().filter(|_| errors.is_empty()) {
            eprintln!("# not validated: {failure}");
        }
    }
    ensure!(errors.is_empty(), "{invalid}:\n* {}", errors.join("\n* "));
    serde_json::from_value(object).context(invalid)
}

/// Works around two gaps in kube-cel: it binds an absent optional `oldSelf` to null, and it lacks
/// `type()`, with which rules tell an integer from a string.
fn adapt_rules(schema: &mut Value, is_integer: &Regex) {
    if let Some(rule) = schema["rule"].as_str() {
        let mut rule = is_integer
            .replace_all(rule, "string($1) != $1")
            .into_owned();
        if schema["optionalOldSelf"] == true {
            rule = rule.replace("oldSelf", "optional.none()");
        }
        schema["rule"] = rule.into();
    }
    let adapt = |child| adapt_rules(child, is_integer);
    match schema {
        Value::Object(fields) => fields.values_mut().for_each(adapt),
        Value::Array(items) => items.iter_mut().for_each(adapt),
        _ => {}
    }
}

/// The API server's built-in rules for metadata, which a CRD does not contain.
fn metadata_schema() -> Value {
    let map = |values: Value| {
        json!({ "type": "object", "additionalProperties": values, "x-kubernetes-validations": [{
            "rule": "self.all(k, !format.qualifiedName().validate(k).hasValue())",
            "message": "keys must be qualified names, such as example.com/team",
        }]})
    };
    let short = |pattern: &str| json!({ "type": "string", "maxLength": 63, "pattern": pattern });
    json!({ "type": "object", "required": ["name"], "properties": {
        "name": { "type": "string" },
        "namespace": short("^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$"),
        "labels": map(short("^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$")),
        "annotations": map(json!({ "type": "string" })),
        "creationTimestamp": {}, "deletionGracePeriodSeconds": {}, "deletionTimestamp": {},
        "finalizers": {}, "generateName": {}, "generation": {}, "managedFields": {},
        "ownerReferences": {}, "resourceVersion": {}, "selfLink": {}, "uid": {},
    }})
}
