//! Decides whether an applied object is ready.

use serde_json::Value;

use super::inventory::ObjectId;

/// Returns why a live object is not ready. Kinds other than workloads are ready once they exist.
pub fn waiting_for(id: &ObjectId, live: &Value) -> Option<String> {
    let (spec, status) = (&live["spec"], &live["status"]);
    if live["metadata"]["deletionTimestamp"].is_string() {
        return Some(format!("{id} is being deleted"));
    }
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let [desired, updated, total, available] = match (&*id.group, &*id.kind) {
        ("apps", "Deployment" | "StatefulSet") => [
            &spec["replicas"],
            &status["updatedReplicas"],
            &status["replicas"],
            &status["availableReplicas"],
        ],
        ("apps", "DaemonSet") => [
            &status["desiredNumberScheduled"],
            &status["updatedNumberScheduled"],
            &status["currentNumberScheduled"],
            &status["numberAvailable"],
        ],
        ("batch", "Job") if status["completionTime"].is_null() => {
            return Some(format!(
                "{id} has not completed ({} failed Pods)",
                number(&status["failed"])
            ));
        }
        _ => return None,
    }
    .map(number);
    let strategy = &spec["updateStrategy"];
    let keeps_old_pods =
        strategy["type"] == "OnDelete" || number(&strategy["rollingUpdate"]["partition"]) > 0;
    let is_stale = status["observedGeneration"] != live["metadata"]["generation"];
    if available < desired {
        Some(format!("{id} has {available} of {desired} Pods available"))
    } else {
        (is_stale || (updated < total && !keeps_old_pods)).then(|| format!("{id} is rolling out"))
    }
}
