//! How many more guests fit, and what their Nodes offer.

use guestcluster_api::spec::CapacityScope;
use guestcluster_capacity::Quantity;
use guestcluster_planner::facts::n_plus_one::unscheduled_machine;
use guestcluster_planner::fleet::headroom;
use guestcluster_planner::manifests::allocatable::allocatable;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::Fleet;
use guestcluster_simulator::build::guest_infra;
use rstest::rstest;

use super::prod;

/// A host's 32 CPUs take seven launchers of 4.015 CPUs, and a guest has four.
#[rstest]
#[case(4, None, 7)]
#[case(4, Some(CapacityScope::Host), 5)]
#[case(4, Some(CapacityScope::Zone), 0)]
#[case(3, Some(CapacityScope::Host), 0)]
#[case(0, None, 0)]
fn counts_copies(
    #[case] hosts: u32,
    #[case] failure: Option<CapacityScope>,
    #[case] expected: u32,
) {
    let guest = Desired::parse(&prod().build(), &Settings::default()).unwrap();
    let (infra, mut fleet) = (guest_infra(hosts), Fleet::default());
    let headroom = headroom::headroom(&fleet, &guest, failure, &infra.hosts, &infra.usage);
    assert_eq!(headroom.guests, expected);
    let limit = headroom.limited_by.unwrap();
    assert!(expected == 0 || limit.contains("3.895"), "{limit}");

    let mut unschedulable = unscheduled_machine(&guest, &guest.pools[1], "huge");
    unschedulable.requests = unschedulable.requests.with("cpu", Quantity::units(99));
    fleet.machines.push(unschedulable);
    assert_eq!(
        headroom::headroom(&fleet, &guest, failure, &infra.hosts, &infra.usage).guests,
        expected
    );
}

#[test]
fn inconclusive_search_yields_a_lower_bound() {
    let guest = Desired::parse(&prod().build(), &Settings::default()).unwrap();
    let infra = guest_infra(40);
    let found = headroom::headroom(
        &Fleet::default(),
        &guest,
        Some(CapacityScope::Host),
        &infra.hosts,
        &infra.usage,
    );
    let exact = 39 * 7 / 4;
    assert!((60..=exact).contains(&found.guests));
    assert_eq!(found.limited_by.is_some(), found.guests == exact);
}

#[test]
fn allocatable_excludes_kernel_reservations_and_eviction_threshold() {
    let cluster = prod().with(|spec| {
        spec.workers[0].machine.memory = "8Gi".into();
        spec.node
            .kubelet
            .system_reserved
            .insert("cpu".into(), "500m".into());
    });
    let guest = Desired::parse(&cluster.build(), &Settings::default()).unwrap();
    let worker = allocatable(&guest, &guest.pools[1]);
    assert_eq!(worker.of("cpu").milli(), 4000 - 140 - 500);
    assert_eq!(worker.of("memory").ceil() >> 20, 8192 - 259 - 512 - 256);
}
