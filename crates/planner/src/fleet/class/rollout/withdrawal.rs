//! Withdraws the access that a revision removes, ahead of the guest's turn.

use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::rollout::{GuestClusterRollout, RolloutPhase};
use guestcluster_api::spec::{GuestClusterSpec, IsolationRule};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::refresh::with_refresh;
use crate::model::access::{has_provider, is_provider_flag, sets_provider};
use crate::model::resolved::ResolvedGuest;

/// Ends the revision's name, so that rolling the same one out again returns the access.
const SUFFIX: &str = "+withdrawn";
const GROUPS: &str = "/security/groupBindings";
const RANGES: &str = "/controlPlane/endpoint/sourceRanges";
const RULES: &str = "/network/isolation/allowFrom";

/// Adds to the guest's `next` `status.class` what rollouts give it apart from a revision.
pub fn with_rollouts<'a>(
    next: AppliedClass,
    guest: &ResolvedGuest,
    class: Option<&GuestClusterClass>,
    mut rollouts: impl Iterator<Item = &'a GuestClusterRollout> + Clone,
    now: Timestamp,
) -> AppliedClass {
    let next = with_refresh(next, guest, class, rollouts.clone(), now);
    let class = class.filter(|class| {
        next.revision.as_ref() != Some(&class.spec.revision)
            && !guest.running.paused
            && rollouts.any(|GuestClusterRollout { spec, status, .. }| {
                next.name.as_ref() == Some(&spec.class_name)
                    && spec.revision == class.spec.revision
                    && !spec.paused
                    && status.iter().all(|own| own.phase != RolloutPhase::Halted)
                    && spec.selector.matches(guest)
            })
    });
    class
        .and_then(|class| withdraw(&next, &guest.requested, &json!(class.spec.template)))
        .unwrap_or(next)
}

/// Edits the guest's copy of its revision too, so that no later edit merges the access back in.
fn withdraw(applied: &AppliedClass, own: &GuestClusterSpec, new: &Value) -> Option<AppliedClass> {
    let mut definition: Value = applied.definition.as_ref()?.parse().ok()?;
    let (old, mut spec) = (&definition["template"], json!(applied.spec()?));
    let groups = |spec: &Value| {
        spec.pointer(GROUPS)
            .and_then(Value::as_array)
            .cloned()
            .unwrap_or_default()
    };
    let mut allowed = [groups(new), groups(&json!(own))].concat();
    let mut patch = json!({});
    if sets_provider(old) && !sets_provider(new) && !has_provider(&own.control_plane) {
        let flags = old["controlPlane"]["apiServer"]["extraArgs"]
            .as_object()
            .into_iter()
            .flatten();
        let flags = flags.filter(|(flag, _)| is_provider_flag(flag));
        let flags: Value = flags.map(|(flag, _)| (flag, Value::Null)).collect();
        patch["controlPlane"] = json!({ "oidc": null, "apiServer": { "extraArgs": flags } });
        allowed.clear();
    }
    let generation = |template: &Value| template["credentials"]["kubeconfigGeneration"].clone();
    if generation(old) != generation(new) && own.credentials.kubeconfig_generation == 0 {
        patch["credentials"]["kubeconfigGeneration"] = generation(new);
    }
    allowed.extend(
        groups(&spec)
            .into_iter()
            .filter(|group| !groups(old).contains(group) && patch.get("controlPlane").is_none()),
    );
    for object in [&mut definition["template"], &mut spec] {
        json_patch::merge(object, &patch);
        if let Some(Value::Array(bound)) = object.pointer_mut(GROUPS) {
            bound.retain(|group| allowed.contains(group));
        }
    }
    let mut both = [&mut definition["template"], &mut spec];
    // No source range at all would admit everyone.
    if !list::<String>(new, RANGES).is_empty() && own.control_plane.endpoint.source_ranges.is_none()
    {
        shrink::<String>(&mut both, new, RANGES, &[]);
    }
    let own_rules = list(&json!(own), RULES);
    shrink::<IsolationRule>(&mut both, new, RULES, &own_rules);
    let spec: GuestClusterSpec = serde_json::from_value(spec)
        .ok()
        .filter(|spec| applied.spec().as_ref() != Some(spec))?;
    let revision = format!(
        "{}{SUFFIX}",
        applied.revision.as_ref()?.trim_end_matches(SUFFIX)
    );
    definition["revision"] = json!(revision);
    Some(AppliedClass {
        revision: Some(revision),
        definition: Some(definition.to_string()),
        effective_spec: Some(json!(spec).to_string()),
        ..applied.clone()
    })
}

fn list<T: DeserializeOwned>(object: &Value, pointer: &str) -> Vec<T> {
    let value = object.pointer(pointer).cloned().unwrap_or_default();
    serde_json::from_value(value).unwrap_or_default()
}

/// Removes from a template and its spec the entries that the `new` template only drops, except the
/// tenant's `own`. An entry that is replaced stays, because its successor may admit the same clients.
fn shrink<T: DeserializeOwned + Serialize + PartialEq>(
    both: &mut [&mut Value; 2],
    new: &Value,
    pointer: &str,
    own: &[T],
) {
    let (old, new) = (list::<T>(both[0], pointer), list::<T>(new, pointer));
    if new.len() >= old.len() || new.iter().any(|entry| !old.contains(entry)) {
        return;
    }
    for (object, spared) in both.iter_mut().zip([&[], own]) {
        let mut kept = list::<T>(object, pointer);
        kept.retain(|entry| new.contains(entry) || spared.contains(entry) || !old.contains(entry));
        if let Some(value) = object.pointer_mut(pointer) {
            *value = json!(kept);
        }
    }
}
