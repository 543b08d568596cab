//! The status of a DataVolume: phase, progress, and the conditions Bound, Ready and Running.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::pvc::is_bound;

pub const SUCCEEDED: &str = "Succeeded";

/// The outcome of one reconcile.
#[derive(Debug)]
pub struct Status {
    phase: &'static str,
    reason: &'static str,
    message: String,
    /// Set while data is being transferred.
    percent: Option<i64>,
}

impl Status {
    /// No transfer is running. CDI retries forever, so errors never set the phase to Failed.
    pub fn stopped(phase: &'static str, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            phase,
            reason,
            message: message.into(),
            percent: None,
        }
    }

    pub fn waiting(phase: &'static str) -> Self {
        Self::stopped(phase, "", "")
    }

    /// No PVC can be created. CDI leaves the phase empty.
    pub fn rejected(reason: &'static str, message: String) -> Self {
        Self::stopped("", reason, message)
    }

    pub fn running(phase: &'static str, percent: i64) -> Self {
        Self {
            percent: Some(percent),
            ..Self::stopped(phase, "Pod is running", "")
        }
    }

    /// Builds the new `status`, which equals `stored` if nothing changed.
    pub fn render(
        &self,
        pvc: Option<&PersistentVolumeClaim>,
        stored: &Value,
        now: Timestamp,
    ) -> Value {
        let now = json!(now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
        let condition = |kind: &str, holds: bool, (reason, message): (&str, &str)| {
            let status = if holds { "True" } else { "False" };
            let since = since(stored, kind, status).unwrap_or(&now);
            let mut condition = json!({
                "type": kind, "status": status,
                "lastHeartbeatTime": since, "lastTransitionTime": since,
            });
            for (key, text) in [("reason", reason), ("message", message)] {
                if !text.is_empty() {
                    condition[key] = json!(text);
                }
            }
            condition
        };
        let cause = (self.reason, self.message.as_str());
        let Some(pvc) = pvc else {
            return json!({"conditions": [
                condition("Bound", false, cause),
                condition("Ready", false, cause),
                condition("Running", false, ("", "")),
            ]});
        };
        let done = self.phase == SUCCEEDED;
        let (progress, transfer) = match self.percent {
            Some(percent) => (format!("{percent}.00%"), "TransferRunning"),
            None if done => ("100.0%".to_owned(), ""),
            None => ("N/A".to_owned(), ""),
        };
        let name = pvc.name_any();
        let binding = if is_bound(pvc) { "Bound" } else { "Pending" };
        json!({
            "phase": self.phase, "claimName": name, "progress": progress,
            "conditions": [
                condition("Bound", is_bound(pvc), (binding, &format!("PVC {name} {binding}"))),
                condition("Ready", done, (transfer, "")),
                condition("Running", self.percent.is_some(), cause),
            ],
        })
    }
}

/// Returns the start time of the running transfer.
pub fn running_since(stored: &Value) -> Option<Timestamp> {
    since(stored, "Running", "True")?.as_str()?.parse().ok()
}

fn since<'a>(stored: &'a Value, kind: &str, status: &str) -> Option<&'a Value> {
    let mut conditions = stored["conditions"].as_array()?.iter();
    let condition = conditions.find(|c| c["type"] == kind && c["status"] == status)?;
    condition.get("lastTransitionTime")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_error_is_in_running_condition() {
        let pvc = serde_json::from_value(json!({"metadata": {"name": "d"}})).unwrap();
        let failed = Status::stopped("ImportInProgress", "Error", "denied");
        let status = failed.render(Some(&pvc), &Value::Null, Timestamp::UNIX_EPOCH);
        assert_eq!(status["conditions"][0]["message"], "PVC d Pending");
        assert_eq!(status["conditions"][2]["message"], "denied");
        assert_eq!(failed.render(Some(&pvc), &status, Timestamp::MAX), status);
    }

    #[test]
    fn rejection_is_in_bound_condition() {
        let rejected = Status::rejected("ErrClaimNotValid", "no accessMode".into());
        let status = rejected.render(None, &Value::Null, Timestamp::UNIX_EPOCH);
        assert_eq!(status["conditions"][0]["reason"], "ErrClaimNotValid");
        assert_eq!(status.get("phase"), None);
    }
}
