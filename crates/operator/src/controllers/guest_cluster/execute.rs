//! Executes the actions of a plan in order.

mod attachments;
mod credentials;
mod disruption;
mod etcd;
mod load_balancers;
mod machine_config;
mod metadata;
mod objects;
mod restore;
mod slow_guest;
#[cfg(test)]
mod tests;
mod user_data;

use std::time::Duration;

use guestcluster_api::{GuestCluster, labels, names};
use guestcluster_pki::ServiceAccountKeys;
use guestcluster_planner::action::{Action, CaKind, LoadBalancerAction};
use guestcluster_planner::observed::GuestPod;
use guestcluster_planner::volumes::attachments::Mismatch;
use guestcluster_shell::clock::monotonic;
use guestcluster_shell::error::{Classify, Error as CallError};
use guestcluster_shell::metrics::ActionOutcome;
use kube::ResourceExt;
use tracing::warn;

use super::observe::api_client_key;
use super::{Context, Reconcile};
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;
use crate::guest::api::GuestApi;
use machine_config::configuration;

/// How long to wait for a service account key before yielding to other clusters.
const KEY_TIMEOUT: Duration = Duration::from_millis(250);
/// Timeout for all requests of one action.
const ACTION_TIMEOUT: Duration = Duration::from_secs(90);
/// After this long, the rest of a plan is left to the next reconcile, so that status is written and
/// no action rests on an old probe.
const PLAN_BUDGET: Duration = Duration::from_secs(20);

/// The result of executing a plan.
pub(super) struct Execution<'a> {
    /// The actions that succeeded.
    pub(super) actions: Vec<&'a Action>,
    /// An object's name is in use by another owner.
    pub(super) name_conflict: bool,
    /// A service account key is still being generated.
    pub(super) waits_for_key: bool,
    /// Time until a rejected write is retried.
    pub(super) retry: Option<Duration>,
    /// The last error.
    pub(super) outcome: Result<(), Error>,
}

enum Step {
    Done,
    WaitsForKey,
}

impl Context {
    /// Executes a plan, skipping the actions that depend on a failed one.
    pub(super) async fn execute<'a>(
        &self,
        run: &Reconcile<'a>,
        state: &mut ClusterState,
    ) -> Execution<'a> {
        let mut execution = Execution {
            actions: Vec::new(),
            name_conflict: false,
            waits_for_key: false,
            retry: None,
            outcome: Ok(()),
        };
        self.request_addons(run);
        let mut failed: Vec<&Action> = Vec::new();
        let deadline = monotonic() + PLAN_BUDGET;
        for action in &run.plan.actions {
            let is_late = monotonic() >= deadline;
            if is_late && !execution.actions.is_empty() {
                break;
            }
            let id = action.id();
            let backoff = delay(state, &id, is_late);
            if backoff.is_some() || failed.iter().any(|earlier| action.depends_on(earlier)) {
                execution.retry = execution.retry.into_iter().chain(backoff).min();
                failed.push(action);
                continue;
            }
            let result = self.execute_with_timeout(run, action, state).await;
            match result {
                Ok(Step::Done) => {
                    state.failed_writes.record(&id, None, monotonic());
                    execution.actions.push(action);
                }
                Ok(Step::WaitsForKey) => {
                    execution.waits_for_key = true;
                    break;
                }
                Err(Error::Infra(CallError::Taken { call, owner })) => {
                    warn!(cluster = %run.scope.key, %call, %owner, "name is already in use");
                    let time = monotonic();
                    for name in conflict_names(action, &run.scope.desired.identity.name) {
                        state.taken.insert(name, (owner.clone(), time));
                    }
                    execution.name_conflict = true;
                    break;
                }
                Err(error) => {
                    let time = monotonic();
                    state.failed_writes.record(&id, Some(&error), time);
                    let backoff = state.failed_writes.backoff(&id, time);
                    // Otherwise the plan is stale, or the next write would fail the same way.
                    let continues =
                        backoff.is_some() || !matches!(error, Error::Infra(_) | Error::NotLeading);
                    execution.retry = execution.retry.into_iter().chain(backoff).min();
                    execution.outcome = Err(error);
                    failed.push(action);
                    if !continues {
                        break;
                    }
                }
            }
        }
        execution
    }

    fn request_addons(&self, run: &Reconcile<'_>) {
        let work = run
            .plan
            .addons
            .clone()
            .zip(api_client_key(run.scope, run.observed));
        self.memories.addons.request(run.scope.key, work);
    }

    async fn execute_with_timeout(
        &self,
        run: &Reconcile<'_>,
        action: &Action,
        state: &mut ClusterState,
    ) -> Result<Step, Error> {
        let key = if needs_key(action) {
            match tokio::time::timeout(KEY_TIMEOUT, self.keys.take()).await {
                Ok(key) => Some(key.ok_or(Error::NotLeading)?.map_err(Error::Minting)?),
                Err(_elapsed) => return Ok(Step::WaitsForKey),
            }
        } else {
            None
        };
        let started = monotonic();
        let future = Box::pin(self.execute_action(run, action, key, state));
        let result = tokio::time::timeout(ACTION_TIMEOUT, self.leader.guard(future)).await;
        let result = result.unwrap_or_else(|_elapsed| {
            Err(Error::Infra(CallError::Timeout {
                call: format!("write {}", action.subject()),
                limit: ACTION_TIMEOUT,
            }))
        });
        let outcome = match &result {
            Ok(()) => ActionOutcome::Done,
            Err(Error::NotLeading) => ActionOutcome::NotLeading,
            Err(error) => ActionOutcome::Failed(error.class()),
        };
        let elapsed = monotonic().saturating_duration_since(started);
        self.metrics.acted(action.kind(), elapsed, outcome);
        result.map(|()| Step::Done)
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    async fn execute_action(
        &self,
        run: &Reconcile<'_>,
        action: &Action,
        key: Option<ServiceAccountKeys>,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        match action {
            Action::AddFinalizer => self.add_finalizer(run).await,
            Action::RemoveFinalizer => self.remove_finalizer(run).await,
            Action::RecordTakeBack(_)
            | Action::RecordOrdinals(_)
            | Action::RecordDeparture { .. } => {
                self.write_status(run.scope, run.status, state).await
            }
            Action::SetServing { pod, out_since, .. } => {
                self.set_serving(run, pod, *out_since).await
            }
            Action::RuleOutMigration { pod, .. } => self.rule_out_migration(run, pod).await,
            Action::Restore(action) => self.execute_restore(run, action, state).await,
            Action::LoadBalancer(write) => self.update_load_balancer(run, write, state).await,
            Action::MaintainEtcd(operation) => self.maintain_etcd(run, operation, state).await,
            Action::MoveLeader { from, to } => self.move_leader(run, from, *to).await,
            Action::MintAuthority {
                authority,
                metadata,
            } => self.create_ca(run, *authority, key, metadata).await,
            Action::MintKubeconfig {
                endpoint,
                metadata,
                former: previous,
            } => {
                self.issue_kubeconfig(run, endpoint, previous.as_ref(), metadata)
                    .await
            }
            Action::IssueCsiKubeconfig(meta, old) => {
                self.issue_csi_kubeconfig(run, meta, old.as_ref()).await
            }
            Action::RepairAttachment(mismatch) => {
                self.repair_attachment(run, action, mismatch, state).await
            }
            Action::SetOwner(object) => self.set_owner(run, object).await,
            Action::Annotate {
                object,
                annotations,
            } => self.annotate(run, object, annotations).await,
            Action::Create(object) => self.create(run, object).await,
            Action::Apply(object) => self.apply(run, object).await,
            Action::WriteUserData(request) => Box::pin(self.write_user_data(run, request)).await,
            Action::ScrubUserData {
                machine,
                role,
                secret,
            } => self.scrub_user_data(run, machine, *role, secret).await,
            Action::Delete { object, why: _ } => self.delete(run, object).await,
            Action::RetainDisk { object, labels } => self.retain(run, object, labels).await,
            Action::RemoveEtcdMember { id, machine } => {
                self.remove_etcd_member(run, *id, machine).await
            }
            Action::ExtendToken { .. }
            | Action::DeleteToken { .. }
            | Action::LabelNode { .. }
            | Action::UpdateNode(_)
            | Action::AnnotateNode(_)
            | Action::SetDrain { .. }
            | Action::Evict { .. }
            | Action::DeleteNode { .. }
            | Action::WriteConfiguration { .. }
            | Action::MoveEndpoint { .. }
            | Action::UpgradeAddons { .. }
            | Action::ApplyCni { .. } => self.try_in_guest(run, action, state).await,
        }
    }

    async fn execute_in_guest(
        &self,
        run: &Reconcile<'_>,
        action: &Action,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        // Even a failed write may have changed the guest.
        self.memories.invalidate(run.scope.key);
        let target = api_client_key(run.scope, run.observed)
            .ok_or_else(|| Error::Gone("the guest no longer has an endpoint".to_owned()))?;
        let guest = self.guest_api(&target);
        match action {
            Action::ExtendToken { token } => {
                let expires = run.now.as_second() + guestcluster_bootstrap::TOKEN_LIFETIME;
                guest.extend_token(token, expires).await
            }
            Action::DeleteToken { token } => guest.delete_token(token).await,
            Action::LabelNode {
                node,
                labels,
                taint_control_plane,
            } => guest.label_node(node, labels, *taint_control_plane).await,
            Action::LoadBalancer(LoadBalancerAction::SetStatus { service, status }) => {
                guest
                    .set_service_status(service, status.as_ref(), run.now)
                    .await
            }
            Action::AnnotateNode(change) => guest.annotate_node(change).await,
            Action::RepairAttachment(Mismatch::Stale(attachment)) => {
                guest.delete_attachment(attachment).await
            }
            Action::UpdateNode(update) => guest.update_node(update).await,
            Action::ApplyCni { digest: _, objects } => guest.apply(objects).await,
            Action::WriteConfiguration {
                digest,
                endpoint,
                names,
            } => {
                let text = configuration(run.scope.desired, endpoint, names)?;
                guest.write_configuration(digest, &text).await
            }
            Action::MoveEndpoint { server } => guest.move_endpoint(server).await,
            Action::UpgradeAddons { .. } => {
                // A restore can move to a newer patch version without any join.
                if run.status.restore.is_some() {
                    guest.ensure_kubelet_access().await?;
                }
                guest.sync_addons(run.scope.desired).await
            }
            Action::SetDrain { node, uid, since } => guest.set_drain(node, uid, *since).await,
            Action::DeleteNode { node, uid } => guest.delete_node(node, uid).await,
            Action::Evict { pods, .. } => evict(&guest, pods, state).await,
            _ => Err(Error::Malformed(format!(
                "{} is not a guest action",
                action.kind()
            ))),
        }
    }

    async fn add_finalizer(&self, run: &Reconcile<'_>) -> Result<(), Error> {
        let (api, cluster) = (self.api::<GuestCluster>(run), run.scope.cluster);
        if let Some(written) = self
            .writer
            .add_finalizer(&api, cluster, labels::FINALIZER)
            .await?
        {
            self.record_write(run, &written);
        }
        Ok(())
    }

    async fn remove_finalizer(&self, run: &Reconcile<'_>) -> Result<(), Error> {
        let (api, cluster) = (self.api::<GuestCluster>(run), run.scope.cluster);
        let removed = self
            .writer
            .remove_finalizer(&api, cluster, labels::FINALIZER)
            .await?;
        match removed {
            // Removing the last finalizer deletes the object.
            Some(written) if written.finalizers().is_empty() => {
                self.ledger.removed(run.scope.key, &written, monotonic());
            }
            Some(written) => self.record_write(run, &written),
            None => {}
        }
        Ok(())
    }
}

/// Returns how long a failed write must wait. Once the plan is late, writes that keep timing out yield
/// to the others.
fn delay(state: &ClusterState, id: &str, is_late: bool) -> Option<Duration> {
    let postponed = state
        .failed_writes
        .retry_after_outage(id)
        .filter(|_| is_late);
    state.failed_writes.backoff(id, monotonic()).or(postponed)
}

/// Evicts Pods and records denials.
async fn evict(
    guest: &GuestApi<'_>,
    pods: &[GuestPod],
    state: &mut ClusterState,
) -> Result<(), Error> {
    for pod in pods {
        let denial = guest.evict(pod).await?;
        state.record_eviction(pod, denial, monotonic());
    }
    Ok(())
}

/// Key generation is slow, so the key is fetched before the action's timeout starts.
fn needs_key(action: &Action) -> bool {
    matches!(
        action,
        Action::MintAuthority {
            authority: CaKind::ServiceAccount,
            ..
        }
    )
}

/// Returns the names under which the planner looks up a conflict: the object's and its machine's.
fn conflict_names(action: &Action, cluster: &str) -> Vec<String> {
    match action {
        Action::MintAuthority { authority: ca, .. } => vec![ca.secret(cluster)],
        Action::IssueCsiKubeconfig(..) => vec![names::csi_controller(cluster)],
        Action::MintKubeconfig { .. } => vec![names::secrets::kubeconfig(cluster)],
        Action::WriteUserData(request) => {
            vec![
                names::user_data_secret(&request.machine),
                request.machine.clone(),
            ]
        }
        Action::Create(object) | Action::Apply(object) => {
            let label = object.body.get("metadata").and_then(|m| m.get("labels"));
            let machine = label.and_then(|labels| labels.get(labels::MACHINE)?.as_str());
            [Some(object.name.clone()), machine.map(str::to_owned)]
                .into_iter()
                .flatten()
                .collect()
        }
        _ => Vec::new(),
    }
}
