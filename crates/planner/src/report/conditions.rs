//! Computes the conditions.

mod blocked;
mod capacity;
mod controllers;
mod devices;
mod guest;
mod infrastructure;
mod lifecycle;
mod nodes;
mod storage;
mod summary;

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

use crate::facts::mode;
use crate::facts::verdict::{Facts, Status, Verdict, blocked_by, no, unknown, yes};
use crate::features::{
    self, addons, backup, credentials, drift, etcd, hibernation, load_balancers, mtu,
};
use crate::fleet::class;
use crate::lifecycle::deletion;
use crate::model::condition::new_condition;
use crate::model::{autoscaling, volumes};
use summary::{ready, reconciling, stalled};

pub(crate) use blocked::rejected_writes;
pub(crate) use capacity::status as capacity;
pub(crate) use storage::sharing as disks_sharing_storage;

/// Conditions that appear once their feature is used, and then stay. `BackupHealthy` is not one:
/// a guest without backups is worth a line.
const OPTIONAL: [ConditionType; 12] = [
    ConditionType::MtuVerified,
    ConditionType::VolumesReady,
    ConditionType::LoadBalancersReady,
    ConditionType::Hibernated,
    ConditionType::CredentialsUpToDate,
    ConditionType::AutoscalerReady,
    ConditionType::NetworkPoliciesEnforced,
    ConditionType::NodeImageAvailable,
    ConditionType::NodesHealthy,
    ConditionType::ControllersAvailable,
    ConditionType::ComponentsHealthy,
    ConditionType::NetworkIsolated,
];

fn is_omitted(type_: ConditionType, previous: &[Condition]) -> bool {
    OPTIONAL.contains(&type_) && previous.iter().all(|c| c.type_ != type_.as_str())
}

pub(super) fn conditions(
    facts: &Facts<'_>,
    previous: &[Condition],
    now: Timestamp,
) -> Vec<Condition> {
    let generation = facts.desired.identity.generation;
    let mut verdicts: BTreeMap<ConditionType, Verdict> = ConditionType::ALL
        .iter()
        .copied()
        .filter_map(|type_| {
            let verdict = keep_during_startup(type_, facts, evaluate(type_, facts)?, previous);
            Some((type_, keep_outage_message(type_, verdict, previous)))
        })
        .collect();
    let mut ready = ready(facts, &verdicts);
    let stalled = stalled(facts, &ready);
    let mut reconciling = reconciling(facts, &ready, &stalled);
    blocked::add_warnings(facts, &mut ready);
    addons::condition::add_cni_hint(facts, &mut ready);
    blocked::add_rejections(facts, &mut ready, &mut reconciling);
    verdicts.insert(ConditionType::Ready, ready);
    verdicts.insert(ConditionType::Stalled, stalled);
    verdicts.insert(ConditionType::Reconciling, reconciling);
    hibernation::condition::add(facts, previous, &mut verdicts);
    class::condition::add_admission(facts, &mut verdicts);
    let has_image = verdicts[&ConditionType::NodeImageAvailable].0 != Status::False;
    let in_use = [
        facts.desired.network.mtu.verify,
        facts.desired.volumes.enabled || volumes::needs_driver(facts.desired, facts.observed),
        facts.desired.load_balancers.is_enabled(),
        facts.desired.hibernated || mode::has_stopped_vm(facts.observed),
        credentials::condition::is_in_use(facts),
        autoscaling::is_enabled(facts.desired),
        features::security::condition::is_in_use(facts),
        features::baking::condition::is_in_use(facts, has_image),
        verdicts[&ConditionType::NodesHealthy].0 == Status::False,
        verdicts[&ConditionType::ControllersAvailable].0 == Status::False,
        verdicts[&ConditionType::ComponentsHealthy].0 == Status::False,
        verdicts[&ConditionType::NetworkIsolated].1 != Reason::Pending,
    ];
    for (type_, in_use) in OPTIONAL.into_iter().zip(in_use) {
        if !in_use && is_omitted(type_, previous) {
            verdicts.remove(&type_);
        }
    }
    let built = ConditionType::ALL.iter().copied().filter_map(|type_| {
        let verdict = verdicts.remove(&type_)?;
        Some(condition(type_, verdict, generation, previous, now))
    });
    built.collect()
}

/// Returns the conditions of a cluster with an invalid spec.
pub(super) fn invalid(
    error: &str,
    generation: i64,
    previous: &[Condition],
    now: Timestamp,
) -> Vec<Condition> {
    let verdict = |type_: ConditionType| match type_ {
        ConditionType::Ready | ConditionType::Accepted => no(Reason::InvalidSpec, error),
        ConditionType::Stalled => yes(Reason::InvalidSpec, error),
        ConditionType::Reconciling => no(Reason::InvalidSpec, "Waiting for a valid spec"),
        _ => unknown(
            Reason::Pending,
            "The spec is invalid: see the Accepted condition",
        ),
    };
    ConditionType::ALL
        .iter()
        .copied()
        .filter(|type_| !is_omitted(*type_, previous))
        .map(|type_| condition(type_, verdict(type_), generation, previous, now))
        .collect()
}

pub(super) fn credentials_only(facts: &Facts<'_>, previous: &[Condition]) -> Option<Condition> {
    let (type_, generation) = (
        ConditionType::CredentialsUpToDate,
        facts.desired.identity.generation,
    );
    let is_shown = credentials::condition::is_in_use(facts) || !is_omitted(type_, previous);
    let verdict = evaluate(type_, facts).filter(|_| is_shown)?;
    Some(condition(type_, verdict, generation, previous, facts.now))
}

/// Keeps the first message of an outage. Probe errors vary, and each change would be a status
/// write.
fn keep_outage_message(type_: ConditionType, verdict: Verdict, previous: &[Condition]) -> Verdict {
    let (status, reason, message) = verdict;
    let is_outage = matches!(
        reason,
        Reason::GuestUnreachable | Reason::EndpointUnreachable | Reason::MtuCheckFailed
    );
    let before = previous.iter().find(|c| {
        let same = c.status == status.as_str() && c.reason == reason.as_str();
        c.type_ == type_.as_str() && same && is_outage
    });
    (
        status,
        reason,
        before.map_or(message, |c| c.message.clone()),
    )
}

/// Keeps the previous condition until its inputs are available. Otherwise each operator restart
/// would write every status twice.
fn keep_during_startup(
    type_: ConditionType,
    facts: &Facts<'_>,
    verdict: Verdict,
    previous: &[Condition],
) -> Verdict {
    let mut before = previous.iter().filter(|c| c.type_ == type_.as_str());
    let still_applies = |before: &Verdict| match type_ {
        ConditionType::CapacityAvailable => {
            let unknown = verdict.1 == Reason::CapacityUnknown;
            facts.observed.fleet.is_none() && unknown && before.1 != Reason::CapacityIgnored
        }
        ConditionType::PlacementHealthy => {
            let is_healthy = verdict.0 == Status::True;
            facts.observed.fleet.is_none() && is_healthy && before.1 == Reason::TenantCapExceeded
        }
        ConditionType::BackupHealthy => {
            let is_unlisted = facts.desired.backup.is_some() && facts.observed.backups.is_none();
            is_unlisted && before.0 != Status::Unknown
        }
        ConditionType::InSync => {
            let is_new_drift = verdict.0 == Status::False && before.0 != Status::False;
            drift::condition::is_incomplete(facts) && !is_new_drift
        }
        ConditionType::NetworkIsolated => {
            verdict.1 == Reason::Pending && before.1 != Reason::IsolationDisabled
        }
        ConditionType::StorageSpread => facts.observed.volumes.is_none(),
        ConditionType::ControllersAvailable | ConditionType::ComponentsHealthy => {
            verdict.0 == Status::Unknown && facts.observed.guest.known().is_some()
        }
        _ => false,
    };
    before
        .find_map(parse)
        .filter(still_applies)
        .unwrap_or(verdict)
}

fn missing(facts: &Facts<'_>, object: &str) -> String {
    if facts.desired.is_being_removed() {
        format!("{object} does not exist, because the cluster is being deleted")
    } else {
        format!("{object} has not been created yet")
    }
}

fn parse(condition: &Condition) -> Option<Verdict> {
    let statuses = [Status::True, Status::False, Status::Unknown];
    let status = statuses
        .into_iter()
        .find(|status| status.as_str() == condition.status)?;
    let mut reasons = Reason::ALL.iter();
    let reason = reasons.find(|reason| reason.as_str() == condition.reason)?;
    Some((status, *reason, condition.message.clone()))
}

fn condition(
    type_: ConditionType,
    verdict: Verdict,
    generation: i64,
    previous: &[Condition],
    now: Timestamp,
) -> Condition {
    let (status, reason, message) = verdict;
    let (type_, status, reason) = (type_.as_str(), status.as_str(), reason.as_str());
    new_condition(type_, status, reason, message, generation, previous, now)
}

/// Evaluates one condition. Returns `None` for those that summarise others.
fn evaluate(type_: ConditionType, facts: &Facts<'_>) -> Option<Verdict> {
    Some(match type_ {
        ConditionType::Ready
        | ConditionType::Reconciling
        | ConditionType::Stalled
        | ConditionType::Hibernated => return None,
        ConditionType::CredentialsUpToDate => credentials::condition::up_to_date(facts),
        ConditionType::AutoscalerReady => features::autoscaling::condition::ready(facts),
        ConditionType::Accepted => infrastructure::accepted(facts),
        ConditionType::CapacityAvailable => capacity::available(facts),
        ConditionType::PlacementHealthy => infrastructure::placement(facts),
        ConditionType::LiveMigratable => {
            devices::with_device_pools(facts, infrastructure::live_migratable(facts))
        }
        ConditionType::StorageSpread => storage::spread(facts),
        ConditionType::CertificatesReady => features::security::condition::with_unread_requests(
            facts,
            infrastructure::certificates(facts),
        ),
        ConditionType::NetworkPoliciesEnforced => features::security::condition::enforced(facts),
        ConditionType::NetworkIsolated => features::isolation::condition::isolated(facts),
        ConditionType::NodeImageAvailable => features::baking::condition::available(facts),
        ConditionType::EndpointReady => credentials::condition::closed_endpoint(facts)
            .unwrap_or_else(|| infrastructure::endpoint_ready(facts)),
        ConditionType::ControlPlaneAvailable => guest::control_plane(facts),
        ConditionType::EtcdHealthy => etcd::condition::healthy(facts),
        ConditionType::WorkersAvailable => guest::workers(facts),
        ConditionType::NodesHealthy => nodes::healthy(facts),
        ConditionType::ControllersAvailable => controllers::available(facts),
        ConditionType::ComponentsHealthy => controllers::healthy(facts),
        ConditionType::MtuVerified => mtu::condition::verified(facts),
        ConditionType::InSync => drift::condition::in_sync(facts),
        ConditionType::UpToDate => lifecycle::up_to_date(facts),
        ConditionType::Remediating => lifecycle::remediating(facts),
        ConditionType::BackupHealthy => backup::condition::healthy(facts),
        ConditionType::LoadBalancersReady => load_balancers::condition::ready(facts),
        ConditionType::AddonsReady => addons::condition::ready(facts),
        ConditionType::VolumesReady => features::volumes::condition::ready(facts),
        ConditionType::Paused => paused(facts),
        ConditionType::Deleting => deleting(facts),
    })
}

/// Returns what blocks machine creation, permanent causes first.
fn creation_blocker(facts: &Facts<'_>) -> Option<Verdict> {
    let permanent = [
        Reason::ImageVersionMismatch,
        Reason::UserDataInvalid,
        Reason::NetworkUnavailable,
        Reason::AddressesExhausted,
        Reason::CdiUnsupported,
    ];
    blocked_by(facts, &permanent).or_else(|| blocked_by(facts, &[Reason::ImagePending]))
}

fn paused(facts: &Facts<'_>) -> Verdict {
    if facts.desired.paused {
        return yes(
            Reason::PausedByUser,
            "Reconciliation is paused: set spec.paused to false to resume",
        );
    }
    no(Reason::NotPaused, "Reconciliation is active")
}

fn deleting(facts: &Facts<'_>) -> Verdict {
    if !facts.desired.identity.deleting {
        return no(Reason::NotDeleting, "The cluster is not being deleted");
    }
    if let Some(verdict) = blocked_by(
        facts,
        &[Reason::Protected, Reason::PausedByUser, Reason::Pending],
    ) {
        return verdict;
    }
    let remaining = deletion::remaining_objects(facts.desired, facts.observed);
    let message = match remaining.as_slice() {
        [] => "Deleting the remaining objects".to_owned(),
        remaining => format!(
            "Waiting for objects to be deleted ({} left): {}",
            remaining.len(),
            remaining.join(", ")
        ),
    };
    yes(Reason::DeletingObjects, message)
}
