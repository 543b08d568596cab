//! Keeps a slow guest from delaying the update of its own addresses.

use std::time::Duration;

use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::plan::plan_for_invalid_spec;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;

use crate::controllers::guest_cluster::context::Controller;
use crate::controllers::guest_cluster::observe::cached::from_stores;
use crate::controllers::guest_cluster::scope::{Reconcile, Scope};
use crate::controllers::guest_cluster::state::ClusterState;

const SLOW_PROBE: Duration = Duration::from_secs(1);

impl Controller {
    /// Updates EndpointSlices ahead of a slow probe: a restarted etcd member is unreachable until
    /// then. Returns whether anything was written.
    pub(in crate::controllers::guest_cluster) async fn update_addresses_early(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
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
}
