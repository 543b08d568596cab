//! Mirrors of the guest's LoadBalancer Services, and their backends.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::Topology;
use guestcluster_planner::facts::backends::candidates;
use guestcluster_planner::manifests::mirrors::{mirrors, published_ports};
use guestcluster_planner::model::action::{Action, Object};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::load_balancers::guest_service::{GuestService, ServiceStatus};
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{Fault, ReconcileFault, World};
use rstest::rstest;
use serde_json::{Value, json};

use super::{MAX_TICKS, settled, until, until_planned};

const WORKERS: [&str; 2] = ["g-w-1", "g-w-2"];

pub(super) fn service(name: &str, patch: &Value) -> Option<GuestService> {
    let mut service = json!({
        "metadata": { "namespace": "shop", "name": name },
        "spec": { "type": "LoadBalancer", "ports": [{ "port": 80, "nodePort": 30080, "protocol": "TCP" }] },
    });
    json_patch::merge(&mut service, patch);
    let annotations = ["lb.example.com/*", "exact", "guest*"]
        .map(str::to_owned)
        .into();
    GuestService::new(
        serde_json::from_value(service).unwrap(),
        &Limits {
            annotations,
            ..Limits::default()
        },
    )
}

pub(super) fn two_workers() -> ClusterBuilder {
    cluster("g").workers("w", 2)
}

/// Returns a settled guest with a new Service.
pub(super) fn with_service(guest: ClusterBuilder, patch: &Value) -> World {
    let mut world = settled(
        guest
            .with(|spec| spec.load_balancers.enabled = Some(true))
            .build(),
    );
    world.services_mut().extend(service("web", patch));
    world
}

fn serving(guest: ClusterBuilder) -> World {
    let mut world = with_service(guest, &json!({}));
    run(&mut world);
    world
}

pub(super) fn run(world: &mut World) {
    for _ in 0..8 {
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    assert!(world.violations().is_empty(), "{:?}", world.violations());
}

pub(super) fn backends(world: &World) -> Vec<String> {
    let mut vmis = world.observe().vmis;
    vmis.retain(|_, vmi| {
        vmi.launcher
            .as_ref()
            .is_some_and(|pod| !pod.backend_labels.is_empty())
    });
    vmis.into_keys().collect()
}

pub(super) fn addresses(world: &World) -> Vec<String> {
    mirrors(&world.observe())
        .flat_map(|(_, mirror)| mirror.load_balancer.clone())
        .collect()
}

pub(super) fn status(world: &mut World, index: usize) -> ServiceStatus {
    world.services_mut()[index].status.clone().unwrap()
}

pub(super) fn condition(world: &World) -> String {
    let mut all = world.status().conditions.into_iter();
    let found = all.find(|c| c.type_ == "LoadBalancersReady").unwrap();
    format!("{} {}", found.status, found.reason)
}

pub(super) fn planned_mirror(world: &World) -> Object {
    let applied = |action| match action {
        Action::Apply(object) => Some(object),
        _ => None,
    };
    world
        .dry_run()
        .0
        .actions
        .into_iter()
        .find_map(applied)
        .unwrap()
}

#[test]
fn publishes_the_address_and_becomes_idle() {
    let mut world = with_service(two_workers(), &json!({}));
    world.set(Fault::NoLoadBalancer, true);
    run(&mut world);
    assert_eq!(condition(&world), "False LoadBalancerPending");
    assert!(world.is_ready());
    world.set(Fault::NoLoadBalancer, false);
    run(&mut world);
    assert_eq!(condition(&world), "True Available");
    assert_eq!(status(&mut world, 0).addresses, addresses(&world));
    assert_eq!(backends(&world), WORKERS);
    assert_eq!(
        published_ports(&world.observe()),
        [("TCP".to_owned(), 30080)].into()
    );
    assert_eq!(world.dry_run().0.actions, []);
}

#[test]
fn mirror_copies_only_allowed_settings() {
    let patch = json!({
        "metadata": { "annotations": {
            "lb.example.com/pool": "a", "exact": "b", "exactly": "c", labels::UNMANAGED: "true",
            "service.beta.kubernetes.io/load-balancer-source-ranges": "192.0.2.0/25, 192.0.2.128/26",
        }},
        "spec": { "externalIPs": ["192.0.2.2"], "selector": { "a": "b" } },
    });
    let mut world = with_service(two_workers(), &patch);
    let mirror = planned_mirror(&world).body;
    let expected = json!({
        "type": "LoadBalancer",
        "selector": { labels::CLUSTER_UID: "uid-of-g", labels::BACKEND: "true" },
        "ports": [{ "name": "default", "protocol": "TCP", "port": 80, "targetPort": 30080 }],
        "ipFamilies": ["IPv4"],
        "externalTrafficPolicy": "Cluster",
        "loadBalancerSourceRanges": ["192.0.2.0/25", "192.0.2.128/26"],
    });
    assert_eq!(mirror["spec"], expected);
    let keys = ["lb.example.com/pool", "exact", "exactly", labels::UNMANAGED];
    assert_eq!(
        keys.map(|key| mirror["metadata"]["annotations"][key].as_str()),
        [Some("a"), Some("b"), None, None]
    );
    run(&mut world);
    assert!(
        status(&mut world, 0)
            .message
            .contains("Not copied: spec.externalIPs, exactly")
    );
}

#[rstest]
#[case(json!({ "spec": { "loadBalancerClass": "example.com/other" } }))]
#[case(json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.1" }] } } }))]
fn ignores_services_of_other_controllers(#[case] patch: Value) {
    assert_eq!(with_service(two_workers(), &patch).dry_run().0.actions, []);
}

#[test]
fn explains_missing_node_port_and_rejected_mirror() {
    let mut world = with_service(two_workers(), &json!({}));
    world.services_mut().extend(service(
        "direct",
        &json!({ "spec": { "ports": [{ "port": 81 }] } }),
    ));
    let id = Action::Apply(planned_mirror(&world)).id();
    world
        .rejections_mut()
        .insert(id, "exceeded quota".to_owned());
    run(&mut world);
    assert_eq!(status(&mut world, 0).message, "exceeded quota");
    assert!(
        status(&mut world, 1)
            .message
            .contains("Port 81 has no nodePort")
    );
    assert!(addresses(&world).is_empty() && world.is_ready());
}

#[test]
fn limit_displaces_no_mirror() {
    let mut world = serving(two_workers());
    let before = status(&mut world, 0);
    let older = (0..10).filter_map(|n| service(&format!("s{n}"), &json!({})));
    world.services_mut().splice(0..0, older);
    run(&mut world);
    assert_eq!(addresses(&world).len(), 10);
    assert_eq!(status(&mut world, 10), before);
    assert_eq!(condition(&world), "False LoadBalancerRefused");
    world.services_mut().pop();
    run(&mut world);
    assert_eq!(condition(&world), "True Available");
}

#[test]
fn keeps_mirrors_of_unreachable_guest() {
    let mut world = serving(two_workers());
    world.services_mut().clear();
    world.set(Fault::GuestUnreachable, true);
    run(&mut world);
    assert_eq!(condition(&world), "Unknown GuestUnreachable");
    assert_eq!((addresses(&world).len(), backends(&world).len()), (1, 2));
    world.set(Fault::GuestUnreachable, false);
    run(&mut world);
    assert_eq!((addresses(&world).len(), backends(&world).len()), (0, 0));
}

#[test]
fn disabling_clears_the_status_unless_paused() {
    let mut world = serving(two_workers());
    for paused in [true, false] {
        world.edit(|guest| {
            (guest.spec.paused, guest.spec.load_balancers.enabled) = (paused, Some(false));
        });
        run(&mut world);
        assert_eq!(world.services_mut()[0].status.is_some(), paused);
        assert_eq!(addresses(&world).len(), usize::from(paused));
    }
    assert_eq!(backends(&world), [""; 0]);
}

#[test]
fn restore_keeps_addresses() {
    let mut world = serving(two_workers());
    let old = addresses(&world);
    world.take_backup();
    world.services_mut().extend(service("newer", &json!({})));
    run(&mut world);
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::CleaningUp)
    });
    assert_eq!(addresses(&world).len(), 2);
    until(&mut world, |world| {
        addresses(world) == old && backends(world).len() == 2
    });
}

#[test]
fn backends_follow_topology_endpoints_and_exclusion() {
    let converged = serving(cluster("g").with(|spec| spec.topology = Topology::Converged));
    assert_eq!(backends(&converged), ["g-cp-1"]);
    let mut world = serving(two_workers());
    for worker in WORKERS {
        world.services_mut()[0].local_nodes =
            Some([worker, "not-a-machine"].map(str::to_owned).into());
        run(&mut world);
        assert_eq!(backends(&world), [worker]);
    }
    world.services_mut()[0].local_nodes = None;
    let label = "node.kubernetes.io/exclude-from-external-load-balancers".to_owned();
    world
        .node_mut(WORKERS[1])
        .unwrap()
        .labels
        .insert(label, String::new());
    run(&mut world);
    assert_eq!(backends(&world), [WORKERS[0]]);
}

#[rstest]
#[case(1, 1)]
#[case(2, 0)]
fn removes_unready_backends_unless_all_are(#[case] unready: usize, #[case] removed: usize) {
    let world = serving(two_workers());
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        for worker in &WORKERS[..unready] {
            guest.nodes.get_mut(*worker).unwrap().ready = false;
        }
    }
    let actions = world.dry_run_with(&observed).0.actions;
    assert_eq!(
        actions
            .iter()
            .filter(|action| action.kind() == "SetBackend")
            .count(),
        removed
    );
}

#[rstest]
#[case::rollout(cluster("g").workers("w", 1), true)]
#[case::restart(two_workers(), false)]
#[case::live_migration(two_workers().migratable(), false)]
fn machine_leaves_load_balancers_before_it_stops(
    #[case] guest: ClusterBuilder,
    #[case] rolls: bool,
) {
    let mut world = serving(guest);
    let (count, mut vmis) = (backends(&world).len(), world.observe().vmis);
    if rolls {
        world.edit(|guest| guest.spec.workers[0].machine.cpu += 1);
    } else {
        world.start_maintenance(
            vmis[WORKERS[0]].host.as_ref().unwrap(),
            CapacityPolicy::Ignore,
        );
    }
    until_planned(&mut world, |action| {
        action.disruptive() && action.subject().contains(WORKERS[0])
    });
    assert_eq!(backends(&world), [WORKERS[1]]);
    vmis = world.observe().vmis;
    let removed = vmis[WORKERS[0]]
        .launcher
        .as_ref()
        .unwrap()
        .backend_removed
        .unwrap();
    assert!(world.now().duration_since(removed).as_secs() >= 5);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    until(&mut world, |world| backends(world).len() == count);
}

#[test]
fn last_backend_waits_for_its_replacement_to_warm_up() {
    let mut world = serving(cluster("g").workers("w", 1));
    for worker in WORKERS {
        world.rejections_mut().insert(
            format!("SetBackend backend labels of {worker}"),
            String::new(),
        );
    }
    world.edit(|guest| guest.spec.workers[0].machine.cpu += 1);
    // Rejected labels do not hold up the rollout.
    until_planned(&mut world, Action::disruptive);
    let mut observed = world.observe();
    observed.warming_up.insert(WORKERS[1].to_owned());
    let plan = world.dry_run_with(&observed).0;
    assert_eq!(plan.actions, []);
    assert!(
        plan.blockers
            .iter()
            .any(|blocker| blocker.message.contains("the node ports of g-w-2"))
    );
}

/// Returns a guest whose only worker, the backend of a `Local` Service, is outdated.
fn with_outdated_local_backend(drain_timeout: i32) -> World {
    let mut world = serving(cluster("g").workers("w", 1));
    world.services_mut()[0].local_nodes = Some([WORKERS[0].to_owned()].into());
    world.edit(|guest| {
        guest.spec.workers[0].machine.cpu += 1;
        guest.spec.workers[0].drain_timeout_seconds = drain_timeout;
    });
    world
}

#[rstest]
#[case(0, "Evict", true)]
#[case(180, "SetDrain", true)]
#[case(180, "Evict", true)]
#[case(10, "Evict", false)]
fn drain_of_local_backend_waits_for_warm_up(
    #[case] timeout: i32,
    #[case] step: &str,
    #[case] waits: bool,
) {
    let mut world = with_outdated_local_backend(timeout);
    let is_step = |action: &Action| action.id().starts_with(step);
    until_planned(&mut world, is_step);
    let mut observed = world.observe();
    observed.warming_up.insert(WORKERS[1].to_owned());
    let plan = world.dry_run_with(&observed).0;
    assert_eq!(plan.actions.iter().any(is_step), !waits);
}

#[test]
fn last_local_pod_stays_until_the_next_backend_is_labelled() {
    let mut world = with_outdated_local_backend(0);
    let evicts = |action: &Action| matches!(action, Action::Evict { .. });
    until_planned(&mut world, evicts);
    world.services_mut()[0].local_nodes = Some(WORKERS.map(str::to_owned).into());
    assert!(!world.dry_run().0.actions.iter().any(evicts));
    until_planned(&mut world, evicts);
    assert_eq!(backends(&world), [WORKERS[1]]);
}

#[test]
fn backend_is_probed_again_for_a_new_local_endpoint() {
    let mut world = serving(two_workers());
    let ports = json!([{ "port": 80, "nodePort": 30081, "protocol": "TCP" }]);
    world
        .services_mut()
        .extend(service("local", &json!({ "spec": { "ports": ports } })));
    world.services_mut()[1].local_nodes = Some([WORKERS[0].to_owned()].into());
    run(&mut world);
    world.services_mut()[1].local_nodes = Some(WORKERS.map(str::to_owned).into());
    let mut observed = world.observe();
    let (desired, _) = Desired::parse_partial(
        &world.cluster().unwrap().clone().into(),
        &Settings::default(),
    );
    let probes = candidates(&desired, &observed).into_iter();
    let probes: Vec<_> = probes.map(|(name, _, ports)| (&**name, ports)).collect();
    assert_eq!(probes, [(WORKERS[1], vec![30081])]);
    assert_eq!(world.dry_run_with(&observed).0.actions.len(), 1);
    // Meanwhile it stays a backend of the other Service.
    observed.warming_up.insert(WORKERS[1].to_owned());
    assert_eq!(world.dry_run_with(&observed).0.actions, []);
    // Only its own port counts, whichever others are closed.
    for (open, changes) in [(30082, 0), (30081, 1)] {
        observed.open_node_ports = [(WORKERS[1].to_owned(), vec![open])].into();
        assert_eq!(world.dry_run_with(&observed).0.actions.len(), changes);
    }
}

#[test]
fn backend_stays_until_its_replacement_is_labelled() {
    let mut world = serving(two_workers());
    world.services_mut()[0].local_nodes = Some([WORKERS[0].to_owned()].into());
    run(&mut world);
    world.services_mut()[0].local_nodes = Some([WORKERS[1].to_owned()].into());
    for expected in [&WORKERS[..], &WORKERS[1..]] {
        world.reconcile(ReconcileFault::None);
        assert_eq!(backends(&world), expected);
    }
}

#[test]
fn added_port_without_node_port_keeps_the_address() {
    let mut world = serving(two_workers());
    let before = addresses(&world);
    let ports = json!([{ "port": 80, "nodePort": 30080 }, { "port": 81 }]);
    world.services_mut()[0] = service("web", &json!({ "spec": { "ports": ports } })).unwrap();
    run(&mut world);
    assert_eq!(addresses(&world), before);
    assert!(
        status(&mut world, 0)
            .message
            .ends_with("ports without a nodePort")
    );
}
