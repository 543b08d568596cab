//! Node roles and taints for each topology.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::Topology;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Probe;
use guestcluster_planner::plan::plan;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;

/// Returns the role labels planned for an unmarked control-plane Node, and whether it is tainted.
fn marks(topology: Topology) -> (Vec<String>, bool) {
    let cluster = cluster("prod")
        .control_plane(3)
        .with(|spec| spec.topology = topology);
    let mut world = World::new(7, cluster.build());
    assert!(world.run_until_settled(1000), "{}", world.log());
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        let node = guest.nodes.get_mut("prod-cp-2").unwrap();
        node.labels.clear();
        node.taints.clear();
    }
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let plan = plan(&desired, &observed, &world.status(), world.now());
    let labelled = plan.actions.iter().find_map(|action| match action {
        Action::LabelNode {
            labels,
            taint_control_plane,
            ..
        } => Some((labels, *taint_control_plane)),
        _ => None,
    });
    let (labels, tainted) = labelled.unwrap();
    let roles = labels.keys().filter(|key| key.starts_with("node-role"));
    (roles.cloned().collect(), tainted)
}

#[test]
fn converged_node_has_both_roles_and_no_taint() {
    let roles = [
        "node-role.kubernetes.io/control-plane",
        "node-role.kubernetes.io/worker",
    ];
    let both = roles.map(str::to_owned).to_vec();
    assert_eq!(marks(Topology::Converged), (both, false));
}

#[test]
fn taints_dedicated_control_plane_node() {
    let role = vec!["node-role.kubernetes.io/control-plane".to_owned()];
    assert_eq!(marks(Topology::Dedicated), (role, true));
}
