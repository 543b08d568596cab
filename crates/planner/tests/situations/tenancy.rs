//! One tenant's spec must not cap another tenant or exhaust the operator.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::facts::n_plus_one::unscheduled_machine;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::{Fleet, FleetView};
use guestcluster_simulator::build::{cluster, guest_infra};
use guestcluster_simulator::world::ReconcileFault;
use serde_json::json;

use super::spec::{assert_has, condition, guest, objects};
use super::{prod, settled, until, world};

fn desired(cluster: &GuestCluster) -> Desired {
    Desired::parse(cluster, &Settings::default()).unwrap()
}

#[test]
fn max_per_host_stays_in_its_namespace() {
    let world = settled(prod().build());
    let (status, infra) = (world.status(), world.observe().infra);
    for (namespace, is_capped) in [("tenant-a", true), ("tenant-b", false)] {
        let mut other = guest(
            &json!({ "tenant": "tenant-a", "workers": [{ "name": "a", "replicas": 0, "maxPerHost": 1 }] }),
        );
        other.metadata.namespace = Some(namespace.to_owned());
        let mut fleet = Fleet::default();
        n_plus_one::add_guest(
            &mut fleet,
            &desired(&prod().build()),
            &status,
            &infra.allocations,
        );
        n_plus_one::add_guest(
            &mut fleet,
            &desired(&other),
            &guestcluster_api::status::GuestClusterStatus::default(),
            &[],
        );
        let analysis = n_plus_one::analyze(&fleet, &infra.hosts, &infra.usage);
        assert_eq!(
            analysis.guests["tenant-a/prod"].cap_violations.is_empty(),
            !is_capped
        );
    }
}

#[test]
fn stored_oversized_selector_is_not_copied_per_machine() {
    let placement = json!({ "nodeSelector": { "a": "x".repeat(700_000) } });
    let stored =
        guest(&json!({ "workers": [{ "name": "a", "replicas": 500, "placement": placement }] }));
    let mut world = world(stored.clone());
    until(&mut world, |world| {
        world
            .status()
            .workers
            .iter()
            .any(|pool| pool.machines.len() == 500)
    });
    let mut fleet = Fleet::default();
    n_plus_one::add_guest(&mut fleet, &desired(&stored), &world.status(), &[]);
    let shared = fleet.machines[500].pool_requirements.as_ref().unwrap();
    assert_eq!(Arc::strong_count(shared), 500);
    assert_eq!(shared.node_selector["a"].len(), 64);
}

#[test]
fn creates_large_pools_in_batches() {
    let mut world = world(cluster("prod").workers("a", 50).workers("b", 20).build());
    world.infra_mut().hosts = guest_infra(12).hosts;
    let mut batches = Vec::new();
    for _ in 0..150 {
        let plan = world.reconcile(ReconcileFault::None);
        batches.push(
            objects(plan)
                .filter(|object| object["kind"] == "VirtualMachine")
                .count(),
        );
        world.advance(1);
    }
    assert_eq!(batches.iter().max(), Some(&32));
    assert_eq!(batches.iter().sum::<usize>(), 71);
}

#[test]
fn stored_guest_is_invalid_only_beyond_the_kubernetes_node_limit() {
    for (pools, accepted) in [(3, "True"), (50, "False InvalidSpec")] {
        let stored = (0..pools).fold(cluster("prod"), |guest, n| {
            guest.workers(&format!("p{n}"), 500)
        });
        assert_has(
            &condition(&world(stored.build()).dry_run().1, "Accepted"),
            accepted,
        );
    }
}

#[test]
fn status_cuts_the_kubelet_version() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    if let guestcluster_planner::model::observed::Probe::Known(guest) = &mut observed.guest {
        guest.nodes.get_mut("prod-cp-1").unwrap().kubelet_version = "v".repeat(100_000);
    }
    let status = world.dry_run_with(&observed).1;
    assert_eq!(
        status.control_plane.machines[0].version,
        Some("v".repeat(64))
    );
}

#[test]
fn capacity_messages_name_no_other_tenant() {
    for cpu in [2, 17, 30] {
        let mut world = settled(cluster("prod").build());
        let mut other = guest(
            &json!({ "workers": [{ "name": "a", "replicas": 4, "machine": { "cpu": 20 } }] }),
        );
        other.metadata.namespace = Some("secret".to_owned());
        let other = desired(&other);
        let machines =
            (1..=6).map(|n| unscheduled_machine(&other, &other.pools[1], &format!("secret-{n}")));
        let fleet = Arc::new(Fleet {
            machines: machines.collect(),
            ..Fleet::default()
        });
        let growth = json!({ "capacityPolicy": "Enforce", "workers": [{ "name": "a", "replicas": 40, "machine": { "cpu": cpu } }] });
        world.edit(|cluster| super::spec::merge(cluster, &growth));
        let mut observed = world.observe();
        observed.fleet = Some(FleetView {
            analysis: None,
            fleet,
        });
        let message = condition(&world.dry_run_with(&observed).1, "CapacityAvailable");
        assert_has(&message, "no host fits");
        assert!(!message.contains("secret"), "{message}");
    }
}
