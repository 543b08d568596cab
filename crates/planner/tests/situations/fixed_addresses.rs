//! Fixed addresses that move between Services, as after a restore.

#![cfg(test)]

use guestcluster_api::labels::GUEST_SERVICE;
use guestcluster_planner::model::observed::Probe;
use rstest::rstest;
use serde_json::json;

use super::load_balancers::{run, service, two_workers};
use super::settled;
use super::spec::objects;

fn address(host: u8) -> String {
    format!("192.0.2.{host}")
}

/// Service N holds the address N + 1 at first. Like MetalLB, the load balancer releases an address
/// before it tries the requested one. It sees one write for each reconcile.
#[rstest]
#[case::swap([2, 1, 3], [2, 1, 3])]
#[case::ring([2, 3, 1], [2, 3, 1])]
#[case::chain([2, 3, 4], [2, 3, 4])]
#[case::in_use([2, 2, 3], [1, 2, 3])]
#[case::holder_is_refused([2, 99, 3], [1, 2, 3])]
fn each_service_gets_its_own(#[case] wanted: [u8; 3], #[case] expected: [u8; 3]) {
    let guest = two_workers().with(|spec| {
        (
            spec.load_balancers.enabled,
            spec.load_balancers.fixed_addresses,
        ) = (Some(true), true);
    });
    let mut world = settled(guest.build());
    world.infra_mut().load_balancer_addresses = Some("192.0.2.0/28".to_owned());
    let services = |hosts: [u8; 3]| -> Vec<_> {
        let patches = hosts.map(|host| json!({ "spec": { "loadBalancerIP": address(host) } }));
        let named = ["a", "b", "c"].iter().zip(&patches);
        named
            .filter_map(|(name, patch)| service(name, patch))
            .collect()
    };
    *world.services_mut() = services([1, 2, 3]);
    let mirrors =
        |plan| objects(plan).filter(|o| o["metadata"]["annotations"][GUEST_SERVICE].is_string());
    let mut applied: Vec<_> = mirrors(world.dry_run().0).collect();
    run(&mut world);

    let (mut observed, mut held) = (world.observe(), [1, 2, 3].map(|host| Some(address(host))));
    observed.guest_services = Probe::Known(services(wanted));
    for _ in 0..10 {
        for (index, mirror) in applied.iter().enumerate() {
            let (metadata, asked) = (&mirror["metadata"], &mirror["spec"]["loadBalancerIP"]);
            let asked = Some(asked.as_str().expect("a fixed address").to_owned());
            held[index] = None;
            if !held.contains(&asked) {
                held[index] = asked;
            }
            let live = observed
                .services
                .get_mut(metadata["name"].as_str().unwrap())
                .unwrap();
            live.load_balancer = held[index].iter().cloned().collect();
            live.manifest_digest = metadata["annotations"]["guestcluster.dev/render"]
                .as_str()
                .map(str::to_owned);
        }
        if let Some(next) = mirrors(world.dry_run_with(&observed).0).next() {
            let name = &next["metadata"]["name"];
            let index = applied
                .iter()
                .position(|old| old["metadata"]["name"] == *name);
            applied[index.unwrap()] = next;
        }
    }
    assert_eq!(held, expected.map(|host| Some(address(host))));
}

#[rstest]
#[case::same_namespace(Some("other-api"), "The infrastructure Service other-api has")]
#[case::other_namespace(None, "A Service of another infrastructure namespace has")]
fn an_address_that_is_held_outside_the_guest_is_not_requested(
    #[case] holder: Option<&str>,
    #[case] cause: &str,
) {
    let guest = two_workers().with(|spec| {
        spec.load_balancers.enabled = Some(true);
        spec.load_balancers.fixed_addresses = true;
    });
    let mut world = settled(guest.build());
    world.infra_mut().load_balancer_addresses = Some("192.0.2.0/28".to_owned());
    let patch = json!({ "spec": { "loadBalancerIP": address(1) } });
    *world.services_mut() = Vec::from_iter(service("a", &patch));
    assert_eq!(objects(world.dry_run().0).count(), 1);
    world.infra_mut().held_addresses = vec![(address(1), holder.map(str::to_owned))];
    let (plan, status) = world.dry_run();
    assert_eq!(objects(plan).count(), 0);
    super::spec::assert_has(
        &super::spec::condition(&status, "LoadBalancersReady"),
        cause,
    );
}
