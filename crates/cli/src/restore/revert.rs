//! Reverts the edit of `--patch` when its restore does not complete.

use anyhow::Context as _;
use guestcluster_api::restore::{Edit, RestorePhase};
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::model::resolved::ResolvedGuest;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::Command;

impl Command<'_> {
    pub(super) async fn revert(
        &self,
        cluster: &ResolvedGuest,
        mut patch: Value,
    ) -> anyhow::Result<()> {
        let access = super::access::of_revert(cluster, &patch);
        patch["metadata"]["uid"] = json!(cluster.uid());
        patch["spec"]["restore"] = json!({ "revertPatch": null });
        self.clusters()
            .patch(
                &self.options.name,
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await
            .context("cannot revert the edit of --patch: try --cancel")?;
        println!("Reverted the edit of --patch{access}");
        Ok(())
    }
}

/// Returns the merge patch that reverts `edit`, unless that changes nothing.
pub(super) fn patch(cluster: &ResolvedGuest, edit: Option<&Value>) -> Option<Value> {
    let original = json!({ "spec": &*cluster.requested });
    let mut edited = original.clone();
    json_patch::merge(&mut edited, edit?);
    // The restore takes a value that already waits only if the patch names its field.
    let has_waiting = cluster.candidate().is_some() || cluster.after_restore().is_some();
    (original != edited || has_waiting).then_some(earlier_values(edit?, &original))
}

/// Returns `spec.restore.revertPatch`. A tenant can write it, so show it before sending it.
pub(super) fn stored(cluster: &ResolvedGuest) -> Option<Value> {
    let text = cluster.running.restore.as_ref()?.revert_patch.as_ref()?;
    Some(super::parse_patch(text).unwrap_or_else(|_| json!({ "spec": {} })))
}

/// Returns whether a restore has ended without using its edit.
pub(super) fn is_due(cluster: &ResolvedGuest) -> bool {
    let both = cluster.running.restore.as_ref().zip(super::status(cluster));
    both.is_some_and(|(request, restore)| {
        request.revert_patch.is_some()
            && request.id == restore.request.id
            && matches!(
                restore.phase,
                RestorePhase::Failed | RestorePhase::Cancelled
            )
    })
}

/// Returns the original's value for each field that a merge patch names.
fn earlier_values(edit: &Value, original: &Value) -> Value {
    match edit.as_object().filter(|_| original.is_object()) {
        Some(fields) => fields
            .iter()
            .map(|(key, edit)| (key, earlier_values(edit, &original[key])))
            .collect(),
        None => original.clone(),
    }
}

/// Returns the tenant's spec without an edit that has not taken effect.
pub(super) fn without_held_edit(cluster: &ResolvedGuest) -> anyhow::Result<GuestClusterSpec> {
    let mut object = json!({ "spec": &*cluster.requested });
    if let Some(patch) = stored(cluster).filter(|_| cluster.restore_edit() == Edit::Held) {
        json_patch::merge(&mut object, &patch);
    }
    serde_json::from_value(object["spec"].take()).context("spec.restore.revertPatch is invalid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_reverts_exactly_the_edit() {
        let original = json!({ "spec": { "version": "v1.37.0", "image": { "registry": "r" } } });
        let cluster = json!({ "metadata": {}, "spec": original["spec"] });
        let cluster: ResolvedGuest = serde_json::from_value(cluster).unwrap();
        let image = json!({ "registry": null, "pvc": { "name": "p" } });
        let edit = json!({ "spec": { "version": "v1.36.3", "image": image } });
        let mut object = original.clone();
        json_patch::merge(&mut object, &edit);
        json_patch::merge(&mut object, &patch(&cluster, Some(&edit)).unwrap());
        assert_eq!(object, original);
        assert_eq!(patch(&cluster, Some(&original)), None);
        let mut waiting = cluster.to_stored();
        let revision = json!({ "spec": json!({ "version": "v1.36.3" }).to_string() });
        waiting.status = serde_json::from_value(json!({ "revision": revision })).unwrap();
        let cluster = ResolvedGuest::new(waiting);
        assert_eq!(patch(&cluster, Some(&original)), Some(original));
    }
}
