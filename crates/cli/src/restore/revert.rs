//! Reverts the edit of `--patch` when its restore does not complete.

use guestcluster_api::GuestCluster;
use guestcluster_api::restore::RestorePhase;
use kube::ResourceExt;
use serde_json::{Map, Value, json};

/// Returns `spec.restore.revertPatch` for a new request. It also covers an earlier edit that has
/// not been reverted yet.
pub(super) fn patch(cluster: &GuestCluster, edit: Option<&Value>) -> Option<String> {
    let current = json!({ "spec": cluster.requested_spec() });
    let (mut original, mut edited) = (current.clone(), current);
    for (spec, patch) in [
        (&mut original, stored(cluster).as_ref()),
        (&mut edited, edit),
    ] {
        if let Some(patch) = patch {
            json_patch::merge(spec, patch);
        }
    }
    (original != edited).then(|| difference(&edited, &original).to_string())
}

/// Returns the merge patch to send, if a restore has ended without using its edit.
pub(super) fn pending(cluster: &GuestCluster) -> Option<Value> {
    let mut patch = stored(cluster)?;
    patch["metadata"]["uid"] = json!(cluster.uid());
    patch["spec"]["restore"] = json!({ "revertPatch": null });
    Some(patch)
}

/// Whoever edits the GuestCluster can write this field, so it may change only the spec.
fn stored(cluster: &GuestCluster) -> Option<Value> {
    let (request, restore) = (cluster.spec.restore.as_ref()?, super::status(cluster)?);
    let has_failed = matches!(
        restore.phase,
        RestorePhase::Failed | RestorePhase::Cancelled
    );
    let text = request
        .revert_patch
        .as_ref()
        .filter(|_| has_failed && restore.request.id == request.id)?;
    super::parse_patch(text).ok()
}

/// Returns the smallest merge patch that turns `from` into `to`.
fn difference(from: &Value, to: &Value) -> Value {
    let (Some(old), Some(new)) = (from.as_object(), to.as_object()) else {
        return to.clone();
    };
    let changed = old
        .keys()
        .chain(new.keys())
        .filter(|key| from[key] != to[key]);
    let entries = changed.map(|key| (key.clone(), difference(&from[key], &to[key])));
    Value::Object(entries.collect::<Map<_, _>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a request with `edit`, and lets it end in `phase`.
    fn request(cluster: &mut Value, id: u32, edit: &Value, phase: &str) -> GuestCluster {
        let revert = patch(
            &serde_json::from_value(cluster.clone()).unwrap(),
            Some(edit),
        );
        json_patch::merge(cluster, edit);
        cluster["spec"]["restore"] = json!({ "id": id, "revertPatch": revert });
        cluster["status"]["restore"] =
            json!({ "request": { "id": id }, "version": "", "phase": phase });
        serde_json::from_value(cluster.clone()).unwrap()
    }

    #[test]
    fn reverts_every_edit_since_the_last_completed_restore() {
        let spec = json!({ "version": "v1.37.0", "image": { "registry": "r" } });
        let mut cluster = json!({ "metadata": { "uid": "u" }, "spec": spec });
        let downgrade = json!({ "spec": { "version": "v1.36.3" } });
        let image = json!({ "spec": { "image": { "registry": null, "pvc": { "name": "p" } } } });
        assert_eq!(
            pending(&request(&mut cluster.clone(), 1, &downgrade, "Verifying")),
            None
        );
        assert_eq!(
            pending(&request(&mut cluster.clone(), 1, &downgrade, "Completed")),
            None
        );
        request(&mut cluster, 1, &downgrade, "Failed");
        let revert = pending(&request(&mut cluster, 2, &image, "Cancelled")).unwrap();
        json_patch::merge(&mut cluster, &revert);
        assert_eq!(
            cluster["spec"].as_object_mut().unwrap().remove("restore"),
            Some(json!({ "id": 2 }))
        );
        assert_eq!(cluster["spec"], spec);
    }
}
