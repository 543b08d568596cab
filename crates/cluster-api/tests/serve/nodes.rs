//! Matching machines to guest Nodes.

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_planner::model::observed::{GuestNode, GuestPod};

use super::evictions::start_unchecked_worker;
use super::kinds;
use super::world::World;

/// A custom `nodeRegistration.name`.
const CUSTOM_NAME: &str = "w-1.example.org";

#[test]
fn drains_node_with_custom_name() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let node = world.nodes().remove("c-w-1").unwrap();
    world.nodes().insert(CUSTOM_NAME.to_owned(), node);
    let owner = world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .owner
        .as_mut();
    let found = owner.unwrap().status.as_mut().unwrap().node_ref.as_mut();
    CUSTOM_NAME.clone_into(&mut found.unwrap().name);
    world.evict("c-w-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    assert!(world.node(CUSTOM_NAME).unschedulable);
    assert_eq!(world.step(), [], "its Pods are not known yet");
    let pod = GuestPod {
        due: true,
        ..GuestPod::default()
    };
    world.pods(CUSTOM_NAME, vec![pod]);
    let evicts = world.step();
    assert!(
        matches!(&evicts[..], [Action::Evict { node, .. }] if node == CUSTOM_NAME),
        "{evicts:?}"
    );
    world.pods(CUSTOM_NAME, Vec::new());
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
    world.start("c-w-1", "host-9");
    world.step();
    assert!(!world.node(CUSTOM_NAME).unschedulable, "uncordoned");
}

#[test]
fn finds_node_by_provider_id() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    world.step();
    world.start("c-w-1", "host-9");
    assert_eq!(world.step(), [], "no Node yet");
    let node = GuestNode {
        ready: true,
        provider_id: Some(capi::provider_id("c-w-1")),
        ..GuestNode::default()
    };
    world.nodes().insert(CUSTOM_NAME.to_owned(), node);
    assert_eq!(kinds(&world.step()), ["SetProviderId"]);
    world.step();
    assert!(world.status("c-w-1").ready);
}

#[test]
fn skips_drain_for_deleted_node() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.set_started_now("c-w-1");
    world.advance(3600);
    world.nodes().remove("c-w-1");
    world.evict("c-w-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
}

/// Without a bootstrap check the Node may exist under any name, with Pods.
#[test]
fn unseen_node_blocks_eviction() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    start_unchecked_worker(&mut world);
    assert_eq!(kinds(&world.step()), ["SetProviderId"]);
    world.evict("c-w-1");
    world.advance(3600);
    for _ in 0..3 {
        assert_eq!(world.step(), []);
    }
    assert_eq!(world.reason("c-w-1", "HostLeft"), "Staying");
}
