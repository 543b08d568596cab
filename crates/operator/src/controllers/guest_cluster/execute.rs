//! Executes the actions of a plan in order.

pub(super) mod credentials;
mod deputy;
mod disruption;
mod guest_writes;
mod machine_config;
mod metadata;
pub(super) mod objects;
mod old_probe;
mod slow_guest;
#[cfg(test)]
mod tests;
pub(super) mod user_data;

use std::time::Duration;

use guestcluster_api::{labels, names};
use guestcluster_pki::ClientProfile;
use guestcluster_pki::ServiceAccountKeys;
use guestcluster_planner::model::action::{Action, CaKind, CredentialsAction, Executor, Outcome};
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::error::{Classify, Error as CallError};
use guestcluster_runtime::metrics::ActionOutcome;
use tracing::warn;

use super::context::Controller;
use super::guest_clients::GuestWriter;
use super::restore::execute::Restore;
use super::scope::{Execution, Reconcile};
use super::state::ClusterState;
use super::targets::api_client_key;
use super::{etcd, load_balancers, volumes};
use crate::error::Error;
use credentials::Credentials;
use objects::Objects;

/// How long to wait for a service account key before yielding to other clusters.
const KEY_TIMEOUT: Duration = Duration::from_millis(250);
/// Timeout for all requests of one action.
const ACTION_TIMEOUT: Duration = Duration::from_secs(90);
/// After this long, the rest of a plan is left to the next reconcile, so that status is written and
/// no action rests on an old probe.
const PLAN_BUDGET: Duration = Duration::from_secs(20);
const PAUSE_RETRY: Duration = Duration::from_secs(1);

enum Step {
    Done,
    WaitsForKey,
}

/// Decides which actions of a plan must wait, and what their errors mean for the rest.
struct Attempts<'a, 'plan> {
    context: &'a Controller,
    run: &'a Reconcile<'plan>,
    state: &'a mut ClusterState,
    deadline: Instant,
    execution: Execution<'plan>,
}

impl Executor for Attempts<'_, '_> {
    fn is_late(&self) -> bool {
        monotonic() >= self.deadline
    }

    /// Once the plan is late, writes that keep timing out yield to the others. If the guest has used up
    /// the time, nothing runs on the old probe.
    fn postpones(&mut self, action: &Action) -> bool {
        let (writes, id) = (&self.state.failed_writes, action.id());
        let yields = writes.retry_after_outage(&id).filter(|_| self.is_late());
        let paused = &self.state.timed_out;
        let is_paused = paused.contains(action.kind()) || (self.is_late() && !paused.is_empty());
        let pause = is_paused.then_some(PAUSE_RETRY);
        self.retry_after(writes.backoff(&id, monotonic()).or(yields).or(pause))
    }

    async fn execute(&mut self, action: &Action) -> Outcome {
        let started = monotonic();
        let result = self
            .context
            .execute_with_timeout(self.run, action, self.state)
            .await;
        let (id, time) = (action.id(), monotonic());
        match result {
            Ok(Step::Done) => {
                self.state.failed_writes.record(&id, None, time);
                return Outcome::Done;
            }
            Ok(Step::WaitsForKey) => self.execution.waits_for_key = true,
            Err(Error::Infra(CallError::Taken { call, owner })) => {
                warn!(cluster = %self.run.scope.key, %call, %owner, "name is already in use");
                for name in conflict_names(action, &self.run.scope.desired.identity.name) {
                    self.state
                        .name_conflicts
                        .insert(name, (owner.clone(), time));
                }
                self.execution.name_conflict = true;
            }
            Err(error) => {
                // A write that the guest held for long has already failed for that long.
                if matches!(error, Error::Guest(_)) {
                    self.state.failed_writes.record(&id, Some(&error), started);
                }
                self.state.failed_writes.record(&id, Some(&error), time);
                // Otherwise the plan is stale, or the next write would fail the same way.
                let continues = self.retry_after(self.state.failed_writes.backoff(&id, time))
                    || !matches!(error, Error::Infra(_) | Error::NotLeading);
                self.execution.outcome = Err(error);
                if continues {
                    return Outcome::Failed;
                }
            }
        }
        Outcome::Stop
    }
}

impl Attempts<'_, '_> {
    /// Returns whether there is a delay.
    fn retry_after(&mut self, delay: Option<Duration>) -> bool {
        self.execution.retry = self.execution.retry.into_iter().chain(delay).min();
        delay.is_some()
    }
}

impl Controller {
    pub(super) async fn execute<'a>(
        &self,
        run: &Reconcile<'a>,
        state: &mut ClusterState,
    ) -> Execution<'a> {
        let target = api_client_key(run.scope, run.observed);
        self.states
            .addons
            .request(run.scope.key, run.plan.addons.clone().zip(target));
        if state
            .timed_out_until
            .take_if(|at| *at <= monotonic())
            .is_some()
        {
            state.timed_out.clear();
        }
        let mut executor = Attempts {
            context: self,
            run,
            state,
            deadline: monotonic() + PLAN_BUDGET,
            execution: Execution {
                actions: Vec::new(),
                name_conflict: false,
                waits_for_key: false,
                retry: None,
                outcome: Ok(()),
            },
        };
        executor.execution.actions = run.plan.execute(&mut executor).await;
        executor.execution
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
        let future = Box::pin(execute_action(self, run, action, key, state));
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
}

#[allow(clippy::too_many_lines, reason = "one arm for each action")]
async fn execute_action(
    context: &Controller,
    run: &Reconcile<'_>,
    action: &Action,
    key: Option<ServiceAccountKeys>,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let (guests, reporter) = (context.guests(), context.reporter());
    let objects = Objects {
        infra: context.infra(),
        expectations: &context.expectations,
        run,
    };
    let credentials = Credentials {
        objects,
        secrets: &context.secrets,
    };
    let guest = GuestWriter {
        guests,
        run,
        action,
    };
    if let Some(machine) = action.needs_same_vmi() {
        disruption::ensure_not_restarted(objects, machine).await?;
    }
    match action {
        Action::AddFinalizer => objects.add_finalizer().await,
        Action::RemoveFinalizer => objects.remove_finalizer().await,
        Action::RecordTakeBack(_)
        | Action::RecordOrdinals(_)
        | Action::RecordPoolSizes(_)
        | Action::RecordDeparture { .. } => {
            reporter.write_status(run.scope, run.status, state).await
        }
        Action::Create(object) => objects.create(object).await,
        Action::Apply(object) => objects.apply(object).await,
        Action::Delete { object, why: _ } => objects.delete(object).await,
        Action::RetainDisk { object, labels } => objects.retain(object, labels).await,
        Action::SetOwner(object) => metadata::set_owner(objects, object).await,
        Action::Annotate {
            object,
            annotations,
        } => metadata::annotate(objects, object, annotations).await,
        Action::MintAuthority { ca, metadata } => credentials.create_ca(*ca, key, metadata).await,
        Action::MintKubeconfig {
            endpoint,
            metadata,
            former,
        } => {
            credentials
                .issue_kubeconfig(endpoint, former.as_ref(), metadata)
                .await
        }
        Action::WriteUserData(request) => {
            Box::pin(user_data::write_user_data(
                credentials,
                guest,
                request,
                state,
            ))
            .await
        }
        Action::IssueToken { machine, role } => {
            Box::pin(user_data::issue_token(
                credentials,
                guest,
                machine,
                *role,
                state,
            ))
            .await
        }
        Action::ScrubUserData {
            machine,
            role,
            secret,
        } => user_data::write_restart_user_data(objects, machine, *role, secret, None).await,
        Action::SetServing { pod, out_since, .. } => {
            disruption::set_serving(objects, pod, *out_since).await
        }
        Action::RuleOutMigration { pod, .. } => disruption::rule_out_migration(objects, pod).await,
        Action::Evict { pods, .. } => disruption::evict(guest, pods, state).await,
        Action::RemoveEtcdMember { id, machine } => {
            etcd::execute::remove_member(guests, run, *id, machine).await
        }
        Action::MoveLeader { from, to } => etcd::execute::move_leader(guests, run, from, *to).await,
        Action::MaintainEtcd(operation) => {
            etcd::execute::maintain(guests, run, operation, &mut state.etcd_tasks).await
        }
        Action::Restore(action) => {
            let restore = Restore {
                credentials,
                guest,
                reporter,
                stores: &context.stores,
            };
            restore.execute(action, state).await
        }
        Action::Credentials(action) => {
            Box::pin(super::credentials::execute(
                credentials,
                guest,
                action,
                key,
                state,
            ))
            .await
        }
        Action::Security(action) => {
            super::security::execute::execute(objects, guest, action, state).await
        }
        Action::SetHibernated(vm, since) => disruption::set_hibernated(objects, vm, *since).await,
        Action::LoadBalancer(action) => {
            load_balancers::execute::execute(objects, guest, action, state).await
        }
        Action::IssueCsiKubeconfig(metadata, former) => {
            volumes::execute::issue_kubeconfig(
                credentials,
                ClientProfile::Csi,
                metadata,
                former.as_ref(),
            )
            .await
        }
        Action::IssueAutoscalerKubeconfig(metadata, former) => {
            volumes::execute::issue_kubeconfig(
                credentials,
                ClientProfile::Autoscaler,
                metadata,
                former.as_ref(),
            )
            .await
        }
        Action::RepairAttachment(mismatch) => {
            volumes::execute::repair_attachment(objects, guest, mismatch, state).await
        }
        Action::ExtendToken { .. }
        | Action::DeleteToken { .. }
        | Action::LabelNode { .. }
        | Action::UpdateNode(_)
        | Action::AnnotateNode(_)
        | Action::SetDrain { .. }
        | Action::KeepPods(_)
        | Action::DeleteNode { .. }
        | Action::WriteConfiguration { .. }
        | Action::MoveEndpoint { .. }
        | Action::UpgradeAddons { .. }
        | Action::StopKubeProxy(_)
        | Action::ApplyCni { .. } => {
            guest
                .write(state, async |api| {
                    guest_writes::execute(api, run, action).await
                })
                .await
        }
    }
}

/// Key generation is slow, so the key is fetched before the action's timeout starts.
fn needs_key(action: &Action) -> bool {
    matches!(
        action,
        Action::MintAuthority {
            ca: CaKind::ServiceAccount,
            ..
        } | Action::Credentials(CredentialsAction::RotateKeys(_))
    )
}

/// Returns the names under which the planner looks up a conflict: the object's and its machine's.
fn conflict_names(action: &Action, cluster: &str) -> Vec<String> {
    match action {
        Action::MintAuthority { ca, .. } => vec![ca.secret(cluster)],
        Action::IssueCsiKubeconfig(..) => vec![names::csi_controller(cluster)],
        Action::IssueAutoscalerKubeconfig(..) => vec![names::autoscaler(cluster)],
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
