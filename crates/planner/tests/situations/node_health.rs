//! Problems of Nodes that are Ready.

#![cfg(test)]

use guestcluster_api::spec::KubeletCertificates;
use guestcluster_planner::model::observed::Observed;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::{ReconcileFault, World};
use rstest::rstest;

use super::spec::condition;

fn guest() -> World {
    let guest = cluster("g").control_plane(1).workers("w", 1);
    let guest =
        guest.with(|spec| spec.security.kubelet_certificates = Some(KubeletCertificates::Verified));
    let mut world = super::world(guest.build());
    settle(&mut world);
    world
}

fn health(world: &World, observed: &Observed) -> String {
    let (_, status) = world.dry_run_with(observed);
    assert!(condition(&status, "Ready").starts_with("True"));
    let found = status.conditions.iter().find(|c| c.type_ == "NodesHealthy");
    found.map_or_else(String::new, |c| condition(&status, &c.type_))
}

#[rstest]
#[case("g-w-1", "disk", "g-w-1 has DiskPressure")]
#[case("g-cp-1", "memory", "g-cp-1 has MemoryPressure")]
#[case("g-w-1", "pid", "g-w-1 has PIDPressure")]
fn pressure_is_reported_while_it_lasts(
    #[case] node: &str,
    #[case] resource: &str,
    #[case] text: &str,
) {
    let mut world = guest();
    let healthy = world.observe();
    assert_eq!(health(&world, &healthy), "");
    let taint = format!("node.kubernetes.io/{resource}-pressure");
    world.node_mut(node).unwrap().taints.extend([taint]);
    let found = health(&world, &world.observe());
    assert!(
        found.starts_with("False NodePressure") && found.contains(text),
        "{found}"
    );
    world.reconcile(ReconcileFault::None);
    assert!(health(&world, &healthy).starts_with("True"));
}

#[test]
fn denied_certificate_is_reported_until_one_is_approved() {
    let world = guest();
    let mut observed = world.observe();
    let request = &mut observed.security.requests.as_mut().unwrap()[0];
    request.approved = false;
    request.identity.as_mut().unwrap().names = vec!["192.0.2.1".parse().unwrap()];
    let found = health(&world, &observed);
    assert!(
        found.starts_with("False CertificateDenied") && found.contains("192.0.2.1"),
        "{found}"
    );

    let mut valid = world.observe().security.requests.unwrap().remove(0);
    let mut denied = valid.clone();
    (denied.approved, denied.denial) = (false, Some("by a user".to_owned()));
    observed.security.requests = Some(vec![denied.clone()]);
    assert!(health(&world, &observed).ends_with("«by a user»"));
    assert_eq!(world.dry_run_with(&observed).0.actions, []);

    valid.created = Some(world.now());
    observed.security.requests = Some(vec![valid, denied]);
    assert_eq!(health(&world, &observed), "");
}
