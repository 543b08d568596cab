//! What status makes of the MTU check's log.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::mtu::Measurement;
use guestcluster_planner::model::observed::Probe;
use guestcluster_planner::{manifests, report};
use guestcluster_simulator::build::cluster;
use rstest::rstest;

use super::settled;
use super::spec::{assert_has, condition};

#[rstest]
#[case::verified(
    "prod-cp-1 1400 prod-cp-2=1400 prod-cp-3=1400",
    "True PathVerified",
    Some(1400)
)]
#[case::smallest_path(
    "prod-cp-1 1400 prod-cp-2=1390 prod-cp-3=1300",
    "mtu.machine to 1300",
    Some(1300)
)]
#[case::small_and_silent("prod-cp-1 1400 prod-cp-2=900", "False PathMtuTooSmall", Some(900))]
#[case::silent(
    "prod-cp-1 1400 prod-cp-2=1400",
    "Unknown Pending: No answer",
    Some(1400)
)]
#[case::unknown_peers(
    "prod-cp-1 1400 other=900 prod-cp-2=x",
    "Unknown Pending: No answer",
    None
)]
#[case::not_a_result("sh: ping: not found", "Unknown Pending: Waiting", None)]
fn reports_the_path_mtu(#[case] line: &str, #[case] expected: &str, #[case] path: Option<u16>) {
    let guest = cluster("prod")
        .control_plane(3)
        .with(|spec| spec.network.mtu.verify = true)
        .build();
    let desired = Desired::parse(&guest, &Settings::default()).unwrap();
    let world = settled(guest);
    let ((plan, previous), mut observed) = (world.dry_run(), world.observe());
    observed.mtu = Measurement::parse(line, &observed).map_or(Probe::NotProbed, Probe::Known);
    let status = report::status(&desired, &observed, &plan, &previous, world.now());
    assert_has(&condition(&status, "MTUVerified"), expected);
    assert_has(&condition(&status, "Ready"), "True");
    assert_eq!(status.mtu.and_then(|mtu| mtu.path), path);

    observed.mtu = Probe::Unreachable("timeout".to_owned());
    let later = report::status(&desired, &observed, &plan, &status, world.now());
    assert_eq!(
        condition(&later, "MTUVerified"),
        "Unknown MtuCheckFailed: timeout"
    );
    assert_eq!(later.mtu, status.mtu);
}

#[rstest]
#[case(None, "mtu: 1450")]
#[case(Some(1300), "mtu: 1300")]
fn the_sites_mtu_is_a_default_that_replaces_no_machine(
    #[case] own: Option<u16>,
    #[case] expected: &str,
) {
    let guest = cluster("prod")
        .with(|spec| spec.network.mtu.machine = own)
        .build();
    let [before, after] = [None, Some(1450)].map(|infra_pod_mtu| {
        let desired = Desired::parse(
            &guest,
            &Settings {
                infra_pod_mtu,
                ..Settings::default()
            },
        )
        .unwrap();
        manifests::virtual_machine(&desired, &desired.pools[0], "prod-cp-1", None).body
    });
    assert_eq!(before["metadata"], after["metadata"]);
    assert_has(&after.to_string(), expected);
}
