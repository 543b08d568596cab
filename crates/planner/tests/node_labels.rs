//! Topology labels on guest Nodes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{GuestNode, Observed, Probe};
use guestcluster_planner::plan::plan;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;

const NODE: &str = "prod-cp-2";

type Changes = BTreeMap<String, Option<String>>;

/// Returns the label changes planned for [`NODE`] after `edit` is applied to a settled guest.
fn changes(edit: impl FnOnce(&mut Observed)) -> Changes {
    let mut world = World::new(7, cluster("prod").control_plane(3).build());
    assert!(world.run_until_settled(1000), "{}", world.log());
    let mut observed = world.observe();
    edit(&mut observed);
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let plan = plan(&desired, &observed, &world.status(), world.now());
    let labelled = plan.actions.into_iter().find_map(|action| match action {
        Action::LabelNode { node, labels, .. } if node == NODE => Some(labels),
        _ => None,
    });
    labelled.unwrap_or_default()
}

fn node(observed: &mut Observed) -> &mut GuestNode {
    let Probe::Known(guest) = &mut observed.guest else {
        unreachable!("a settled guest is reachable");
    };
    guest.nodes.get_mut(NODE).unwrap()
}

/// Moves the VMI of [`NODE`] to `host`, and sets that host's zone.
fn runs_on(observed: &mut Observed, host: &str, zone: Option<&str>) {
    observed.vmis.get_mut(NODE).unwrap().host = Some(host.to_owned());
    let known = observed
        .infra
        .hosts
        .iter_mut()
        .find(|known| known.name == host);
    let labels = &mut known.unwrap().labels;
    labels.remove(labels::ZONE);
    labels.extend(zone.map(|zone| (labels::ZONE.to_owned(), zone.to_owned())));
}

fn expected<const N: usize>(labels: [(&str, Option<&str>); N]) -> Changes {
    labels
        .map(|(key, value)| (key.to_owned(), value.map(str::to_owned)))
        .into()
}

#[test]
fn labels_node_with_host_zone_and_vm() {
    let changed = changes(|observed| {
        runs_on(observed, "host-4", Some("west"));
        node(observed).labels.clear();
    });
    for (key, value) in [
        (labels::NODE_HOST, "host-4"),
        (labels::NODE_ZONE, "west"),
        (labels::ZONE, "west"),
        (labels::NODE_VM, NODE),
    ] {
        assert_eq!(changed[key].as_deref(), Some(value), "{key}");
    }
}

#[test]
fn skips_unchanged_node() {
    assert_eq!(changes(|_| {}), Changes::new());
}

#[test]
fn updates_labels_after_move() {
    let changed = changes(|observed| runs_on(observed, "host-4", Some("west")));
    let moved = expected([
        (labels::NODE_HOST, Some("host-4")),
        (labels::NODE_ZONE, Some("west")),
        (labels::ZONE, Some("west")),
    ]);
    assert_eq!(changed, moved);
}

#[test]
fn removes_stale_zone() {
    let changed = changes(|observed| runs_on(observed, "host-4", None));
    let moved = expected([
        (labels::NODE_HOST, Some("host-4")),
        (labels::NODE_ZONE, None),
        (labels::ZONE, None),
    ]);
    assert_eq!(changed, moved);
}

#[test]
fn removes_labels_of_stopped_machine() {
    let changed = changes(|observed| observed.vmis.get_mut(NODE).unwrap().host = None);
    let off = [labels::NODE_HOST, labels::NODE_ZONE, labels::ZONE].map(|key| (key, None));
    assert_eq!(changed, expected(off));
}

#[test]
fn keeps_user_set_zone() {
    let changed = changes(|observed| {
        runs_on(observed, "host-4", Some("west"));
        let theirs = (labels::ZONE.to_owned(), "theirs".to_owned());
        node(observed).labels.extend([theirs]);
    });
    let moved = expected([
        (labels::NODE_HOST, Some("host-4")),
        (labels::NODE_ZONE, Some("west")),
    ]);
    assert_eq!(changed, moved);
}
