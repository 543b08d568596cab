//! Limits how long a slow guest delays its reconcile.

use std::time::Duration;

use guestcluster_api::GuestCluster;
use guestcluster_planner::action::{Action, Kind};
use guestcluster_planner::{Desired, Observed, plan_for_invalid_spec};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::now;
use guestcluster_shell::error::Error as CallError;

use super::super::observe::from_stores;
use super::super::state::ClusterState;
use super::super::{Context, Reconcile, Scope};
use crate::controllers::leader::WRITE_TIMEOUT;
use crate::error::Error;

const SLOW_PROBE: Duration = Duration::from_secs(1);

impl Context {
    /// Updates EndpointSlices ahead of a slow probe: a restarted etcd member is unreachable until
    /// then. Returns whether anything was written.
    pub(in crate::controllers::guest_cluster) async fn update_addresses_early(
        &self,
        key: &NamespacedName,
        cluster: &GuestCluster,
        state: &ClusterState,
    ) -> bool {
        if state.probes.duration < SLOW_PROBE || cluster.metadata.deletion_timestamp.is_some() {
            return false;
        }
        let (desired, _) = Desired::parse_partial(cluster, &self.settings);
        let scope = Scope {
            key,
            cluster,
            desired: &desired,
        };
        self.apply_slices(&scope, &from_stores(&self.stores, &scope))
            .await
    }

    /// Errors are left to the full plan, which repeats the write.
    pub(super) async fn apply_slices(&self, scope: &Scope<'_>, observed: &Observed) -> bool {
        let (status, now) = (&scope.cluster.status.clone().unwrap_or_default(), now());
        let plan = &plan_for_invalid_spec(scope.desired, observed, status, now);
        let run = Reconcile {
            scope,
            observed,
            plan,
            status,
            now,
        };
        let mut written = false;
        for action in &plan.actions {
            if matches!(action, Action::Apply(object) if object.kind == Kind::EndpointSlice) {
                let mut state = ClusterState::default();
                written |= self
                    .execute_with_timeout(&run, action, &mut state)
                    .await
                    .is_ok();
            }
        }
        written
    }

    /// Writes to the guest. After a timeout, later actions of the same kind fail at once: a hanging
    /// webhook would otherwise cost one timeout for each Node.
    pub(super) async fn try_in_guest(
        &self,
        run: &Reconcile<'_>,
        action: &Action,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        let timed_out = |limit| {
            let call = format!("write {}", action.subject());
            Error::Guest(CallError::Timeout { call, limit })
        };
        if state.timed_out.contains(action.kind()) {
            return Err(timed_out(self.guest_calls.timeout()));
        }
        let write = Box::pin(self.execute_in_guest(run, action, state));
        let write = tokio::time::timeout(WRITE_TIMEOUT, write);
        let result = self.memories.await_guest(run.scope.key, write).await;
        let result = result.unwrap_or_else(|_elapsed| Err(timed_out(WRITE_TIMEOUT)));
        if matches!(result, Err(Error::Guest(CallError::Timeout { .. }))) {
            state.timed_out.insert(action.kind());
        }
        result
    }
}
