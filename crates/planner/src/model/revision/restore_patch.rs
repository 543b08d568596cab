//! Applies and reverts the patch of a restore.

use guestcluster_api::spec::GuestClusterSpec;
use serde_json::{Value, json};

/// Gives a spec the fields of another that a `revertPatch` names, or all if those are unknown. No
/// admission has seen the patch's own values.
pub(super) fn take_patched(
    into: &GuestClusterSpec,
    from: &GuestClusterSpec,
    patch: Option<&str>,
    has_class: bool,
) -> GuestClusterSpec {
    fn copy(into: &mut Value, from: &Value, patch: &Value) {
        match (into, patch) {
            (Value::Object(into), Value::Object(patch)) if from.is_object() => {
                for (key, patch) in patch {
                    copy(into.entry(key).or_insert(Value::Null), &from[key], patch);
                }
                into.retain(|_, value| !value.is_null());
            }
            (into, _) => into.clone_from(from),
        }
    }
    let patch: Value = patch.and_then(|text| text.parse().ok()).unwrap_or_default();
    let (mut patch, mut object) = (patch["spec"].clone(), json!(into));
    if patch.get("classRef").is_some() {
        patch.take();
    } else if patch.get("image").is_some() || (has_class && patch.get("version").is_some()) {
        patch["image"] = Value::Null;
    }
    copy(&mut object, &json!(from), &patch);
    let mixed: GuestClusterSpec = serde_json::from_value(object).unwrap_or_else(|_| from.clone());
    let rollout_after = mixed.rollout_after.clone();
    let mut spec = GuestClusterSpec {
        rollout_after,
        ..mixed.with_operations_of(into)
    };
    spec.credentials.kubeconfig_generation = into.credentials.kubeconfig_generation;
    spec
}
