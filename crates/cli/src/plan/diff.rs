//! Lists the spec fields that a change edits.

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::spec::GuestClusterSpec;
use serde::Serialize;
use serde_json::{Value, json};

/// Longer values are left out of the text output.
const MAX_VALUE_BYTES: usize = 160;

#[derive(Serialize)]
pub struct FieldChange {
    field: String,
    from: Value,
    to: Value,
}

pub fn changes(from: &GuestClusterSpec, to: &GuestClusterSpec) -> Vec<FieldChange> {
    compare("spec".to_owned(), &json!(from), &json!(to))
}

pub fn compare(field: String, from: &Value, to: &Value) -> Vec<FieldChange> {
    if from == to {
        return Vec::new();
    }
    let mut changes = Vec::new();
    if let (Some(old), Some(mut new)) = (children(from), children(to)) {
        for (key, value) in old {
            changes.extend(compare(
                format!("{field}{key}"),
                value,
                new.remove(&key).unwrap_or(&Value::Null),
            ));
        }
        for (key, value) in new {
            changes.extend(compare(format!("{field}{key}"), &Value::Null, value));
        }
    }
    if changes.is_empty() {
        changes.push(FieldChange {
            field,
            from: from.clone(),
            to: to.clone(),
        });
    }
    changes
}

/// Returns the fields of an object, or the items of a list in which each has a name.
fn children(value: &Value) -> Option<BTreeMap<String, &Value>> {
    match value {
        Value::Object(fields) => Some(
            fields
                .iter()
                .map(|(key, field)| (format!(".{key}"), field))
                .collect(),
        ),
        Value::Array(items) => items
            .iter()
            .map(|item| Some((format!("[{}]", item["name"].as_str()?), item)))
            .collect(),
        _ => None,
    }
}

impl fmt::Display for FieldChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { field, from, to } = self;
        let is_long = [from, to]
            .iter()
            .any(|value| value.to_string().len() > MAX_VALUE_BYTES);
        match (from, to) {
            (_, Value::Null) if is_long => write!(f, "{field}: removed"),
            (_, Value::Null) => write!(f, "{field}: removed, was {from}"),
            (Value::Null, _) if is_long => write!(f, "{field}: added"),
            (Value::Null, _) => write!(f, "{field}: set to {to}"),
            _ if is_long => write!(f, "{field}: changed"),
            _ => write!(f, "{field}: {from} -> {to}"),
        }
    }
}
