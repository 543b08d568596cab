//! Keeps work from beginning on an old probe: since then, a member may have failed, or a
//! PodDisruptionBudget been added.

use std::time::Duration;

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::Instant;

use crate::controllers::guest_cluster::context::Controller;
use crate::controllers::guest_cluster::scope::Reconcile;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::status::PROBE_RETRY;

impl Controller {
    /// Returns when to plan again, if the plan must not run. Addresses do not wait for that.
    pub(in crate::controllers::guest_cluster) async fn defer_to_new_probe(
        &self,
        run: &Reconcile<'_>,
        state: &mut ClusterState,
        began: Instant,
    ) -> Option<Duration> {
        let is_settled = self.states.is_settled(run.scope.key);
        let wait = defer(&run.plan.actions, run.observed, state, is_settled, began)?;
        self.apply_slices(run.scope, run.observed).await;
        Some(wait)
    }
}

/// A settled guest's probe can be most of a minute old, and a failed probe keeps the result before it.
fn defer(
    actions: &[Action],
    observed: &Observed,
    state: &mut ClusterState,
    is_settled: bool,
    began: Instant,
) -> Option<Duration> {
    let probes = &mut state.probes;
    let is_masked = probes.guest.is_unconfirmed() || probes.etcd.is_unconfirmed();
    let disrupts = |action: &Action| {
        action.disruptive() || matches!(action, Action::SetDrain { since: Some(_), .. })
    };
    let wait = if is_masked && observed.infra.forced.is_empty() && actions.iter().any(disrupts) {
        PROBE_RETRY
    } else if is_settled && !actions.is_empty() && probes.expire_before(began) {
        Duration::ZERO
    } else {
        return None;
    };
    // The repairs of this plan must not count against their rate limit.
    for (object, _) in observed.drift.iter().filter(|(_, finding)| finding.due) {
        state.drift.entry(object.clone()).or_default().repaired = None;
    }
    Some(wait)
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::drift::{Finding, Managed};
    use guestcluster_planner::model::observed::{Guest, Probe};
    use guestcluster_runtime::clock::{monotonic, now};

    use super::*;

    fn cordon() -> [Action; 1] {
        let (node, uid, since) = (String::new(), String::new(), Some(now()));
        [Action::SetDrain { node, uid, since }]
    }

    #[test]
    fn settled_guest_is_probed_once_before_work_and_keeps_its_repairs() {
        let (mut state, mut observed) = (ClusterState::default(), Observed::default());
        let (probed, managed) = (monotonic(), Managed::Endpoint);
        let began = probed + Duration::from_secs(30);
        state.probes.probed_at = Some(probed);
        state.drift.entry(managed.clone()).or_default().repaired = Some(began);
        let finding = Finding {
            due: true,
            ..Finding::default()
        };
        observed.drift.insert(managed.clone(), finding);
        assert_eq!(defer(&[], &observed, &mut state, true, began), None);
        assert_eq!(defer(&cordon(), &observed, &mut state, false, began), None);
        let wait = defer(&cordon(), &observed, &mut state, true, began);
        assert_eq!(wait, Some(Duration::ZERO));
        assert_eq!(state.drift[&managed].repaired, None);
        state.probes.probed_at = Some(began);
        assert_eq!(defer(&cordon(), &observed, &mut state, true, began), None);
    }

    #[test]
    fn no_drain_begins_while_a_failed_probe_is_tolerated() {
        let (mut state, observed) = (ClusterState::default(), Observed::default());
        state.probes.guest.record(Probe::Known(Guest::default()));
        let waits = [(); 3].map(|()| {
            state.probes.guest.record(Probe::Unreachable(String::new()));
            let other = [Action::AddFinalizer];
            assert_eq!(
                defer(&other, &observed, &mut state, false, monotonic()),
                None
            );
            defer(&cordon(), &observed, &mut state, false, monotonic())
        });
        assert_eq!(waits, [Some(PROBE_RETRY), Some(PROBE_RETRY), None]);
    }
}
