//! Version checks when kubelets and API servers differ.

use guestcluster_api::Reason;
use guestcluster_planner::Desired;
use guestcluster_planner::decide::is_minor_upgrade;
use guestcluster_planner::desired::Settings;
use guestcluster_planner::observed::Probe;
use rstest::rstest;

use super::{prod, settled};

/// The API servers run v1.36.3.
#[rstest]
#[case::older_kubelet("v1.35.4", "v1.35.4")]
#[case::vendor_suffix("v1.36.5+vendor.1", "v1.36.4")]
fn rejects_downgrade(#[case] kubelet: &str, #[case] version: &str) {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        version.clone_into(&mut cluster.spec.version);
        for machine in &mut cluster
            .status
            .get_or_insert_default()
            .control_plane
            .machines
        {
            machine.version = Some(kubelet.to_owned());
        }
    });
    let (plan, _) = world.dry_run();
    assert_eq!(plan.actions, []);
    assert_eq!(plan.holds[0].reason, Reason::VersionSkew);
}

/// A guest that has always had an older image can still replace its machines.
#[rstest]
#[case("v1.36.3", false)]
#[case("v1.36.4", false)]
#[case("v1.37.2", true)]
fn only_minor_upgrade_requires_matching_image(#[case] version: &str, #[case] expected: bool) {
    let mut observed = settled(prod().build()).observe();
    if let Probe::Known(guest) = &mut observed.guest {
        for node in guest.nodes.values_mut() {
            "v1.35.4".clone_into(&mut node.kubelet_version);
        }
    }
    let cluster = prod()
        .with(|spec| version.clone_into(&mut spec.version))
        .build();
    let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
    assert_eq!(is_minor_upgrade(&desired, &observed), expected);
}
