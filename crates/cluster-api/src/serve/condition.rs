//! Builds conditions for either CAPK schema.
//!
//! CAPK v0.11 uses Cluster API's legacy conditions, which have a severity and no reason when true.
//! Its main branch uses `metav1.Condition`, which always needs a reason.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::observed::Schema;

/// The message limit that satisfies both schemas.
const MAX_MESSAGE_CHARS: usize = 10_240;
/// Reason for a true condition, where one is required.
const DEFAULT_REASON: &str = "AsExpected";

/// Severity of a false condition. Only the legacy schema stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// In progress.
    Info,
    /// May need manual intervention.
    Warning,
    /// Needs manual intervention.
    Error,
}

impl Severity {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Info => "Info",
            Self::Warning => "Warning",
            Self::Error => "Error",
        }
    }
}

/// The outcome reported by one condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// `None` if the condition is true.
    pub fault: Option<Fault>,
}

/// Details of a false condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// CamelCase reason.
    pub reason: String,
    /// Severity.
    pub severity: Severity,
    /// Human-readable message.
    pub message: String,
}

impl Verdict {
    /// Returns a true outcome.
    pub const fn holds() -> Self {
        Self { fault: None }
    }

    /// Returns a false outcome.
    pub fn fails(reason: &str, severity: Severity, message: impl Into<String>) -> Self {
        Self {
            fault: Some(Fault {
                reason: reason.to_owned(),
                severity,
                message: message.into(),
            }),
        }
    }
}

/// Builder for one object's conditions.
#[derive(Debug)]
pub struct Conditions<'a> {
    schema: Schema,
    before: &'a [Value],
    generation: Option<i64>,
    now: Timestamp,
    all: Vec<Value>,
}

impl<'a> Conditions<'a> {
    /// Starts an empty list. `before` supplies the transition times.
    pub fn from_previous(
        schema: Schema,
        before: &'a [Value],
        generation: Option<i64>,
        now: Timestamp,
    ) -> Self {
        Self {
            schema,
            before,
            generation,
            now,
            all: Vec::new(),
        }
    }

    /// Sets a condition.
    pub fn set(&mut self, type_: &str, verdict: &Verdict) {
        self.push(type_, verdict.fault.is_none(), verdict.fault.as_ref());
    }

    /// Sets a condition for which `False` is not a problem. Skipped in the legacy schema, where it
    /// would count as one.
    pub fn set_neutral(&mut self, type_: &str, status: bool, reason: &str, message: &str) {
        if self.schema == Schema::V1Beta2 {
            let details = Verdict::fails(reason, Severity::Info, message);
            self.push(type_, status, details.fault.as_ref());
        }
    }

    /// Adds `Ready`, which mirrors the first false verdict, and returns all conditions.
    pub fn finish(mut self, verdicts: &[&Verdict]) -> Vec<Value> {
        let first = verdicts.iter().find(|verdict| verdict.fault.is_some());
        let summary = first.map_or(Verdict::holds(), |verdict| (*verdict).clone());
        self.set("Ready", &summary);
        self.all
    }

    pub(super) fn merge_with_previous(self) -> Vec<Value> {
        let is_other = |old: &&Value| !self.all.iter().any(|new| new["type"] == old["type"]);
        let others = self.before.iter().filter(is_other).cloned();
        others.chain(self.all.iter().cloned()).collect()
    }

    fn push(&mut self, type_: &str, status: bool, fault: Option<&Fault>) {
        let status = if status { "True" } else { "False" };
        let mut condition = json!({ "type": type_, "status": status });
        let message = fault.map_or("", |fault| &fault.message);
        let message: String = message.chars().take(MAX_MESSAGE_CHARS).collect();
        match (self.schema, fault) {
            (Schema::V1Beta1, Some(fault)) => {
                condition["reason"] = json!(fault.reason);
                condition["severity"] = json!(fault.severity.as_str());
                // The legacy schema rejects an empty message; the new one requires the field.
                if !message.is_empty() {
                    condition["message"] = json!(message);
                }
            }
            (Schema::V1Beta1, None) => {}
            (Schema::V1Beta2, fault) => {
                condition["reason"] = json!(fault.map_or(DEFAULT_REASON, |fault| &fault.reason));
                condition["message"] = json!(message);
                if let Some(generation) = self.generation {
                    condition["observedGeneration"] = json!(generation);
                }
            }
        }
        let since = self.transition_time(type_, status);
        condition["lastTransitionTime"] = json!(since);
        self.all.push(condition);
    }

    fn transition_time(&self, type_: &str, status: &str) -> String {
        let same = find(self.before, type_).filter(|old| old["status"] == status);
        let since = same.and_then(|old| old["lastTransitionTime"].as_str());
        // Condition timestamps have second precision.
        let now = Timestamp::from_second(self.now.as_second()).unwrap_or(self.now);
        since.map_or_else(|| now.to_string(), str::to_owned)
    }
}

/// Returns the conditions of a paused object, in the v1beta2 format.
pub(super) fn paused(before: &[Value], generation: Option<i64>, now: Timestamp) -> Vec<Value> {
    let mut conditions = Conditions::from_previous(Schema::V1Beta2, before, generation, now);
    let message = "the Cluster or this object is paused";
    conditions.set_neutral("Paused", true, "Paused", message);
    conditions.merge_with_previous()
}

/// Returns the conditions for an unreachable infrastructure cluster. `Ready` stays true, so that no
/// machine is remediated for it.
pub(super) fn infra_unreachable(
    schema: Schema,
    before: &[Value],
    generation: Option<i64>,
    message: &str,
    now: Timestamp,
) -> Vec<Value> {
    let mut conditions = Conditions::from_previous(schema, before, generation, now);
    let verdict = Verdict::fails("InfraClusterUnknown", Severity::Warning, message);
    conditions.set("InfraClusterAvailable", &verdict);
    if !is_true(before, "Ready") {
        conditions.set("Ready", &verdict);
    }
    conditions.merge_with_previous()
}

/// Finds a condition by type.
pub fn find<'a>(conditions: &'a [Value], type_: &str) -> Option<&'a Value> {
    conditions.iter().find(|c| c["type"] == type_)
}

/// Returns whether a condition is `True`.
pub fn is_true(conditions: &[Value], type_: &str) -> bool {
    find(conditions, type_).is_some_and(|c| c["status"] == "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn formats_conditions_per_schema() {
        let bad = Verdict::fails("DVFailed", Severity::Error, "no disk");
        let build = |schema| {
            let mut conditions = Conditions::from_previous(schema, &[], Some(3), at(0));
            conditions.set("VMProvisioned", &bad);
            conditions.set("BootstrapExecSucceeded", &Verdict::holds());
            conditions.set_neutral("Paused", false, "NotPaused", "");
            conditions.finish(&[&bad])
        };
        let (old, new) = (build(Schema::V1Beta1), build(Schema::V1Beta2));
        assert_eq!(old.len(), 3, "{old:?}");
        assert_eq!(old[0]["severity"], "Error");
        assert!(old[1].get("reason").is_none());
        assert_eq!(
            (&old[2]["type"], &old[2]["reason"]),
            (&json!("Ready"), &json!("DVFailed"))
        );
        assert_eq!(new.len(), 4, "{new:?}");
        assert!(new[0].get("severity").is_none());
        assert_eq!(
            (&new[1]["reason"], &new[1]["message"]),
            (&json!(DEFAULT_REASON), &json!(""))
        );
        assert_eq!(new[2]["reason"], "NotPaused");
    }

    #[test]
    fn keeps_transition_time_until_status_changes() {
        let mut first = Conditions::from_previous(Schema::V1Beta1, &[], None, at(0));
        first.set("VMProvisioned", &Verdict::fails("A", Severity::Info, "a"));
        let before = first.all.clone();
        let mut again = Conditions::from_previous(Schema::V1Beta1, &before, None, at(60));
        again.set("VMProvisioned", &Verdict::fails("B", Severity::Info, "b"));
        assert_eq!(again.all[0]["lastTransitionTime"], "1970-01-01T00:00:00Z");
        let mut changed = Conditions::from_previous(Schema::V1Beta1, &before, None, at(60));
        changed.set("VMProvisioned", &Verdict::holds());
        assert_eq!(changed.all[0]["lastTransitionTime"], "1970-01-01T00:01:00Z");
    }
}
