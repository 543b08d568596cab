//! Writes GuestCluster status.
//!
//! # Guarantees
//! - An unchanged status is not written.
//! - Changes that clients wait for are written immediately. Counters and machine phases, which
//!   change often, are written at most once per [`MIN_WRITE_INTERVAL`].
//! - A Ready guest is reported as unreachable only after several failed probes, also after a restart.
//! - If the API server rejects a status, what repairs need of it is still written.

mod reduced;

use std::borrow::Cow;
use std::time::Duration;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::labels;
use guestcluster_api::operations::Power;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::mode::is_dormant;
use guestcluster_planner::model::action::{Action, RestoreAction};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::apply::{TIMESTAMP_FIELDS, equal_ignoring};
use guestcluster_runtime::clock::{monotonic, now};
use guestcluster_runtime::error::Classify;
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Api, Client, ResourceExt};

use super::events::{publish_actions, publish_promotion, publish_transitions};
use super::scope::{Execution, Reconcile, Scope};
use super::state::{ClusterState, Probes};
use crate::error::Error;
use crate::writes::status::StatusWriter;

pub(super) const PROBE_RETRY: Duration = Duration::from_secs(1);
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(10);
/// The same while a new guest's objects are being created. When many guests are, each step can take
/// longer than [`MIN_WRITE_INTERVAL`], and a status per step would add a quarter to the writes.
const CREATION_WRITE_INTERVAL: Duration = Duration::from_secs(60);

/// Conditions that clients may wait for.
const URGENT_CONDITIONS: [ConditionType; 11] = [
    ConditionType::Ready,
    ConditionType::UpToDate,
    ConditionType::AddonsReady,
    ConditionType::BackupHealthy,
    ConditionType::Accepted,
    ConditionType::CapacityAvailable,
    ConditionType::PlacementHealthy,
    ConditionType::Paused,
    ConditionType::Deleting,
    ConditionType::Hibernated,
    ConditionType::CredentialsUpToDate,
];

/// Conditions whose reasons name different faults, rather than the phases of one operation.
const FAULT_CONDITIONS: [ConditionType; 3] = [
    ConditionType::Accepted,
    ConditionType::PlacementHealthy,
    ConditionType::StorageSpread,
];

/// Whether to write a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Skip,
    Write,
    Postpone(Duration),
}

/// Writes status and publishes events.
#[derive(Clone, Copy)]
pub(super) struct Reporter<'a> {
    pub client: &'a Client,
    pub status: StatusWriter<'a>,
    pub events: &'a Events,
}

impl Reporter<'_> {
    /// Publishes events and status. Returns the time until a postponed write is due.
    pub(super) async fn report(
        self,
        run: &Reconcile<'_>,
        execution: &Execution<'_>,
        state: &mut ClusterState,
    ) -> Result<Option<Duration>, Error> {
        let executed =
            |kind: fn(&Action) -> bool| execution.actions.iter().any(|action| kind(action));
        // The object is gone, or about to be.
        if executed(|action| matches!(action, Action::RemoveFinalizer)) {
            return Ok(None);
        }
        publish_actions(self.events, run, execution).await;
        // These actions have already written this status.
        if executed(|action| {
            matches!(
                action,
                Action::Restore(RestoreAction::Record(_))
                    | Action::RecordTakeBack(_)
                    | Action::RecordOrdinals(_)
                    | Action::RecordPoolSizes(_)
                    | Action::RecordDeparture { .. }
            )
        }) {
            if !run
                .scope
                .cluster
                .status
                .iter()
                .any(reduced::hides_readiness)
            {
                publish_transitions(self.events, run.scope.cluster, run.status).await;
            }
            return Ok(None);
        }
        // Successful actions requeue immediately, and that reconcile has a newer status.
        let before = run.scope.cluster.status.as_ref();
        let must_persist = before.is_some_and(|before| counts_remediation(before, run.status));
        if !must_persist && awaits_probes(run.scope.cluster, &state.probes) {
            return Ok(Some(PROBE_RETRY));
        }
        let requeues_now =
            !execution.actions.is_empty() && execution.outcome.is_ok() && !must_persist;
        self.report_status(run.scope, run.status, state, requeues_now)
            .await
    }

    /// Writes the status of a cluster with an invalid spec.
    pub(super) async fn report_invalid(
        self,
        scope: &Scope<'_>,
        status: &GuestClusterStatus,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        if decide(scope.cluster, status, None)? != Decision::Skip {
            self.write_and_publish(scope, status, state).await?;
        }
        Ok(())
    }

    async fn report_status(
        self,
        scope: &Scope<'_>,
        status: &GuestClusterStatus,
        state: &mut ClusterState,
        requeues_now: bool,
    ) -> Result<Option<Duration>, Error> {
        let age = state
            .status_written
            .map(|at| monotonic().saturating_duration_since(at));
        match decide(scope.cluster, status, age)? {
            Decision::Skip => Ok(None),
            Decision::Write if requeues_now && is_recent(status, age) => Ok(None),
            Decision::Postpone(wait) => Ok(Some(wait)),
            Decision::Write => {
                self.write_and_publish(scope, status, state).await?;
                Ok(None)
            }
        }
    }

    /// Writes a status immediately.
    pub(super) async fn write_status(
        self,
        scope: &Scope<'_>,
        status: &GuestClusterStatus,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        self.store(scope, status, state).await.map(drop)
    }

    async fn write_and_publish(
        self,
        scope: &Scope<'_>,
        status: &GuestClusterStatus,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        if let Some(written) = self.store(scope, status, state).await? {
            publish_transitions(self.events, scope.cluster, &written).await;
        }
        Ok(())
    }

    /// Writes a status with another revision. Returns false if the stored revision stays in force.
    pub(super) async fn promote(
        self,
        scope: &Scope<'_>,
        status: &GuestClusterStatus,
        state: &mut ClusterState,
    ) -> Result<bool, Error> {
        let stored = scope.cluster.status.as_ref();
        let has_revision = stored.is_some_and(|status| status.revision.is_some());
        match self.store(scope, status, state).await {
            Ok(Some(_)) => {
                state.forget_spec();
                publish_promotion(self.events, scope.cluster).await;
                Ok(true)
            }
            Err(error) if !(has_revision && is_rejection(&error)) => Err(error),
            Ok(None) | Err(_) => Ok(false),
        }
    }

    async fn store<'s>(
        self,
        scope: &Scope<'_>,
        status: &'s GuestClusterStatus,
        state: &mut ClusterState,
    ) -> Result<Option<Cow<'s, GuestClusterStatus>>, Error> {
        let time = monotonic();
        let written = self.apply(scope.key, scope.cluster, status).await?;
        if written.is_some() {
            state.status_written = Some(time);
        }
        Ok(written)
    }

    /// Writes as much of a status as the API server accepts. Returns that, unless it was stored already.
    pub(super) async fn apply<'s>(
        self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
        status: &'s GuestClusterStatus,
    ) -> Result<Option<Cow<'s, GuestClusterStatus>>, Error> {
        let api = &self.clusters(key);
        let error = match self.status.apply(key, api, cluster, status).await {
            Err(error) if is_rejection(&error) => error,
            result => return Ok(result?.then_some(Cow::Borrowed(status))),
        };
        let text = error.explain();
        tracing::warn!(cluster = %key, error = text, "status was rejected");
        let event = EventRecord {
            severity: Severity::Warning,
            reason: reduced::EVENT,
            action: "Reconcile",
            text,
            about: None,
        };
        self.events.publish(cluster, event).await;
        for status in reduced::fallbacks(cluster.status.as_ref(), status, now()) {
            match self.status.apply(key, api, cluster, &status).await {
                Err(error) if is_rejection(&error) => {}
                result => return Ok(result?.then_some(Cow::Owned(status))),
            }
        }
        Err(error)
    }

    pub(super) fn clusters(self, key: &NamespacedName) -> Api<ResolvedGuest> {
        Api::namespaced(self.client.clone(), &key.namespace)
    }
}

/// Returns whether the write has certainly not taken effect, and would fail again.
pub(super) fn is_rejection(error: &Error) -> bool {
    use guestcluster_runtime::error::Class::{Denied, Rejected};
    matches!(error.class(), Denied | Rejected)
}

/// Returns whether the last write, `age` ago, is recent enough to skip an intermediate status.
fn is_recent(status: &GuestClusterStatus, age: Option<Duration>) -> bool {
    let interval = if status.initialised {
        MIN_WRITE_INTERVAL
    } else {
        CREATION_WRITE_INTERVAL
    };
    age.is_some_and(|age| age < interval)
}

/// After a restart, no earlier result masks a failed probe. The stored status is kept instead.
fn awaits_probes(cluster: &ResolvedGuest, probes: &Probes) -> bool {
    let is_ready = |c: &Condition| c.type_ == ConditionType::Ready.as_str() && c.status == "True";
    let status = cluster.status.as_ref();
    probes.has_unmasked_failure()
        && status.is_some_and(|status| status.conditions.iter().any(is_ready))
}

/// Once reported, a pause stops status writes too, unless a condition's status changes. Adoption
/// needs the whole status of a paused cluster.
fn stays_paused(cluster: &ResolvedGuest, after: &GuestClusterStatus) -> bool {
    let Some(before) = &cluster.status else {
        return false;
    };
    let paused = |status: &GuestClusterStatus| {
        let paused =
            |c: &Condition| c.type_ == ConditionType::Paused.as_str() && c.status == "True";
        // A forced host drain reports its progress.
        let evicting =
            |c: &Condition| c.type_ == ConditionType::Reconciling.as_str() && c.status == "True";
        status.conditions.iter().any(paused) && !status.conditions.iter().any(evicting)
    };
    let is_adopting = cluster.labels().contains_key(labels::ADOPTED);
    let same_generation = before.observed_generation == after.observed_generation;
    let is_unchanged = |new: &Condition| {
        let mut old = before
            .conditions
            .iter()
            .filter(|old| old.type_ == new.type_);
        old.all(|old| old.status == new.status)
    };
    let same_conditions = after.conditions.iter().all(is_unchanged);
    !is_adopting && same_generation && same_conditions && paused(before) && paused(after)
}

/// Decides whether to write `after`. `age` is the time since the last write.
fn decide(
    cluster: &ResolvedGuest,
    after: &GuestClusterStatus,
    age: Option<Duration>,
) -> Result<Decision, Error> {
    let Some(before) = &cluster.status else {
        return Ok(Decision::Write);
    };
    if before == after || stays_paused(cluster, after) {
        return Ok(Decision::Skip);
    }
    let value =
        |status| serde_json::to_value(status).map_err(|error| Error::Malformed(error.to_string()));
    if equal_ignoring(&value(before)?, &value(after)?, TIMESTAMP_FIELDS) {
        return Ok(Decision::Skip);
    }
    Ok(
        match age.and_then(|age| MIN_WRITE_INTERVAL.checked_sub(age)) {
            Some(wait) if !wait.is_zero() && !is_urgent(before, after) => Decision::Postpone(wait),
            _ => Decision::Write,
        },
    )
}

/// A remediation is counted only by the reconcile that starts it. If that status were dropped, failed
/// machines would be replaced without backoff.
fn counts_remediation(before: &GuestClusterStatus, after: &GuestClusterStatus) -> bool {
    let latest = |status: &GuestClusterStatus| {
        let workers = status.workers.iter().map(|pool| &pool.last_repair);
        workers
            .chain([&status.control_plane.last_repair])
            .flatten()
            .max()
            .cloned()
    };
    latest(before) != latest(after)
}

fn reports_new_fault(before: &GuestClusterStatus, after: &GuestClusterStatus) -> bool {
    FAULT_CONDITIONS.iter().any(|type_| {
        let [before, after] = [before, after].map(|status| {
            let is_fault = |c: &&Condition| c.type_ == type_.as_str() && c.status == "False";
            status.conditions.iter().find(is_fault).map(|c| &c.reason)
        });
        after.is_some() && before != after
    })
}

fn is_urgent(before: &GuestClusterStatus, after: &GuestClusterStatus) -> bool {
    // The restart of a machine that is cut off waits for this.
    if before.address_change != after.address_change {
        return true;
    }
    let condition_status = |status: &GuestClusterStatus, type_: ConditionType| {
        let condition = status.conditions.iter().find(|c| c.type_ == type_.as_str());
        condition.map(|condition| condition.status.clone())
    };
    let ordinals = |status: &GuestClusterStatus| {
        let pools = status
            .workers
            .iter()
            .map(|pool| (pool.name.clone(), pool.last_ordinal));
        (status.control_plane.last_ordinal, pools.collect::<Vec<_>>())
    };
    // Clients wait for `Reconciling` to end. Its start is batched, which hides brief changes.
    let is_reconciling =
        |status| condition_status(status, ConditionType::Reconciling).is_some_and(|s| s == "True");
    before.initialised != after.initialised
        || before.credentials != after.credentials
        || before.revision != after.revision
        || is_dormant(before) != is_dormant(after)
        || Power::of(before) != Power::of(after)
        || (is_reconciling(before) && !is_reconciling(after))
        || before.observed_generation != after.observed_generation
        || counts_remediation(before, after)
        || reports_new_fault(before, after)
        || ordinals(before) != ordinals(after)
        || URGENT_CONDITIONS
            .iter()
            .any(|type_| condition_status(before, *type_) != condition_status(after, *type_))
}

#[cfg(test)]
mod tests;
