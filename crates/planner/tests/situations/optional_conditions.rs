//! Conditions of features that are off.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::report;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::ReconcileFault;
use rstest::rstest;

use super::settled;

fn reason<'a>(status: &'a GuestClusterStatus, type_: &str) -> Option<&'a str> {
    let found = status.conditions.iter().find(|c| c.type_ == type_)?;
    Some(&found.reason)
}

#[rstest]
#[case("MTUVerified", "MtuNotChecked", |spec: &mut GuestClusterSpec, on| spec.network.mtu.verify = on)]
#[case("VolumesReady", "VolumesDisabled", |spec: &mut GuestClusterSpec, on| spec.volumes.get_or_insert_default().enabled = on)]
#[case("LoadBalancersReady", "LoadBalancersDisabled", |spec: &mut GuestClusterSpec, on| spec.load_balancers.enabled = Some(on))]
fn appears_with_its_feature_and_stays(
    #[case] type_: &str,
    #[case] off: &str,
    #[case] set: fn(&mut GuestClusterSpec, bool),
) {
    let mut world = settled(cluster("g").with(|spec| set(spec, false)).build());
    assert_eq!(reason(&world.dry_run().1, type_), None);
    world.edit(|guest| set(&mut guest.spec, true));
    world.reconcile(ReconcileFault::None);
    assert!(reason(&world.dry_run().1, type_).is_some());
    world.edit(|guest| set(&mut guest.spec, false));
    assert_eq!(reason(&world.dry_run().1, type_), Some(off));
}

#[test]
fn invalid_spec_adds_none() {
    let mut guest = cluster("g").build();
    guest.spec.control_plane.machine.memory = "plenty".to_owned();
    let errors = Desired::parse(&guest, &Settings::default()).unwrap_err();
    let now = k8s_openapi::jiff::Timestamp::UNIX_EPOCH;
    let status = report::invalid(
        &guest.clone().into(),
        &errors,
        &GuestClusterStatus::default(),
        now,
    );
    assert_eq!(reason(&status, "Ready"), Some("InvalidSpec"));
    assert_eq!(reason(&status, "VolumesReady"), None);
}
