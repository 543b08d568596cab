//! Accessors for untyped JSON, by JSON pointer.

use guestcluster_capacity::Quantity;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) fn text(document: &Value, path: &str) -> Option<String> {
    document.pointer(path)?.as_str().map(str::to_owned)
}

pub(crate) fn number(document: &Value, path: &str) -> Option<i32> {
    document.pointer(path)?.as_i64()?.try_into().ok()
}

/// Deserializes the value at a path, or returns the default.
pub(crate) fn parsed<T: DeserializeOwned + Default>(document: &Value, path: &str) -> T {
    let found = document.pointer(path).cloned();
    found
        .and_then(|value| serde_json::from_value(value).ok())
        .unwrap_or_default()
}

pub(crate) fn list<'a>(document: &'a Value, path: &str) -> &'a [Value] {
    let found = document.pointer(path).and_then(Value::as_array);
    found.map_or_default(Vec::as_slice)
}

/// Parses seconds from a number or a duration such as `600s`.
pub(super) fn seconds(value: Option<&Value>) -> i32 {
    let seconds = match value {
        Some(Value::String(text)) => text
            .parse::<k8s_openapi::jiff::SignedDuration>()
            .map_or(0, |duration| duration.as_secs()),
        Some(value) => value.as_i64().unwrap_or_default(),
        None => 0,
    };
    seconds.try_into().unwrap_or_default()
}

/// Removes and returns the field at a path; null if there is none.
pub(super) fn remove(document: &mut Value, path: &str) -> Value {
    document.pointer_mut(path).map_or_default(Value::take)
}

pub(super) fn list_mut<'a>(
    document: &'a mut Value,
    path: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    document
        .pointer_mut(path)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
}

/// A quantity, written as a string or a number.
pub(super) fn quantity(value: &Value) -> Option<Quantity> {
    value.to_string().trim_matches('"').parse().ok()
}

/// Path of the VM in a KubevirtMachineTemplate.
pub(super) const VM: &str = "/spec/template/spec/virtualMachineTemplate";

pub(super) fn vmi_spec(template: &Value) -> &Value {
    let path = format!("{VM}/spec/template/spec");
    template.pointer(&path).unwrap_or(&Value::Null)
}
