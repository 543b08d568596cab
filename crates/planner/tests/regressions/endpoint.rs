//! Changes of the endpoint's host.

use super::*;

#[test]
fn retried_init_uses_a_corrected_host() {
    let mut world = World::new(11, prod().build());
    run_until(&mut world, |world| world.log().contains("prod-cp-2-root"));
    world.step(Step::Rename(0));
    run_until(&mut world, |world| world.has_node("prod-cp-1"));
    world.power_cycle("prod-cp-1");
    settle(&mut world);
    assert_eq!(world.needless_removal(), None, "{}", world.log());
    assert!(world.is_voter("prod-cp-2"), "{}", world.log());
}

#[test]
fn restores_while_the_host_changes() {
    let mut world = guestcluster_simulator::pairs::guest(3, false);
    world.step(Step::Rename(0));
    run_until(&mut world, |world| world.has_node("prod-cp-4"));
    world.request_restore(None);
    run_until(&mut world, |world| {
        world.requested_restore() == Some(RestorePhase::Completed)
    });
    settle(&mut world);
}

#[test]
fn restore_to_another_host_replaces_the_workers_with_cause() {
    let mut world = pairs::guest(3, true).seeded(11);
    world.step(Step::Restore(RestoreKind::Plain));
    world.step(Step::Rename(1));
    run_until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Completed)
    });
    assert!(!world.running().iter().any(|name| name == "prod-general-1"));
    assert_eq!(world.needless_removal(), None, "{}", world.log());
}

/// The kubeconfig, joins and kube-proxy switch once every API server has the new name as a SAN.
#[test]
fn endpoint_rename_replaces_each_machine_once() {
    let mut world = settled(prod());
    world.step(Step::Rename(1));
    settle(&mut world);
    let observed = world.observe();
    let server = observed
        .guest
        .known()
        .and_then(|guest| guest.server.clone());
    assert_eq!(server.as_deref(), Some("api-1.example.com:6443"));
    assert_eq!(
        world.running(),
        ["prod-cp-4", "prod-cp-5", "prod-cp-6", "prod-general-2"]
    );
    assert_eq!(world.log().matches("MintKubeconfig").count(), 2);
    assert_eq!(world.log().matches("MoveEndpoint").count(), 1);
}

#[test]
fn reverted_rename_keeps_endpoint() {
    let mut world = settled(prod());
    let before = world
        .observe()
        .guest
        .known()
        .and_then(|guest| guest.server.clone());
    world.step(Step::Rename(1));
    run_until(&mut world, |world| world.is_voter("prod-cp-4"));
    world.edit(|cluster| cluster.spec.control_plane.endpoint.host = None);
    settle(&mut world);
    let after = world
        .observe()
        .guest
        .known()
        .and_then(|guest| guest.server.clone());
    assert_eq!(after, before);
    assert!(!world.log().contains("MoveEndpoint"), "{}", world.log());
}
