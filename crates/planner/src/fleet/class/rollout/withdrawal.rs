//! Withdraws the access that a revision removes, while a window or the infrastructure holds up the rest of it.

use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::rollout::{GuestClusterRollout, RolloutPhase};
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use jiff1::tz::TimeZone;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::refresh::with_refresh;
use crate::model::access::{has_provider, is_provider_flag, sets_provider};
use crate::model::window::{Calendar, opening};

/// Ends the revision's name, so that rolling the same one out again returns the access.
pub(super) const SUFFIX: &str = "+withdrawn";
/// The phases in which a rollout can wait without limit.
const HELD: [RolloutPhase; 2] = [
    RolloutPhase::WaitingForWindow,
    RolloutPhase::WaitingForInfrastructure,
];
const GROUPS: &str = "/security/groupBindings";

/// Adds to the guest's `next` `status.class` what rollouts give it apart from a revision.
pub fn with_rollouts<'a>(
    next: AppliedClass,
    guest: &GuestCluster,
    class: Option<&GuestClusterClass>,
    mut rollouts: impl Iterator<Item = &'a GuestClusterRollout> + Clone,
    now: Timestamp,
) -> AppliedClass {
    let next = with_refresh(next, guest, class, rollouts.clone(), now);
    let class = class.filter(|class| {
        next.revision.as_ref() != Some(&class.spec.revision)
            && !guest.spec.paused
            && rollouts.any(|GuestClusterRollout { spec, status, .. }| {
                next.name.as_ref() == Some(&spec.class_name)
                    && spec.revision == class.spec.revision
                    && !spec.paused
                    && status.iter().all(|own| own.phase != RolloutPhase::Halted)
                    && spec.selector.matches(guest)
                    && (status.iter().any(|own| HELD.contains(&own.phase))
                        || opening(&spec.windows, &TimeZone::UTC, now) != Ok(now)
                        || Calendar::of(guest).wait(now).is_some())
            })
    });
    class
        .and_then(|class| withdraw(&next, guest.requested_spec(), &json!(class.spec.template)))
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
