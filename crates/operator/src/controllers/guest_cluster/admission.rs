//! Admits a spec against its class and records the result in `status.class`.

use std::time::Duration;

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::reject;
use guestcluster_planner::fleet::class::sequence::{DryRun, Outcome, Step, outcome};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::report::class::guest_status;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::queue::Requeue;
use guestcluster_runtime::store::NamespacedName;
use kube::Api;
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
        cluster: &ResolvedGuest,
    ) -> Result<Option<Requeue>, Error> {
        let mut state = self.states.take(key);
        let outcome = self.run(key, cluster, &mut state).await;
        // A request that failed is repeated.
        state
            .dry_run
            .take_if(|(_, result)| matches!(result, DryRun::Failed(_)));
        self.states.put(key, state);
        outcome
    }

    async fn run(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
        state: &mut ClusterState,
    ) -> Result<Option<Requeue>, Error> {
        let mut guard = None;
        loop {
            let Some(step) = self
                .stores
                .admission_step(key, cluster, state.dry_run.as_ref())
            else {
                return Ok(Some(Requeue::After(STALE_CACHE_RETRY)));
            };
            match step {
                Step::DryRun(spec) => {
                    let result = self.validate(key, &spec).await;
                    state.dry_run = Some((spec, result));
                }
                // Decide again under the lock, and hold it until the cache has the result. Otherwise
                // two guests could both take the rest of a quota.
                Step::Record(_) if guard.is_none() => {
                    guard = Some(self.states.admission.lock().await);
                }
                Step::Record(class) => {
                    if !self.record(key, cluster, class.map(|class| *class)).await? {
                        // The API server stores no other class, so the guest keeps the one that it has.
                        let outcome = outcome(cluster, &|| self.stores.listed_backups(key));
                        return self.conclude(key, cluster, outcome).await;
                    }
                    state.forget_spec();
                    while is_behind(self.reporter.status.expectations, key) {
                        tokio::time::sleep(CACHE_POLL).await;
                    }
                    return Ok(Some(Requeue::After(Duration::ZERO)));
                }
                Step::Conclude(outcome) => return self.conclude(key, cluster, outcome).await,
            }
        }
    }

    async fn conclude(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
        outcome: Outcome,
    ) -> Result<Option<Requeue>, Error> {
        Ok(match outcome {
            Outcome::Plan => None,
            Outcome::RefuseRestore(status) => {
                self.reporter.apply(key, cluster, &status).await?;
                Some(Requeue::After(Duration::ZERO))
            }
            Outcome::Wait => {
                self.states.health.forget(key);
                Some(Requeue::After(REJECTED_RETRY))
            }
        })
    }

    /// Returns whether the status has changed. An effective spec that cannot be stored is rejected, so
    /// that the guest is still reconciled with its last one.
    pub(super) async fn record(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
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

    async fn validate(&self, key: &NamespacedName, spec: &str) -> DryRun {
        let api = Api::namespaced(self.reporter.client.clone(), &key.namespace);
        let object = GuestCluster::new(&key.name, serde_json::from_str(spec).unwrap_or_default());
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let call = async {
            match api.create(&params, &object).await {
                Err(kube::Error::Api(status)) if follows_validation(&status) => Ok(DryRun::Valid),
                Err(kube::Error::Api(status)) if status.is_invalid() => {
                    Ok(DryRun::Invalid(status.message.clone()))
                }
                result => result.map(|_| DryRun::Valid),
            }
        };
        let result = self
            .writer
            .with_timeout(format!("dry run of GuestCluster {key}"), call);
        result
            .await
            .unwrap_or_else(|error| DryRun::Failed(error.to_string()))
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
