//! Applies and reverts the patch of a restore.

use guestcluster_api::spec::GuestClusterSpec;
use serde_json::{Value, json};

use crate::model::digest;
use crate::model::resolved::ResolvedGuest;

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

/// Applies `revertPatch`. Trust the result only if it [`was_in_force`].
pub(crate) fn reverted(cluster: &ResolvedGuest) -> Option<GuestClusterSpec> {
    let patch = cluster.requested.restore.as_ref()?.revert_patch.as_ref()?;
    let mut object = json!({ "spec": *cluster.requested });
    json_patch::merge(&mut object, &serde_json::from_str(patch).ok()?);
    serde_json::from_value(object.get_mut("spec")?.take()).ok()
}

/// Returns whether this is the last spec that the guest ran without the edit of a restore.
pub(crate) fn was_in_force(cluster: &ResolvedGuest, spec: &GuestClusterSpec) -> bool {
    let known = cluster
        .status
        .as_ref()
        .and_then(|status| status.spec_digest.as_ref());
    known.is_some_and(|known| *known == digest(&cluster.defaults().filled(spec)))
}

/// Returns `status.specDigest`. It omits what takes effect whichever spec is in force.
pub(crate) fn digest(spec: &GuestClusterSpec) -> String {
    let mut spec = spec.clone().without_operations();
    spec.credentials.kubeconfig_generation = 0;
    digest::digest(&serde_json::to_string(&spec).unwrap_or_default(), 32)
}
