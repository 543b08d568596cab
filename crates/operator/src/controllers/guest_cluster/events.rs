//! Publishes events for actions, failures and condition transitions.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::machines::{Phase, recorded};
use guestcluster_planner::model::action::{Action, CredentialsAction, Kind, RestoreAction};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::revision::steps::describe;
use guestcluster_planner::model::security::SecurityAction;
use guestcluster_runtime::error::{Class, Classify};
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::scope::{Execution, Reconcile};
use crate::error::Error;

pub(super) async fn publish_actions(
    recorder: &Events,
    run: &Reconcile<'_>,
    execution: &Execution<'_>,
) {
    let (cluster, namespace) = (run.scope.cluster, &run.scope.key.namespace);
    let events = execution
        .actions
        .iter()
        .filter_map(|action| action_event(action, namespace, run.observed, run.status))
        .chain(execution.outcome.as_ref().err().and_then(failure_event));
    let published = events.map(|event| recorder.publish(cluster, event));
    futures::future::join_all(published).await;
}

pub(crate) async fn publish_transitions(
    recorder: &Events,
    cluster: &ResolvedGuest,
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
    let published = events.map(|event| recorder.publish(cluster, event));
    futures::future::join_all(published).await;
}

/// `cluster` is from before the promotion.
pub(super) async fn publish_promotion(recorder: &Events, cluster: &ResolvedGuest) {
    if let Some(next) = cluster.candidate() {
        let step =
            (next != cluster.newest()).then(|| format!(", starting with {}", describe(next)));
        let event = EventRecord {
            severity: Severity::Normal,
            reason: "RolloutStarted",
            action: "Reconcile",
            text: format!(
                "Rolling out the edit of {}{}",
                cluster.waiting().join(", "),
                step.unwrap_or_default()
            ),
            about: None,
        };
        recorder.publish(cluster, event).await;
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

fn action_event(
    action: &Action,
    namespace: &str,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<EventRecord> {
    let related = |kind: Kind, name: &str| {
        Some(ObjectReference {
            api_version: Some(kind.api_version().to_owned()),
            kind: Some(kind.name().to_owned()),
            namespace: Some(namespace.to_owned()),
            name: Some(name.to_owned()),
            ..ObjectReference::default()
        })
    };
    let vm = |name: &str| related(Kind::VirtualMachine, name);
    let (reason, about) = match action {
        Action::Create(object) => match object.kind {
            Kind::VirtualMachine => ("MachineCreated", vm(&object.name)),
            Kind::Migration => ("MigrationBegun", related(object.kind, &object.name)),
            _ => return None,
        },
        Action::Delete { object, .. } => match object.kind {
            Kind::VirtualMachine => ("MachineDeleted", vm(&object.name)),
            Kind::Vmi => ("MachineMoved", related(object.kind, &object.name)),
            Kind::Migration => ("MigrationCalledOff", related(object.kind, &object.name)),
            _ => return None,
        },
        Action::RemoveEtcdMember { machine, .. } => ("EtcdMemberRemoved", vm(machine)),
        Action::RecordDeparture { machine, .. } => ("MachineLeaves", vm(machine)),
        Action::RetainDisk { object, .. } => ("DiskRetained", related(Kind::Claim, &object.name)),
        Action::Annotate {
            object,
            annotations,
        } if annotations.contains_key(guestcluster_api::labels::RETAINED) => {
            ("DiskRetained", related(object.kind, &object.name))
        }
        Action::RecordPoolSizes(_) => ("PoolScaled", None),
        Action::RecordTakeBack(_) => ("TakenBack", None),
        Action::Restore(RestoreAction::Record(restore)) if restore.message.is_some() => {
            ("RestoreFailed", None)
        }
        Action::Restore(RestoreAction::Record(_)) => ("Restore", None),
        Action::RepairAttachment(_) => ("AttachmentRepaired", None),
        Action::Security(SecurityAction::Deny(..)) => ("CertificateDenied", None),
        Action::MaintainEtcd(_) => ("EtcdMaintenance", None),
        Action::Credentials(CredentialsAction::RotateKeys(_)) => ("KeysRotated", None),
        Action::MintKubeconfig { .. } => ("KubeconfigCreated", None),
        Action::ApplyCni { .. } => ("PodNetworkApplied", None),
        Action::MoveEndpoint { .. } => ("EndpointMoved", None),
        // The first sync only records the version that kubeadm installed.
        Action::UpgradeAddons { .. } if observed.guest.known()?.addons.is_some() => {
            ("AddonsUpgraded", None)
        }
        _ => return None,
    };
    Some(EventRecord {
        severity: action_severity(action, status),
        reason,
        action: action.kind(),
        text: action.describe(),
        about,
    })
}

fn action_severity(action: &Action, status: &GuestClusterStatus) -> Severity {
    let has_failed =
        |name: &str| recorded(status).any(|m| m.name == name && m.phase == Phase::Failed.as_str());
    match action {
        Action::Restore(RestoreAction::Record(restore)) if restore.message.is_some() => {
            Severity::Warning
        }
        Action::Delete { object, .. } if has_failed(&object.name) => Severity::Warning,
        Action::RemoveEtcdMember { .. } | Action::Security(SecurityAction::Deny(..)) => {
            Severity::Warning
        }
        _ => Severity::Normal,
    }
}

/// Returns whether a reason deserves a warning even if the condition's status stays the same.
const fn is_warning(type_: ConditionType, reason: Reason) -> bool {
    matches!(
        (type_, reason),
        (
            ConditionType::Accepted,
            Reason::KubeVirtUntested
                | Reason::VersionUntested
                | Reason::InvalidWindow
                | Reason::PathReserved
                | Reason::ImageVersionMismatch
        ) | (ConditionType::AddonsReady, Reason::AddonFailed)
            | (
                ConditionType::NetworkPoliciesEnforced,
                Reason::PoliciesNotEnforced
            )
            | (ConditionType::Hibernated, Reason::ResumeBlocked)
            | (ConditionType::CertificatesReady, Reason::CaExpiring)
    )
}

/// Returns the event for a condition change. A condition's first value is not a change.
fn transition_event(before: &[Condition], after: &Condition) -> Option<EventRecord> {
    let previous = before
        .iter()
        .find(|condition| condition.type_ == after.type_)?;
    let was = &*previous.status;
    let type_ = ConditionType::ALL
        .iter()
        .copied()
        .find(|type_| type_.as_str() == after.type_)?;
    let reason = Reason::ALL
        .iter()
        .find(|reason| reason.as_str() == after.reason)?;
    let is_new_warning = previous.reason != after.reason && is_warning(type_, *reason);
    let severity = if is_new_warning {
        Severity::Warning
    } else {
        severity(type_, *reason, was, after)?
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

fn severity(
    type_: ConditionType,
    reason: Reason,
    was: &str,
    after: &Condition,
) -> Option<Severity> {
    Some(match type_ {
        _ if matches!(reason, Reason::Hibernating | Reason::Hibernated) => {
            (type_ == ConditionType::Hibernated).then_some(Severity::Normal)?
        }
        ConditionType::AddonsReady if reason == Reason::Available => Severity::Normal,
        // The first two only summarize the other conditions.
        ConditionType::Reconciling | ConditionType::Stalled | ConditionType::AddonsReady => {
            return None;
        }
        ConditionType::LiveMigratable if reason == Reason::AddressNotKept => Severity::Warning,
        ConditionType::Remediating if after.status == "True" => Severity::Warning,
        // These conditions can be False without ever having been True.
        ConditionType::BackupHealthy
        | ConditionType::StorageSpread
        | ConditionType::MtuVerified
        | ConditionType::NodesHealthy
        | ConditionType::ControllersAvailable
        | ConditionType::ComponentsHealthy
        | ConditionType::NetworkIsolated
        | ConditionType::InSync => match (was, &*after.status) {
            (_, "False") => Severity::Warning,
            ("False", "True") => Severity::Normal,
            _ => return None,
        },
        ConditionType::Remediating
        | ConditionType::UpToDate
        | ConditionType::LiveMigratable
        | ConditionType::LoadBalancersReady
        | ConditionType::Hibernated
        | ConditionType::CredentialsUpToDate
        | ConditionType::AutoscalerReady
        | ConditionType::NetworkPoliciesEnforced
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
        | ConditionType::VolumesReady
        | ConditionType::NodeImageAvailable
        | ConditionType::WorkersAvailable => match (was, &*after.status) {
            ("True", "False") => Severity::Warning,
            (_, "True") => Severity::Normal,
            // The spec was never accepted.
            ("Unknown", "False") if type_ == ConditionType::Accepted => Severity::Warning,
            _ => return None,
        },
    })
}

#[cfg(test)]
mod tests {
    use guestcluster_api::status::MachineStatus;
    use guestcluster_planner::model::action::VersionedRef;
    use guestcluster_planner::model::observed::{Guest, Probe};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;
    use rstest::rstest;
    use serde_json::json;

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
    #[case::became_unknown("Ready", "True", "Unknown", None)]
    #[case::paused("Paused", "False", "True", Some(Severity::Normal))]
    #[case::work("Reconciling", "False", "True", None)]
    #[case::disks_on_one_host("StorageSpread", "Unknown", "False", Some(Severity::Warning))]
    #[case::disks_initially_spread("StorageSpread", "Unknown", "True", None)]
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
    fn kubeconfig_event_names_the_secret() {
        let action = Action::MintKubeconfig {
            endpoint: ("10.79.0.1".to_owned(), 6443),
            metadata: json!({ "name": "g-kubeconfig" }),
            former: None,
        };
        let status = GuestClusterStatus::default();
        let event = action_event(&action, "n", &Observed::default(), &status).unwrap();
        assert_eq!(event.reason, "KubeconfigCreated");
        assert_eq!(event.text, "Created Secret g-kubeconfig");
    }

    #[rstest]
    #[case::new_cluster(None, None)]
    #[case::upgrade(Some("v1.36.3"), Some("AddonsUpgraded"))]
    fn reports_addons_only_on_upgrade(#[case] applied: Option<&str>, #[case] reason: Option<&str>) {
        let observed = Observed {
            guest: Probe::Known(Guest {
                addons: applied.map(str::to_owned),
                ..Guest::default()
            }),
            ..Observed::default()
        };
        let version = "v1.37.2".to_owned();
        let status = GuestClusterStatus::default();
        let event = action_event(&Action::UpgradeAddons { version }, "n", &observed, &status);
        assert_eq!(event.map(|event| event.reason), reason);
    }

    #[rstest]
    #[case::failed("g-cp-1", Phase::Failed, Severity::Warning)]
    #[case::rolled_out("g-cp-1", Phase::Ready, Severity::Normal)]
    #[case::another_failed("g-cp-2", Phase::Failed, Severity::Normal)]
    fn warns_when_deleting_a_failed_machine(
        #[case] name: &str,
        #[case] phase: Phase,
        #[case] severity: Severity,
    ) {
        let mut status = GuestClusterStatus::default();
        status.control_plane.machines.push(MachineStatus {
            name: name.to_owned(),
            phase: phase.as_str().to_owned(),
            ..MachineStatus::default()
        });
        let action = Action::Delete {
            object: VersionedRef {
                kind: Kind::VirtualMachine,
                name: "g-cp-1".to_owned(),
                uid: String::new(),
                resource_version: String::new(),
            },
            why: String::new(),
        };
        assert_eq!(action_severity(&action, &status), severity);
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
