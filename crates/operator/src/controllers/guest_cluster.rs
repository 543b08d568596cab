//! The GuestCluster controller: observe, plan, execute, report.
//!
//! # Guarantees
//! - Planning waits until the stores reflect our own writes.
//! - An action is cancelled before the leader Lease expires.
//! - A rejected action holds up only the actions that depend on it. Nothing is rolled back.
//! - An unchanged cluster causes no writes.
//! - Cluster-scoped objects orphaned by a deleted cluster are removed.

mod admission;
mod autoscaler;
mod components;
mod context;
mod credentials;
mod drift;
mod essentials;
pub(crate) mod etcd;
mod events;
mod execute;
mod gateway;
mod guest_clients;
pub(crate) mod health;
mod history;
mod isolation;
mod kubelets;
mod load_balancers;
mod networks;
mod node_files;
pub(crate) mod observe;
mod orphans;
mod restore;
mod scope;
mod security;
pub mod state;
mod status;
mod targets;
mod volumes;

use std::time::Duration;

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::lifecycle::promotion::promote;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::action::Plan;
use guestcluster_planner::model::desired::{Desired, Identity, SpecErrors};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::plan::{plan, plan_for_invalid_spec};
use guestcluster_planner::report;
use guestcluster_runtime::clock::{Instant, monotonic, now};
use guestcluster_runtime::queue::Requeue;
use guestcluster_runtime::store::NamespacedName;
use tracing::{debug, info};

use crate::cache::architecture;
use crate::cache::stores::{STALE_CACHE_RETRY, is_behind};
use crate::error::Error;
use admission::Admission;
pub(crate) use context::Controller;
use guestcluster_planner::model::resolved::ResolvedGuest;
use scope::{Execution, Reconcile, Scope};
use state::ClusterState;
use status::PROBE_RETRY;

const NAME_CONFLICT_RETRY: Duration = Duration::from_secs(10);
/// Requeue delay while a service account key is being generated.
const KEY_RETRY: Duration = Duration::from_millis(300);
/// A requeue delay this long means that no work is in progress.
const SETTLED_REQUEUE: Duration = Duration::from_secs(30);

impl Controller {
    /// Reconciles a GuestCluster.
    pub async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        let (infra, leader) = (self.infra(), &self.leader);
        let Some(cluster) = self.stores.guest(key) else {
            self.forget(key);
            orphans::delete(infra, leader, &self.stores, key, None).await?;
            return Ok(Requeue::Gone);
        };
        if is_behind(&self.expectations, key) {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let admission = Admission {
            writer: &self.writer,
            stores: &self.stores,
            states: &self.states,
            reporter: self.reporter(),
        };
        if let Some(requeue) = Box::pin(admission.admit(key, &cluster)).await? {
            return Ok(requeue);
        }
        let uid = Identity::of(&*cluster).uid;
        if let Some(reason) = self.stores.unreadable(&uid) {
            return Err(Error::Unreadable(reason));
        }
        if orphans::delete(infra, leader, &self.stores, key, Some(&uid)).await? {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let mut state = self.states.take(key);
        if Box::pin(self.update_addresses_early(key, &cluster, &state)).await {
            // The next reconcile probes, even if the slices keep changing.
            state.probes.duration = Duration::ZERO;
            self.states.put(key, state);
            return Ok(Requeue::After(Duration::ZERO));
        }
        // Boxed because the future is large and long-lived.
        let outcome = Box::pin(self.plan_and_execute(key, &cluster, &mut state)).await;
        self.states.put(key, state);
        outcome
    }

    fn desired(&self, cluster: &ResolvedGuest) -> (Desired, Option<SpecErrors>) {
        let (mut desired, errors) = Desired::parse_partial(cluster, &self.settings);
        architecture::select_for_guest(&self.stores, &mut desired);
        (desired, errors)
    }

    async fn plan_and_execute(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
        state: &mut ClusterState,
    ) -> Result<Requeue, Error> {
        let (desired, errors) = self.desired(cluster);
        let scope = Scope {
            key,
            cluster,
            desired: &desired,
        };
        let previous = cluster.status.clone().unwrap_or_default();
        let invalid = report::unusable(cluster, errors.as_ref(), now());
        let is_invalid = invalid.is_some();
        // A running guest is still maintained, using the valid parts of its spec.
        if let Some(status) = invalid.as_ref().filter(|status| !status.initialised) {
            self.reporter()
                .report_invalid(&scope, status, state)
                .await?;
            self.states.set_settled(key, true);
            self.states.health.forget(key);
            return Ok(Requeue::OnChange);
        }
        let began = monotonic();
        let mut observed = Box::pin(self.observe(&scope, state)).await;
        Box::pin(self.keep_history(&scope, &observed.revisions)).await;
        let snapshots = &self.states.snapshots;
        let loan = observe::infra::add_hosts(&mut observed.infra, &self.stores, snapshots, &scope);
        let (now, started) = (now(), monotonic());
        if let Some(status) = promote(&desired, &observed, &previous, now) {
            let promoted = self.reporter().promote(&scope, &status, state).await;
            if !matches!(promoted, Ok(false)) {
                snapshots.take_back(loan, &mut observed.infra);
                return promoted.map(|_| Requeue::After(Duration::ZERO));
            }
        }
        let (plan, status) = if let Some(mut status) = invalid {
            report::add_revocation(&mut status, &desired, &observed, &previous, now);
            (
                plan_for_invalid_spec(&desired, &observed, &previous, now),
                status,
            )
        } else {
            let plan = plan(&desired, &observed, &previous, now);
            self.record_metrics(&plan, monotonic().saturating_duration_since(started));
            let status = report::status(&desired, &observed, &plan, &previous, now);
            (plan, status)
        };
        drop(previous);
        // Only the actions of a restore read the hosts.
        let is_restore = |action| matches!(action, &Action::Restore(_));
        if !plan.actions.iter().any(is_restore) {
            snapshots.take_back(loan, &mut observed.infra);
        }
        let run = Reconcile {
            scope: &scope,
            observed: &observed,
            plan: &plan,
            status: &status,
            now,
        };
        self.execute_and_report(run, is_invalid, state, began).await
    }

    async fn execute_and_report(
        &self,
        run: Reconcile<'_>,
        is_invalid: bool,
        state: &mut ClusterState,
        began: Instant,
    ) -> Result<Requeue, Error> {
        if let Some(wait) = Box::pin(self.defer_to_new_probe(&run, state, began)).await {
            return Ok(Requeue::After(wait));
        }
        let execution = self.execute(&run, state).await;
        self.states.health.record(&self.stores, &run, state);
        let targets = targets::for_metrics(run.scope, run.observed);
        self.states.metric_targets.set(run.scope.key, targets);
        let requeue = requeue(&run, &execution);
        let requeue = execution.retry.into_iter().fold(requeue, sooner);
        self.states
            .set_settled(run.scope.key, is_invalid || is_settled(run.plan, requeue));
        let reported = if is_invalid {
            events::publish_actions(&self.events, &run, &execution).await;
            let written = self.reporter().report_invalid(run.scope, run.status, state);
            written.await.map(|()| None)
        } else {
            let revised = revised_status(self, &run, state);
            let status = revised.as_ref().unwrap_or(run.status);
            self.reporter()
                .report(&Reconcile { status, ..run }, &execution, state)
                .await
        };
        log(&run, &execution, requeue);
        let reprobe = state.probes.is_unconfirmed().then_some(PROBE_RETRY);
        let waits = reprobe.into_iter().chain(state.components.recheck());
        let waits = waits
            .chain(state.kubelets.recheck())
            .chain(state.essentials.recheck());
        let requeue = reported.map(|postponed| waits.chain(postponed).fold(requeue, sooner));
        conclude(execution, requeue)
    }

    fn record_metrics(&self, plan: &Plan, elapsed: Duration) {
        self.metrics.planned(elapsed);
        for blocker in &plan.blockers {
            self.metrics.held(blocker.reason.as_str());
        }
    }

    fn forget(&self, key: &NamespacedName) {
        self.states.forget(key);
        self.expectations.forget(key);
        self.clients.forget(key);
    }
}

fn conclude(execution: Execution<'_>, requeue: Result<Requeue, Error>) -> Result<Requeue, Error> {
    match (execution.outcome, requeue) {
        (Ok(()), Ok(requeue)) => Ok(requeue),
        (Err(error), Ok(Requeue::After(wait))) if execution.retry.is_some() => {
            Err(Error::Partial(Box::new(error), wait))
        }
        (Err(error), _) | (_, Err(error)) => Err(error.after(execution.actions.len())),
    }
}

/// Recomputes the status if executing the plan changed the rejections. Otherwise they would vanish
/// from the conditions whenever the operator restarts.
fn revised_status(
    context: &Controller,
    run: &Reconcile<'_>,
    state: &mut ClusterState,
) -> Option<GuestClusterStatus> {
    let rejections = state.failed_writes.rejections(monotonic());
    (rejections != run.observed.rejections).then(|| {
        let mut observed = Observed {
            rejections,
            ..run.observed.clone()
        };
        observe::infra::add_hosts(
            &mut observed.infra,
            &context.stores,
            &context.states.snapshots,
            run.scope,
        );
        let previous = run.scope.cluster.status.clone().unwrap_or_default();
        report::status(run.scope.desired, &observed, run.plan, &previous, run.now)
    })
}

fn requeue(run: &Reconcile<'_>, execution: &Execution) -> Requeue {
    if execution.name_conflict {
        return Requeue::After(NAME_CONFLICT_RETRY);
    }
    if execution.waits_for_key {
        return Requeue::After(KEY_RETRY);
    }
    if !execution.actions.is_empty() {
        return Requeue::After(Duration::ZERO);
    }
    match &run.plan.requeue {
        guestcluster_planner::model::action::Requeue::OnChange => Requeue::OnChange,
        guestcluster_planner::model::action::Requeue::At(at, _) => {
            let wait = Duration::try_from(*at - run.now).unwrap_or(Duration::ZERO);
            Requeue::After(jitter(wait, &run.scope.desired.identity.uid))
        }
    }
}

fn sooner(requeue: Requeue, wait: Duration) -> Requeue {
    match requeue {
        Requeue::After(other) => Requeue::After(wait.min(other)),
        Requeue::OnChange => Requeue::After(wait),
        Requeue::Gone => Requeue::Gone,
    }
}

/// Varies long delays by cluster, so that requeues do not synchronize.
fn jitter(wait: Duration, uid: &str) -> Duration {
    if wait < SETTLED_REQUEUE {
        return wait;
    }
    // FNV-1a; any stable hash would do.
    let hash = uid.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    wait.mul_f64(0.8 + 0.4 * f64::from(hash) / f64::from(u32::MAX))
}

fn is_settled(plan: &Plan, requeue: Requeue) -> bool {
    let is_idle = match requeue {
        Requeue::OnChange | Requeue::Gone => true,
        Requeue::After(wait) => wait >= SETTLED_REQUEUE.mul_f64(0.8),
    };
    // The wait for a window can last for weeks.
    let is_held = plan
        .blockers
        .iter()
        .any(|h| h.reason != guestcluster_api::conditions::Reason::AwaitingWindow);
    plan.actions.is_empty() && !is_held && is_idle
}

fn log(run: &Reconcile<'_>, execution: &Execution, requeue: Requeue) {
    let cluster = run.scope.key;
    let actions = execution.actions.iter().map(|action| action.kind());
    let actions = actions.collect::<Vec<_>>().join(" ");
    let blockers = run.plan.blockers.iter().map(|h| h.reason.as_str());
    let blockers = blockers.collect::<Vec<_>>().join(" ");
    let requeue = match requeue {
        Requeue::OnChange => "on change".to_owned(),
        Requeue::After(wait) => format!("after {wait:.1?}"),
        Requeue::Gone => "never".to_owned(),
    };
    if actions.is_empty() {
        debug!(%cluster, blockers, requeue, "nothing to do");
    } else {
        let planned = run.plan.actions.len();
        info!(%cluster, actions, planned, blockers, requeue, "reconciled GuestCluster");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitters_only_long_delays() {
        let minute = Duration::from_secs(60);
        let waits: Vec<_> = ["u-1", "u-2", "u-3"].map(|uid| jitter(minute, uid)).into();
        assert!(
            waits
                .iter()
                .all(|w| (48.0..=72.0).contains(&w.as_secs_f64())),
            "{waits:?}"
        );
        assert!(waits[0] != waits[1] && waits[1] != waits[2], "{waits:?}");
        assert_eq!(
            jitter(Duration::from_secs(1), "u-1"),
            Duration::from_secs(1)
        );
    }

    #[test]
    fn settled_unless_work_is_due_soon() {
        let plan = Plan::default();
        assert!(is_settled(&plan, Requeue::OnChange));
        assert!(is_settled(
            &plan,
            Requeue::After(jitter(Duration::from_secs(60), "u-1"))
        ));
        assert!(!is_settled(&plan, Requeue::After(Duration::from_secs(1))));
        let busy = Plan {
            actions: vec![guestcluster_planner::model::action::Action::AddFinalizer],
            ..Plan::default()
        };
        assert!(!is_settled(&busy, Requeue::OnChange));
    }
}
