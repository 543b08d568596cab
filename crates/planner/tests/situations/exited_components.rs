//! A component exits on a new machine while kubeadm still waits for it.

use guestcluster_api::quoted::omit;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::world::World;
use rstest::rstest;

use super::{prod, settled, until, world};

const QUOTE: &str = "kube-apiserver exited: «Error: unknown flag: --no-such-flag»";

fn until_booting(world: &mut World, machine: &str) {
    until(world, |world| {
        world.observe().consoles.contains_key(machine)
    });
}

fn with_exit(world: &World, machine: &str) -> Observed {
    let mut observed = world.observe();
    let lines = [
        "warning: registryMirrors may be ignored",
        "kubeadm join started",
        "warning: etcd exited: an earlier, transient failure",
        "warning: kube-apiserver exited: Error: unknown flag: --no-such-flag",
    ];
    let lines = lines.map(|line| format!("guestcluster: {line}"));
    observed.consoles.insert(machine.to_owned(), lines.into());
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.remove(machine);
    }
    observed
}

#[rstest]
#[case::control_plane("prod-cp-4")]
#[case::worker("prod-general-2")]
fn rollout_quotes_the_component(#[case] machine: &str) {
    let mut world = settled(prod().build());
    world.edit(|cluster| match machine {
        "prod-cp-4" => cluster.spec.control_plane.machine.cpu = 5,
        _ => cluster.spec.workers[0].machine.cpu = 5,
    });
    until_booting(&mut world, machine);
    let (_, status) = world.dry_run_with(&with_exit(&world, machine));
    let quotes = status
        .conditions
        .iter()
        .filter(|c| c.message.contains(QUOTE));
    let quotes: Vec<_> = quotes.map(|c| c.type_.as_str()).collect();
    assert!(quotes.contains(&"Reconciling"), "{:#?}", status.conditions);
}

#[test]
fn corrected_spec_removes_the_surge_machine_at_once() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    until(&mut world, |world| {
        let machines = world.status().control_plane.machines;
        machines.iter().any(|machine| machine.leaving.is_some())
    });
    until_booting(&mut world, "prod-cp-4");
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 6);
    let (plan, _) = world.dry_run_with(&with_exit(&world, "prod-cp-4"));
    let removed: Vec<_> = plan.removals.unwrap_or_default().into_keys().collect();
    assert_eq!(removed, ["prod-cp-4"]);
}

#[test]
fn corrected_spec_replaces_the_first_machine_at_once() {
    let mut world = world(prod().build());
    until_booting(&mut world, "prod-cp-1");
    let phase = |world: &World| {
        let (_, status) = world.dry_run_with(&with_exit(world, "prod-cp-1"));
        status.control_plane.machines[0].phase.clone()
    };
    assert_eq!(phase(&world), "Booting");
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    assert_eq!(phase(&world), "Failed");
}

#[rstest]
#[case("guestcluster: warning: reworded: SECRET")]
#[case("guestcluster: warning: postKubeadmCommands reworded: SECRET")]
#[case("SECRET\nguestcluster: | » SECRET\nguestcluster: bootstrap failed: a step: SECRET")]
fn console_output_is_marked(#[case] console: &str) {
    let mut world = world(prod().build());
    until_booting(&mut world, "prod-cp-1");
    let mut observed = world.observe();
    let lines = console.lines().map(str::to_owned).collect();
    observed.consoles.insert("prod-cp-1".to_owned(), lines);
    let status = format!("{:#?}", world.dry_run_with(&observed).1);
    assert!(status.contains("SECRET"), "{status}");
    for line in status.lines() {
        assert!(!omit(line).contains("SECRET"), "{line}");
    }
}
