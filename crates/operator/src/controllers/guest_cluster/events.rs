//! Publishes events for actions, failures and condition transitions.

use guestcluster_api::{ConditionType, GuestCluster, GuestClusterStatus, Reason};
use guestcluster_planner::Action;
use guestcluster_planner::action::Kind;
use guestcluster_shell::error::{Class, Classify};
use guestcluster_shell::events::{EventRecord, Severity};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::execute::Execution;
use super::{Context, Reconcile};
use crate::error::Error;

impl Context {
    pub(super) async fn publish_actions(
        &self,
        reconcile: &Reconcile<'_>,
        execution: &Execution<'_>,
    ) {
        let cluster = reconcile.scope.cluster;
        let events = execution
            .actions
            .iter()
            .filter_map(|action| action_event(action, &reconcile.scope.key.namespace))
            .chain(execution.outcome.as_ref().err().and_then(failure_event));
        let published = events.map(|event| self.events.publish(cluster, event));
        futures::future::join_all(published).await;
    }

    pub(super) async fn publish_transitions(
        &self,
        cluster: &GuestCluster,
        after: &GuestClusterStatus,
    ) {
        let before = cluster
            .status
            .as_ref()
            .map_or(&[][..], |status| &status.conditions);
        let events = after
            .conditions
            .iter()
            .filter_map(|condition| transition_event(before, condition));
        let published = events.map(|event| self.events.publish(cluster, event));
        futures::future::join_all(published).await;
    }
}

/// Returns an event only for errors that need manual intervention.
fn failure_event(error: &Error) -> Option<EventRecord> {
    let is_permanent = matches!(error.class(), Class::Denied | Class::Rejected | Class::Bug);
    is_permanent.then(|| EventRecord {
        severity: Severity::Warning,
        reason: "ActionFailed",
        action: "Reconcile",
        text: error.explain(),
        about: None,
    })
}

/// What an action is worth saying, if anything.
fn action_event(action: &Action, namespace: &str) -> Option<EventRecord> {
    let (severity, reason, about) = news(action)?;
    let text = match action {
        Action::Delete { object, why } => format!("deleted {}: {why}", object.name),
        Action::RecordDeparture { machine, why } => {
            format!("{machine} leaves, because {}", why.description())
        }
        other => format!("{}: {}", other.kind(), other.subject()),
    };
    let about = about.map(|(kind, name)| ObjectReference {
        api_version: Some(kind.api_version().to_owned()),
        kind: Some(kind.name().to_owned()),
        namespace: Some(namespace.to_owned()),
        name: Some(name),
        ..ObjectReference::default()
    });
    Some(EventRecord {
        severity,
        reason,
        action: action.kind(),
        text,
        about,
    })
}

/// How much something matters, in one word, and which object it is about.
type News = (Severity, &'static str, Option<(Kind, String)>);

/// What of an action is news, if anything.
fn news(action: &Action) -> Option<News> {
    let about = |kind: Kind, name: &String| Some((kind, name.clone()));
    Some(match action {
        Action::Create(object) => (
            Severity::Normal,
            created(object.kind)?,
            about(object.kind, &object.name),
        ),
        Action::Delete { object, .. } => (
            Severity::Normal,
            deleted(object.kind)?,
            about(object.kind, &object.name),
        ),
        Action::RemoveEtcdMember { machine, .. } => (
            Severity::Warning,
            "EtcdMemberRemoved",
            about(Kind::VirtualMachine, machine),
        ),
        Action::RecordDeparture { machine, .. } => (
            Severity::Normal,
            "MachineLeaves",
            about(Kind::VirtualMachine, machine),
        ),
        Action::RetainDisk { object, .. } => (
            Severity::Normal,
            "DiskRetained",
            about(Kind::Claim, &object.name),
        ),
        Action::MintKubeconfig { .. } => (Severity::Normal, "KubeconfigCreated", None),
        Action::ApplyCni { .. } => (Severity::Normal, "PodNetworkApplied", None),
        Action::MoveEndpoint { .. } => (Severity::Normal, "EndpointMoved", None),
        Action::UpgradeAddons { .. } => (Severity::Normal, "AddonsUpgraded", None),
        Action::AddFinalizer
        | Action::RemoveFinalizer
        | Action::RecordOrdinals(_)
        | Action::MintAuthority { .. }
        | Action::Apply(_)
        | Action::WriteUserData(_)
        | Action::ScrubUserData { .. }
        | Action::ExtendToken { .. }
        | Action::DeleteToken { .. }
        | Action::LabelNode { .. }
        | Action::WriteConfiguration { .. }
        | Action::SetServing { .. }
        | Action::RuleOutMigration { .. }
        | Action::MoveLeader { .. }
        | Action::SetDrain { .. }
        | Action::Evict { .. }
        | Action::DeleteNode { .. } => return None,
    })
}

/// What is told of an object that was made.
const fn created(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::VirtualMachine => Some("MachineCreated"),
        Kind::Migration => Some("MigrationBegun"),
        _ => None,
    }
}

/// What is told of one that was deleted.
const fn deleted(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::VirtualMachine => Some("MachineDeleted"),
        Kind::Instance => Some("MachineMoved"),
        Kind::Migration => Some("MigrationCalledOff"),
        _ => None,
    }
}

/// Returns the event for a condition change. A condition's first value is not a change.
fn transition_event(before: &[Condition], after: &Condition) -> Option<EventRecord> {
    let previous = before
        .iter()
        .find(|condition| condition.type_ == after.type_)?;
    let was = &*previous.status;
    let type_ = ConditionType::ALL
        .into_iter()
        .find(|type_| type_.as_str() == after.type_)?;
    let reason = Reason::ALL
        .iter()
        .find(|reason| reason.as_str() == after.reason)?;
    let is_new_warning = previous.reason != after.reason
        && matches!(
            reason,
            Reason::KubeVirtUntested | Reason::ImageVersionMismatch
        )
        && type_ == ConditionType::Accepted;
    let severity = match type_ {
        _ if is_new_warning => Severity::Warning,
        // These two only summarize the other conditions.
        ConditionType::Reconciling | ConditionType::Stalled => return None,
        ConditionType::Remediating if after.status == "True" => Severity::Warning,
        // Disks are placed at creation, so this can be False without ever having been True.
        ConditionType::StorageSpread => match (was, &*after.status) {
            (_, "False") => Severity::Warning,
            ("False", "True") => Severity::Normal,
            _ => return None,
        },
        ConditionType::Remediating
        | ConditionType::UpToDate
        | ConditionType::LiveMigratable
        | ConditionType::Paused
        | ConditionType::Deleting => Severity::Normal,
        ConditionType::Ready
        | ConditionType::Accepted
        | ConditionType::CapacityAvailable
        | ConditionType::PlacementHealthy
        | ConditionType::CertificatesReady
        | ConditionType::EndpointReady
        | ConditionType::ControlPlaneAvailable
        | ConditionType::EtcdHealthy
        | ConditionType::WorkersAvailable => match (was, &*after.status) {
            ("True", "False") => Severity::Warning,
            (_, "True") => Severity::Normal,
            // The spec was never accepted.
            ("Unknown", "False") if type_ == ConditionType::Accepted => Severity::Warning,
            _ => return None,
        },
    };
    let text = format!("{} is {}: {}", after.type_, after.status, after.message);
    let event = EventRecord {
        severity,
        reason: reason.as_str(),
        action: type_.as_str(),
        text,
        about: None,
    };
    (was != after.status || is_new_warning).then_some(event)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;
    use rstest::rstest;

    use super::*;

    fn condition(type_: &str, status: &str) -> Condition {
        Condition {
            type_: type_.to_owned(),
            status: status.to_owned(),
            reason: "Degraded".to_owned(),
            message: "words".to_owned(),
            last_transition_time: Time(Timestamp::UNIX_EPOCH),
            observed_generation: None,
        }
    }

    #[rstest]
    #[case::worse("Ready", "True", "False", Some(Severity::Warning))]
    #[case::better("Ready", "False", "True", Some(Severity::Normal))]
    #[case::no_change("Ready", "False", "False", None)]
    #[case::not_known_any_more("Ready", "True", "Unknown", None)]
    #[case::paused("Paused", "False", "True", Some(Severity::Normal))]
    #[case::work("Reconciling", "False", "True", None)]
    #[case::disks_on_one_host("StorageSpread", "Unknown", "False", Some(Severity::Warning))]
    #[case::disks_told_apart("StorageSpread", "Unknown", "True", None)]
    #[case::disks_moved_apart("StorageSpread", "False", "True", Some(Severity::Normal))]
    #[case::disks_still_on_one_host("StorageSpread", "False", "False", None)]
    fn reports_condition_transitions(
        #[case] type_: &str,
        #[case] before: &str,
        #[case] after: &str,
        #[case] severity: Option<Severity>,
    ) {
        let event = transition_event(&[condition(type_, before)], &condition(type_, after));
        assert_eq!(event.map(|event| event.severity), severity);
    }

    #[test]
    fn ignores_initial_condition() {
        assert!(transition_event(&[], &condition("Ready", "False")).is_none());
    }

    #[test]
    fn reports_only_permanent_failures() {
        assert!(failure_event(&Error::NotLeading).is_none());
        assert!(failure_event(&Error::Gone("the Node".to_owned())).is_none());
        let event = failure_event(&Error::Malformed("a name is missing".to_owned()));
        assert!(event.is_some_and(|event| event.text.contains("a name is missing")));
    }
}
