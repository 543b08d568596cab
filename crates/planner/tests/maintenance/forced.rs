//! Evictions after `forceAfterSeconds`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::host_maintenance::{CapacityPolicy, HostMaintenanceStatus};
use guestcluster_planner::fleet::maintenance::{EvictionStatus, Request, eviction_status, plan};
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{GuestPod, Observed, Probe};
use guestcluster_planner::plan::plan_for_invalid_spec;
use guestcluster_simulator::build::start;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use rstest::rstest;

use super::eviction::{host_of, is_empty, run, settled};

const WORKER: &str = "prod-general-1";

fn force(world: &mut World, machine: &str) -> String {
    let host = host_of(world, machine).unwrap();
    world.start_maintenance(&host, CapacityPolicy::Ignore);
    world.infra_mut().forced.insert(host.clone());
    host
}

fn stops(plan: &Plan, machine: &str) -> bool {
    let mut actions = plan.actions.iter();
    actions.any(|action| matches!(action, Action::Delete { object, .. } if object.name == machine))
}

#[test]
fn timer_runs_only_while_draining() {
    let mut status = HostMaintenanceStatus::default();
    for (seconds, paused, forced) in [
        (0, false, false),
        (59, false, false),
        (60, false, true),
        (70, true, false),
        (200, false, false),
        (260, false, true),
    ] {
        let force_after = Some(SignedDuration::from_mins(1));
        let request = Request {
            paused,
            force_after,
            ..super::request()
        };
        let now = start() + SignedDuration::from_secs(seconds);
        status = plan(&request, &super::observed(), &status, now)
            .status
            .unwrap();
        assert_eq!(status.forced, forced, "after {seconds}s");
    }
}

/// The tenant has also moved the start of the Node's drain into the future.
fn budget(_: &mut Desired, observed: &mut Observed) {
    if let Probe::Known(guest) = &mut observed.guest {
        let node = guest.nodes.get_mut(WORKER).unwrap();
        (node.unschedulable, node.drained_since) = (true, Some(Timestamp::MAX));
        guest
            .pods
            .insert(WORKER.to_owned(), vec![GuestPod::default()]);
    }
}

#[test]
fn tenant_cannot_hold_forced_host() {
    let mut world = settled(1, 1);
    let hosts = world.observe().infra.hosts;
    let spare = hosts.iter().find(|host| is_empty(&world, &host.name));
    world.bind(WORKER, &spare.unwrap().name);
    force(&mut world, WORKER);
    let holds: [fn(&mut Desired, &mut Observed); 4] = [
        budget,
        |desired, _| desired.paused = true,
        |desired, _| (desired.protected, desired.identity.deleting) = (true, true),
        |_, observed| observed.guest = Probe::Unreachable("timeout".to_owned()),
    ];
    let (status, now) = (world.status(), world.now());
    for hold in holds {
        for plan in [guestcluster_planner::plan::plan, plan_for_invalid_spec] {
            let mut desired =
                Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
            let mut observed = world.observe();
            hold(&mut desired, &mut observed);
            assert!(stops(&plan(&desired, &observed, &status, now), WORKER));
            observed.infra.forced.clear();
            assert!(!stops(&plan(&desired, &observed, &status, now), WORKER));
        }
    }
}

/// One member moves to the spare host, the second stays down, and the third must keep running.
#[rstest]
fn forced_drains_keep_quorum(#[values(false, true)] paused: bool) {
    let mut world = settled(3, 0);
    world.edit(|cluster| cluster.spec.paused = paused);
    let hosts = ["prod-cp-1", "prod-cp-2", "prod-cp-3"].map(|name| force(&mut world, name));
    run(&mut world);
    assert_eq!(
        hosts.map(|host| is_empty(&world, &host)),
        [true, true, false],
        "{}",
        world.log()
    );
    let observed = world.observe();
    assert!(observed.etcd.known().is_some());
    let address = observed.vmis["prod-cp-1"].address.as_slice();
    assert_eq!(
        observed.services["prod-cp-1"].selected.as_deref(),
        Some(address)
    );
    let status = eviction_status(&world.dry_run().1, "prod-cp-3");
    assert!(matches!(status, EvictionStatus::Waiting(_)), "{status:?}");
}

#[test]
fn forced_member_needs_etcd_but_no_guest_api() {
    let mut world = settled(3, 0);
    let host = force(&mut world, "prod-cp-1");
    let mut observed = world.observe();
    observed.guest = Probe::Unreachable("timeout".to_owned());
    let actions = world.dry_run_with(&observed).0.actions;
    assert!(
        matches!(actions[..], [Action::SetServing { .. }]),
        "{actions:?}"
    );
    observed.etcd_maintenance.running = true;
    assert_eq!(world.dry_run_with(&observed).0.actions, []);
    world.step(Step::DisconnectGuest);
    run(&mut world);
    assert!(!is_empty(&world, &host), "{}", world.log());
}
