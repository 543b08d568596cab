//! Admits a spec against its class and records the result in `status.class`.

use std::time::Duration;

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::rollout::releases;
use guestcluster_planner::fleet::class::rollout::withdrawal::with_rollouts;
use guestcluster_planner::fleet::class::{frozen, needs_admission, refuse_restore, reject};
use guestcluster_planner::model::access::only_revokes;
use guestcluster_planner::model::desired::InForce;
use guestcluster_planner::report::class::guest_status;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::error::Error as CallError;
use guestcluster_runtime::queue::Requeue;
use guestcluster_runtime::store::NamespacedName;
use kube::api::PostParams;

use super::events::publish_transitions;
use super::state::{ClusterState, ClusterStates};
use super::status::{Reporter, is_rejection};
use crate::cache::stores::{STALE_CACHE_RETRY, Stores, is_behind};
use crate::error::Error;

/// How often a guest that was never accepted checks for free quota.
const REJECTED_RETRY: Duration = Duration::from_secs(10);
const CACHE_POLL: Duration = Duration::from_millis(10);

/// Admits specs before the GuestCluster controller plans them.
pub(super) struct Admission<'a> {
    /// Makes dry runs.
    pub writer: &'a Writer,
    pub stores: &'a Stores,
    pub states: &'a ClusterStates,
    pub reporter: Reporter<'a>,
}

impl Admission<'_> {
    /// Returns `None` if the reconcile may go on with the cached spec.
    pub(super) async fn admit(
        &self,
        key: &NamespacedName,
        cluster: &InForce,
    ) -> Result<Option<Requeue>, Error> {
        if cluster.metadata.deletion_timestamp.is_some() && !cluster.is_protected() {
            return Ok(None);
        }
        let Some(namespace) = self.stores.namespace_of(cluster) else {
            return Ok(Some(Requeue::After(STALE_CACHE_RETRY)));
        };
        if !needs_admission(cluster, &namespace) {
            return Ok(None);
        }
        let mut state = self.states.take(key);
        let written = self.update_class(key, cluster, &mut state).await;
        self.states.put(key, state);
        if written? || self.check_restore(key, cluster).await? {
            return Ok(Some(Requeue::After(Duration::ZERO)));
        }
        let is_rejected = !only_revokes(cluster)
            && cluster
                .class()
                .is_some_and(|class| class.effective_spec.is_none());
        if is_rejected {
            self.states.health.forget(key);
        }
        Ok(is_rejected.then_some(Requeue::After(REJECTED_RETRY)))
    }

    /// Returns whether `status.class` has changed.
    async fn update_class(
        &self,
        key: &NamespacedName,
        cluster: &InForce,
        state: &mut ClusterState,
    ) -> Result<bool, Error> {
        if self.next_class(key, cluster, state).await.as_ref() == cluster.class() {
            return Ok(false);
        }
        // Decide again under the lock, and hold it until the cache has the result. Otherwise two
        // guests could both take the rest of a quota.
        let _guard = self.states.admission.lock().await;
        let class = self.next_class(key, cluster, state).await;
        if !self.record(key, cluster, class).await? {
            return Ok(false);
        }
        state.forget_spec();
        while is_behind(self.reporter.status.expectations, key) {
            tokio::time::sleep(CACHE_POLL).await;
        }
        Ok(true)
    }

    /// Returns whether the status has changed. An effective spec that cannot be stored is rejected, so
    /// that the guest is still reconciled with its last one.
    pub(super) async fn record(
        &self,
        key: &NamespacedName,
        cluster: &InForce,
        class: Option<AppliedClass>,
    ) -> Result<bool, Error> {
        let write = async |class| {
            let status = guest_status(cluster, class, now());
            let written = self.reporter.apply(key, cluster, &status).await?;
            if let Some(status) = &written {
                publish_transitions(self.reporter.events, cluster, status).await;
            }
            Ok(written.is_some())
        };
        match write(class).await {
            Err(error) if is_rejection(&error) => {
                let message = "The API server rejects the effective spec in status.class: see the \
                    StatusRejected event";
                write(Some(reject(cluster, Reason::Pending, message))).await
            }
            result => result,
        }
    }

    /// Returns whether a new restore was refused. It must not reach the planner in that case.
    async fn check_restore(&self, key: &NamespacedName, cluster: &InForce) -> Result<bool, Error> {
        let backups = || {
            let is_listed = self.stores.backups.is_ready();
            is_listed.then(|| self.stores.backups_of(key))
        };
        let Some(status) = refuse_restore(cluster, backups) else {
            return Ok(false);
        };
        self.reporter.apply(key, cluster, &status).await?;
        Ok(true)
    }

    async fn next_class(
        &self,
        key: &NamespacedName,
        cluster: &InForce,
        state: &mut ClusterState,
    ) -> Option<AppliedClass> {
        let previous = cluster.class();
        if !self.stores.classes.is_ready() && cluster.requested_spec().class_ref.is_some() {
            let current =
                previous.filter(|class| class.observed_generation == cluster.metadata.generation);
            let message = "Cannot list GuestClusterClasses yet: check that their CRD is installed";
            return frozen(cluster)
                .or_else(|| current.cloned())
                .or_else(|| Some(reject(cluster, Reason::Pending, message)));
        }
        let rollouts = self.stores.rollouts.all();
        let next = self.stores.admit(cluster, |class| {
            rollouts
                .iter()
                .any(|rollout| releases(rollout, class, cluster))
        })?;
        let class = self.stores.class_of(&next);
        let next = with_rollouts(
            next,
            cluster,
            class.as_deref(),
            rollouts.iter().map(AsRef::as_ref),
            now(),
        );
        if next.name.is_none()
            || previous.is_some_and(|class| class.effective_spec == next.effective_spec)
        {
            state.validated = None;
            return Some(next);
        }
        if state.validated.as_ref().map(|(spec, _)| spec) != next.effective_spec.as_ref() {
            match self.validate(key, &next).await {
                Ok(error) => {
                    state.validated = next.effective_spec.clone().map(|spec| (spec, error));
                }
                Err(error) => {
                    return Some(reject(
                        cluster,
                        Reason::Pending,
                        &format!("Cannot validate the spec: {error}"),
                    ));
                }
            }
        }
        match &state.validated {
            Some((_, Some(error))) => Some(reject(
                cluster,
                Reason::ClassViolation,
                &format!("Merged with its class, {error}"),
            )),
            _ => Some(next),
        }
    }

    /// Returns the CRD's objection to the effective spec, if it has one.
    async fn validate(
        &self,
        key: &NamespacedName,
        class: &AppliedClass,
    ) -> Result<Option<String>, CallError> {
        let api = self.reporter.clusters(key);
        let object = GuestCluster::new(&key.name, class.spec().unwrap_or_default());
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let call = async {
            match api.create(&params, &object).await {
                Err(kube::Error::Api(status)) if follows_validation(&status) => Ok(None),
                Err(kube::Error::Api(status)) if status.is_invalid() => {
                    Ok(Some(status.message.clone()))
                }
                result => result.map(|_| None),
            }
        };
        self.writer
            .with_timeout(format!("dry run of GuestCluster {key}"), call)
            .await
    }
}

/// Policies, quotas and the name are checked after the schema. They have already admitted the
/// tenant's spec, and do not bind the author of a class.
fn follows_validation(status: &kube::core::Status) -> bool {
    let message = &status.message;
    let is_denied = ["ValidatingAdmissionPolicy", "admission webhook", "quota"]
        .iter()
        .any(|by| message.contains(by));
    // A schema error can quote any of these words from the spec.
    status.is_already_exists() || (is_denied && !message.starts_with("GuestCluster."))
}
