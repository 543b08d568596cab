//! Applies a CRD's structural schema. Unlike JSON Schema, it drops nulls, fills in defaults, and
//! rejects unknown fields and duplicate list keys.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use regex::Regex;
use serde_json::{Map, Value};

/// Adds the defaults to `object` and returns its errors, each with the field's path.
pub(super) fn apply(schema: &Value, object: &mut Value) -> Vec<String> {
    let mut errors = Errors(Vec::new());
    errors.visit(schema, object, "");
    errors.0
}

struct Errors(Vec<String>);

impl Errors {
    fn add(&mut self, path: &str, message: &str) {
        self.0
            .push(format!("{}: {message}", path.trim_start_matches('.')));
    }

    fn visit(&mut self, schema: &Value, value: &mut Value, path: &str) {
        // kubectl sends 3.0 as 3.
        let float = value.as_f64().filter(|_| value.is_f64());
        if let Some(whole) = float.and_then(|float| float.to_string().parse::<i64>().ok()) {
            *value = whole.into();
        }
        let (expected, matches) = match schema["type"].as_str() {
            _ if schema["x-kubernetes-int-or-string"] == true => (
                "an integer or a string",
                value.is_i64() || value.is_string(),
            ),
            Some("object") => ("an object", value.is_object()),
            Some("array") => ("a list", value.is_array()),
            Some("string") => ("a string (in quotes)", value.is_string()),
            Some("integer") => ("an integer", value.is_i64()),
            Some("number") => ("a number", value.is_number()),
            Some("boolean") => ("true or false", value.is_boolean()),
            _ => return,
        };
        if !matches {
            return self.add(path, &format!("must be {expected}, not {value}"));
        }
        if schema["enum"]
            .as_array()
            .is_some_and(|all| !all.contains(value))
        {
            self.add(path, &format!("{value} must be one of {}", schema["enum"]));
        }
        match value {
            Value::Object(fields) => self.object(schema, fields, path),
            Value::Array(items) => self.list(schema, items, path),
            Value::String(text) => self.string(schema, text, path),
            Value::Number(_) => self.bounds(
                [&schema["minimum"], &schema["maximum"]],
                value,
                "value",
                path,
            ),
            Value::Bool(_) | Value::Null => {}
        }
    }

    fn object(&mut self, schema: &Value, fields: &mut Map<String, Value>, path: &str) {
        let of_field = |key: &str| {
            schema["properties"]
                .get(key)
                .or(schema.get("additionalProperties"))
        };
        fields.retain(|key, value| !value.is_null() || of_field(key).is_none());
        for (key, field) in schema["properties"].as_object().into_iter().flatten() {
            if !field["default"].is_null() {
                fields
                    .entry(key)
                    .or_insert_with(|| field["default"].clone());
            }
        }
        for key in strings(&schema["required"]).filter(|key| !fields.contains_key(*key)) {
            self.add(&format!("{path}.{key}"), "required value");
        }
        let limits = [&schema["minProperties"], &schema["maxProperties"]];
        self.bounds(limits, &fields.len().into(), "number of entries", path);
        for (key, value) in fields {
            let path = format!("{path}.{key}");
            if let Some(field) = of_field(key) {
                self.visit(field, value, &path);
            } else if schema["x-kubernetes-preserve-unknown-fields"] != true {
                self.add(&path, "unknown field");
            }
        }
    }

    fn list(&mut self, schema: &Value, items: &mut [Value], path: &str) {
        let limits = [&schema["minItems"], &schema["maxItems"]];
        self.bounds(limits, &items.len().into(), "number of items", path);
        let mut seen = BTreeSet::new();
        for (index, item) in items.iter_mut().enumerate() {
            let path = format!("{path}[{index}]");
            self.visit(&schema["items"], item, &path);
            let keys = strings(&schema["x-kubernetes-list-map-keys"]);
            let identity: Value = match schema["x-kubernetes-list-type"].as_str() {
                Some("map") => keys.map(|key| (key, item[key].clone())).collect(),
                Some("set") => item.clone(),
                _ => continue,
            };
            if !seen.insert(identity.to_string()) {
                self.add(&path, &format!("duplicate value {identity}"));
            }
        }
    }

    fn string(&mut self, schema: &Value, text: &str, path: &str) {
        let limits = [&schema["minLength"], &schema["maxLength"]];
        self.bounds(limits, &text.chars().count().into(), "length", path);
        if let Some(pattern) = schema["pattern"].as_str()
            && !Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(text))
        {
            self.add(path, &format!("{text:?} must match {pattern}"));
        }
        if schema["format"] == "date-time" && text.parse::<Timestamp>().is_err() {
            self.add(path, "must be a time such as 2027-01-15T06:00:00Z");
        }
    }

    fn bounds(&mut self, [min, max]: [&Value; 2], actual: &Value, what: &str, path: &str) {
        if let Some(min) = min.as_f64().filter(|min| actual.as_f64() < Some(*min)) {
            self.add(
                path,
                &format!("{what} must be at least {min}, not {actual}"),
            );
        }
        if let Some(max) = max.as_f64().filter(|max| actual.as_f64() > Some(*max)) {
            self.add(path, &format!("{what} must be at most {max}, not {actual}"));
        }
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}
