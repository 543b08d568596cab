//! Applies a status only if it has changed.

use std::fmt::Debug;

use kube::api::Patch;
use kube::core::object::HasStatus;
use kube::{Api, ResourceExt};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::Object;
use super::{Result, Writer, describe_call};
use crate::error::Error;

/// Timestamp fields that are ignored when comparing statuses.
pub const TIMESTAMP_FIELDS: &[&str] = &[
    "lastTransitionTime",
    "lastProbeTime",
    "lastHeartbeatTime",
    "lastUpdateTime",
];

/// The result of a status apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatusWrite<K> {
    /// The status was already up to date, so no request was sent.
    Unchanged,
    /// The updated object.
    Written(Box<K>),
}

impl Writer {
    /// Applies `status` unless it differs from the observed one only in [`TIMESTAMP_FIELDS`].
    ///
    /// We must be the only writer of the status. Another manager's fields would always differ.
    pub async fn apply_status<K: Object + HasStatus<Status: Serialize>>(
        &self,
        api: &Api<K>,
        observed: &K,
        status: &K::Status,
    ) -> Result<StatusWrite<K>> {
        let name = observed.name_any();
        let call = describe_call::<K>("apply the status of", &name);
        let value = |status: &K::Status| {
            serde_json::to_value(status).map_err(|error| Error::Malformed {
                call: call.clone(),
                reason: error.to_string(),
            })
        };
        let after = value(status)?;
        if let Some(before) = observed.status()
            && equal_ignoring(&value(before)?, &after, TIMESTAMP_FIELDS)
        {
            return Ok(StatusWrite::Unchanged);
        }
        let body = json!({
            "apiVersion": K::api_version(&()),
            "kind": K::kind(&()),
            "metadata": {"name": name, "namespace": observed.namespace()},
            "status": after,
        });
        let patch = Patch::Apply(&body);
        let written = self
            .with_timeout(call, api.patch_status(&name, &self.apply_params(), &patch))
            .await?;
        Ok(StatusWrite::Written(Box::new(written)))
    }
}

/// Compares JSON values, skipping the `ignored` keys at any depth. Null equals absent, as in the
/// API server.
pub fn equal_ignoring(a: &Value, b: &Value, ignored: &[&str]) -> bool {
    match (a, b) {
        (Value::Object(a), Value::Object(b)) => covers(a, b, ignored) && covers(b, a, ignored),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| equal_ignoring(a, b, ignored))
        }
        _ => a == b,
    }
}

/// Returns true if every key of `a` that is not ignored has an equal value in `b`.
fn covers(a: &Map<String, Value>, b: &Map<String, Value>, ignored: &[&str]) -> bool {
    a.iter()
        .filter(|(key, _)| !ignored.contains(&key.as_str()))
        .all(|(key, value)| equal_ignoring(value, b.get(key).unwrap_or(&Value::Null), ignored))
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::changed_timestamp(
        json!({"conditions": [{"type": "Ready", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}),
        json!({"conditions": [{"type": "Ready", "lastTransitionTime": "2026-01-02T00:00:00Z"}]}),
        true
    )]
    #[case::added_timestamp(
        json!({"conditions": [{"type": "Ready"}]}),
        json!({"conditions": [{"type": "Ready", "lastTransitionTime": "2026-01-02T00:00:00Z"}]}),
        true
    )]
    #[case::changed_message(json!({"message": "a"}), json!({"message": "b"}), false)]
    #[case::removed_field(json!({"a": 1, "b": 2}), json!({"a": 1}), false)]
    #[case::added_field(json!({"a": 1}), json!({"a": 1, "b": 2}), false)]
    #[case::null_and_absent(json!({"a": null}), json!({}), true)]
    #[case::reordered(json!([1, 2]), json!([2, 1]), false)]
    #[case::appended(json!([1]), json!([1, 2]), false)]
    fn comparison_ignores_timestamps(
        #[case] before: Value,
        #[case] after: Value,
        #[case] equal: bool,
    ) {
        assert_eq!(equal_ignoring(&before, &after, TIMESTAMP_FIELDS), equal);
    }
}
