//! Edits that take several revisions. The simulator checks at each action that the machines work together.

#![cfg(test)]

mod minors;
mod settings;

use std::collections::BTreeSet;

use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::fleet::preview::{Change, Operation, Preview, preview};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::revision::steps::describe;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::{Step, World};

use super::spec::{assert_has, condition};

const MAX_TICKS: u32 = 3000;

fn guest(members: i32, edit: impl FnOnce(&mut GuestClusterSpec)) -> World {
    let guest = cluster("prod").control_plane(members).workers("general", 2);
    let mut world = super::world(guest.with(edit).build()).with_controllers();
    finish(&mut world);
    world
}

fn finish(world: &mut World) {
    let is_done = |world: &World| {
        world.is_ready() && world.is_up_to_date() && world.is_idle() && !world.has_plain_text()
    };
    let is_finished = world.run_until(MAX_TICKS, |world, _| is_done(world));
    assert!(
        is_finished,
        "{}\n{:#?}",
        world.log(),
        world.status().conditions
    );
    assert_eq!(world.violations(), [""; 0], "{}", world.log());
}

fn running(world: &World) -> String {
    describe(&world.in_force().unwrap().running)
}

/// Finishes the edit, and returns each revision with the guest in the middle of its first replacement.
fn stages(world: &mut World) -> Vec<(String, World)> {
    let mut all: Vec<(String, World)> = Vec::new();
    let mut before = BTreeSet::from_iter(world.running());
    for _ in 0..MAX_TICKS {
        world.run_until(1, |_, _| false);
        let name = running(world);
        if all.last().is_some_and(|(last, _)| *last == name) {
            before = BTreeSet::from_iter(world.running());
        } else if world
            .running()
            .iter()
            .any(|own| !before.contains(own) && world.has_node(own))
        {
            all.push((name, world.clone()));
        }
        if world.is_up_to_date()
            && world.status().observed_generation == world.cluster().unwrap().metadata.generation
        {
            break;
        }
    }
    finish(world);
    all
}

fn names(stages: &[(String, World)]) -> Vec<&str> {
    stages.iter().map(|(name, _)| &**name).collect()
}

/// Returns how many control-plane machines and workers the guest has ever had.
fn ordinals(world: &World) -> (u32, u32) {
    let status = world.status();
    (
        status.control_plane.last_ordinal,
        status.workers[0].last_ordinal,
    )
}

fn assert_waits(world: &mut World, type_: &str, text: &str) {
    settle(world);
    assert_has(&condition(&world.status(), type_), text);
}

/// Fails each host in turn, and loses the status, in copies of the guest.
fn survives_faults(world: &World) {
    for host in 0..4 {
        let mut world = world.clone();
        world.step(Step::KillHost(host));
        world.run_until(200, |_, _| false);
        world.step(Step::ReviveHost(host));
        finish(&mut world);
    }
    for step in [Step::LoseStatus, Step::Orphan] {
        let mut world = world.clone();
        world.step(step);
        world.run_until(10, |_, _| false);
        finish(&mut world);
    }
}

/// Returns what `plan` shows for an edit.
fn planned(world: &World, edit: impl FnOnce(&mut GuestClusterSpec)) -> Preview {
    let mut edited = world.cluster().unwrap().clone();
    edit(&mut edited.spec);
    let [current, desired] = [
        world.in_force().unwrap(),
        ResolvedGuest::as_promoted(edited),
    ]
    .map(|own| Desired::of(&own, &Settings::default()).unwrap());
    let change = Change {
        current: Some(&current),
        desired: &desired,
        status: &world.status(),
        observed: Some(&world.observe()),
    };
    preview(&change, world.now())
}

fn created(preview: &Preview) -> (usize, usize) {
    let new = preview
        .steps
        .iter()
        .filter(|own| own.action == Operation::Create);
    let (members, workers): (Vec<_>, Vec<_>) = new.partition(|own| own.pool == "cp");
    (members.len(), workers.len())
}
