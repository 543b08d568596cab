//! The machines of a pool that is no longer in the spec.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::conditions::Reason;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{GuestPod, Observed, Probe};
use guestcluster_simulator::world::{ReconcileFault, World};
use k8s_openapi::jiff::SignedDuration;

use super::{MAX_TICKS, prod, settled, until_planned};

const WORKER: &str = "prod-general-1";

/// Removes the pool, and runs until its drain is about to begin.
fn removed(drain_timeout: i32) -> World {
    let cluster = prod()
        .migratable()
        .with(|spec| spec.workers[0].drain_timeout_seconds = drain_timeout);
    let mut world = settled(cluster.build());
    world.edit(|cluster| cluster.spec.workers.clear());
    until_planned(&mut world, |action| {
        matches!(action, Action::SetDrain { .. })
    });
    world.reconcile(ReconcileFault::None);
    world
}

/// A PodDisruptionBudget has blocked the drain for this long.
fn blocked_for(world: &World, seconds: i64) -> Observed {
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        let since = world.now() - SignedDuration::from_secs(seconds);
        guest.nodes.get_mut(WORKER).unwrap().drained_since = Some(since);
        let pod = GuestPod {
            refused: Some("the budget allows no disruption".to_owned()),
            ..GuestPod::default()
        };
        guest.pods.insert(WORKER.to_owned(), vec![pod]);
    }
    observed
}

#[test]
fn last_drain_timeout_applies_to_the_removal() {
    let mut world = removed(10);
    let deletes_after = |seconds| {
        let (plan, _) = world.dry_run_with(&blocked_for(&world, seconds));
        plan.actions.iter().any(Action::disruptive)
    };
    assert!(!deletes_after(9));
    assert!(deletes_after(10));
    assert!(world.run_until_settled(MAX_TICKS));
    let status = serde_json::to_string(&world.status().workers).unwrap();
    assert!(!status.contains("drainTimeoutSeconds"), "{status}");
}

#[test]
fn blocked_drain_says_how_to_set_a_timeout() {
    let world = removed(0);
    let (plan, _) = world.dry_run_with(&blocked_for(&world, 3600));
    let blocker = plan
        .blockers
        .iter()
        .find(|h| h.reason == Reason::DrainBlocked);
    let message = &blocker.unwrap().message;
    assert!(
        message.contains("add pool general again with replicas: 0"),
        "{message}"
    );
}

#[test]
fn address_service_is_maintained_until_the_machine_is_gone() {
    let world = removed(0);
    let plans = |observed: &Observed, id: &str| {
        let actions = world.dry_run_with(observed).0.actions;
        actions
            .iter()
            .any(|action| action.id() == format!("{id} {WORKER}"))
    };
    let mut observed = blocked_for(&world, 1);
    observed.vmis.get_mut(WORKER).unwrap().address = Some("10.244.9.9".to_owned());
    assert!(plans(&observed, "Apply EndpointSlice"));
    observed.services.remove(WORKER);
    assert!(plans(&observed, "Create Service"));
}
