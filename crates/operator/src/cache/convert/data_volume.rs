//! Finds the error or the progress in a DataVolume's status.

use guestcluster_api::labels;
use guestcluster_external_apis::cdi::{DataVolume, DataVolumeStatus};
use guestcluster_planner::model::observed::Disk;
use guestcluster_planner::model::volumes::{CLONE_TYPE, FULL_COPY};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

/// Reasons of a false condition that only mean "not yet" or "done".
const WAITING: [&str; 4] = [
    "Pending",
    "Completed",
    "ContainerCreating",
    "Scratch space required",
];

pub(crate) fn disk(object: &DataVolume) -> Disk {
    let status = object.status.as_ref();
    let (error, since) = status.and_then(error).unzip();
    // Each retry resets the condition's time.
    let has_retried = status.is_some_and(|status| status.restart_count > Some(0));
    Disk {
        meta: super::meta(object),
        phase: status.and_then(|status| status.phase.clone()),
        is_failing: error.is_some(),
        first_failure: since.flatten().filter(|_| !has_retried),
        message: error.or_else(|| progress(status?)),
        node_image: object.labels().get(labels::NODE_IMAGE).cloned(),
        is_full_copy: (object.annotations().get(CLONE_TYPE)).is_some_and(|how| how == FULL_COPY),
        template_hash: object.labels().get(labels::TEMPLATE_HASH).cloned(),
    }
}

/// `Running` has the importer's error. `Bound` has one only if CDI could not create the PVC.
fn error(status: &DataVolumeStatus) -> Option<(String, Option<Timestamp>)> {
    ["Running", "Bound", "Ready"].into_iter().find_map(|type_| {
        let condition = status
            .conditions
            .iter()
            .find(|c| c.type_ == type_ && c.status != "True")?;
        let is_waiting = WAITING.contains(&condition.reason.as_deref().unwrap_or_default());
        let since = condition.last_transition_time.as_ref().map(|time| time.0);
        condition
            .message
            .clone()
            .filter(|message| !is_waiting && !message.is_empty())
            .map(|message| (message, since))
    })
}

/// Nothing while the disk waits for its VM: then the scheduler knows the cause.
fn progress(status: &DataVolumeStatus) -> Option<String> {
    let idle = ["", "Succeeded", "WaitForFirstConsumer", "PendingPopulation"];
    let mut parts = vec![
        status
            .phase
            .clone()
            .filter(|phase| !idle.contains(&phase.as_str()))?,
    ];
    parts.extend(
        status
            .progress
            .clone()
            .filter(|progress| progress.ends_with('%')),
    );
    let restarts = status.restart_count.filter(|count| *count > 0);
    parts.extend(restarts.map(|count| format!("retry {count}")));
    Some(parts.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn message(phase: &str, running: &Value) -> Option<String> {
        let bound = json!({ "type": "Bound", "status": "False", "reason": "Pending", "message": "PVC a Pending" });
        let status =
            json!({ "phase": phase, "progress": "42.00%", "conditions": [bound, running] });
        let object = json!({ "metadata": {}, "spec": {}, "status": status });
        let disk = disk(&serde_json::from_value(object).unwrap());
        assert_eq!(disk.is_failing, running["reason"] == "Error");
        disk.message
    }

    #[test]
    fn only_the_first_failure_has_a_time() {
        let failed = json!({ "type": "Running", "status": "False", "message": "EOF", "lastTransitionTime": "1970-01-01T00:00:00Z" });
        for (restarts, expected) in [(0, Some(Timestamp::UNIX_EPOCH)), (1, None)] {
            let status = json!({ "restartCount": restarts, "conditions": [failed] });
            let object = json!({ "metadata": {}, "spec": {}, "status": status });
            let disk = disk(&serde_json::from_value(object).unwrap());
            assert_eq!(disk.first_failure, expected);
        }
    }

    #[test]
    fn a_pending_pvc_hides_neither_error_nor_progress() {
        let failed = json!({ "type": "Running", "status": "False", "reason": "Error", "message": "unauthorized" });
        assert_eq!(
            message("ImportInProgress", &failed).unwrap(),
            "unauthorized"
        );
        let running = json!({ "type": "Running", "status": "True" });
        assert_eq!(
            message("ImportInProgress", &running).unwrap(),
            "ImportInProgress, 42.00%"
        );
        let idle = json!({ "type": "Running", "status": "False" });
        assert_eq!(message("WaitForFirstConsumer", &idle), None);
    }
}
