//! Edits of a pool's labels and taints.

use guestcluster_planner::facts::node_update::parse_taint;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::node_update::NodeUpdate;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;

use super::spec::{assert_has, condition};
use super::{MAX_TICKS, settled, until, world};

const NODE: &str = "prod-w-1";

fn set_taints(world: &mut World, taints: &[&str]) {
    let taints = taints.iter().copied().filter_map(parse_taint).collect();
    world.edit(|cluster| cluster.spec.workers[0].taints = taints);
}

fn settled_taints(world: &mut World) -> Vec<String> {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    let node = world.node_mut(NODE).into_iter();
    node.flat_map(|node| node.full_taints.clone()).collect()
}

#[test]
fn taints_follow_the_pool_and_foreign_ones_stay() {
    const FOREIGN: &str = "z=:NoSchedule";
    let mut world = settled(cluster("prod").workers("w", 1).build());
    world
        .node_mut(NODE)
        .unwrap()
        .full_taints
        .insert(FOREIGN.to_owned());
    for taints in [
        &["a=1:NoSchedule"][..],
        &["a=2:NoSchedule"],
        &["a=2:NoExecute"],
        &[],
    ] {
        set_taints(&mut world, taints);
        assert_has(&condition(&world.dry_run().1, "UpToDate"), "False");
        assert_eq!(settled_taints(&mut world), [taints, &[FOREIGN]].concat());
    }
}

#[test]
fn removes_only_labels_that_came_from_the_pool() {
    let label = |key: &str| [(key.to_owned(), "x".to_owned())];
    let guest = cluster("prod").workers("w", 1);
    let mut world = settled(
        guest
            .with(|spec| spec.workers[0].labels = label("ours").into())
            .build(),
    );
    world.node_mut(NODE).unwrap().labels.extend(label("theirs"));
    world.edit(|cluster| cluster.spec.workers[0].labels.clear());
    assert!(world.run_until_settled(MAX_TICKS));
    let labels = &world.node_mut(NODE).unwrap().labels;
    assert!(labels.contains_key("theirs") && !labels.contains_key("ours"));
}

#[test]
fn edit_reaches_a_machine_that_is_still_booting() {
    let mut world = world(cluster("prod").workers("w", 1).build());
    set_taints(&mut world, &["old=:NoSchedule"]);
    until(&mut world, |world| world.observe().vms.contains_key(NODE));
    set_taints(&mut world, &["new=:NoSchedule"]);
    assert_eq!(settled_taints(&mut world), ["new=:NoSchedule"]);
}

#[test]
fn node_of_an_older_operator_is_only_annotated() {
    let mut world = settled(cluster("prod").workers("w", 1).build());
    set_taints(&mut world, &["a=:NoExecute"]);
    let mut observed = world.observe();
    for secret in observed.secrets.values_mut() {
        secret.from_pool = None;
    }
    let update = NodeUpdate {
        node: NODE.to_owned(),
        from_pool: "a=:NoExecute".to_owned(),
        ..NodeUpdate::default()
    };
    assert_eq!(
        world.dry_run_with(&observed).0.actions,
        [Action::UpdateNode(update)]
    );
}

const OUTDATED: &str = "guestcluster.dev/outdated=:PreferNoSchedule";

fn tainted_nodes(world: &World) -> Vec<String> {
    let observed = world.observe();
    let nodes = observed
        .guest
        .known()
        .into_iter()
        .flat_map(|guest| &guest.nodes);
    let tainted = nodes.filter(|(_, node)| node.full_taints.contains(OUTDATED));
    tainted.map(|(name, _)| name.clone()).collect()
}

#[test]
fn only_outdated_nodes_are_tainted_and_only_until_they_are_replaced() {
    let mut world = settled(cluster("prod").workers("w", 2).build());
    world.edit(|cluster| cluster.spec.workers[0].machine.cpu += 1);
    until(&mut world, |world| {
        world.observe().vms.contains_key("prod-w-3")
    });
    assert_eq!(tainted_nodes(&world), [NODE, "prod-w-2"]);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(tainted_nodes(&world), [""; 0]);
}

#[test]
fn reverting_an_edit_removes_the_outdated_taint() {
    let mut world = settled(cluster("prod").workers("w", 1).build());
    world.edit(|cluster| cluster.spec.workers[0].machine.cpu += 1);
    until(&mut world, |world| tainted_nodes(world) == [NODE]);
    world.edit(|cluster| cluster.spec.workers[0].machine.cpu -= 1);
    assert_eq!(settled_taints(&mut world), [""; 0]);
    assert!(world.node_mut(NODE).is_some());
}
