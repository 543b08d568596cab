//! A frozen guest with an edit that waits must behave like its twin without it.

use std::collections::BTreeMap;

use guestcluster_api::defaults::Defaults;
use guestcluster_planner::fleet::upkeep::rollout_progress;
use serde_json::{Value, json};

use super::compare::{Findings, differences};
use super::guest::{fresh, spec, split};
use super::{Edit, Origin};
use crate::pairs::{Operation, run, settle};
use crate::world::{Contents, ELASTIC_POOL, ReconcileFault, Step, World};

/// Returns where the edit can be made, if it waits. Scaling, the removal of a provider, and writing out
/// a default do not.
pub(super) fn origins(edit: &Edit) -> Vec<Origin> {
    let [had, has] =
        [&edit.before, &edit.after].map(|spec| !spec["controlPlane"]["oidc"].is_null());
    let [old, new] = [&edit.before, &edit.after].map(|json| spec(json).workers.len());
    let filled = |json| Defaults::for_new_guest(&spec(json)).filled(&spec(json));
    if !super::circumstance::replaces_machines(edit)
        || filled(&edit.before) == filled(&edit.after)
        || edit.is_refused()
        || (had && !has)
        || old != new
    {
        return Vec::new();
    }
    let in_class = (split(&edit.before)[0] == split(&edit.after)[0]).then_some(Origin::Class);
    [Origin::Guest].into_iter().chain(in_class).collect()
}

/// Applies a spec and freezes the guest. It takes a revision as if its window had just closed.
fn freeze_with(world: &mut World, json: &Value, origin: Origin) {
    let mut own = json.clone();
    if origin == Origin::Class {
        let [tenant, template, worker] = split(json);
        world.set_templates(template, worker);
        own = tenant;
    }
    world.edit(|cluster| cluster.spec = spec(&own));
    if origin == Origin::Guest || !json["classRef"].is_null() {
        world.offer_named_class();
    }
    world.step(Step::CloseWindow(true));
    if origin == Origin::Class {
        world.take_revision();
    }
    settle(world);
}

/// Returns both clusters and what alerts read, without the report of a wait and its images.
fn behaviour(world: &World) -> Contents {
    let mut all = world.contents();
    all.retain(|path, _| !path.starts_with("DataVolume guest-image-"));
    for (name, idle) in [("status UpToDate", "True"), ("status Reconciling", "False")] {
        for value in all.get_mut(name).into_iter().flatten() {
            *value = value.replace("False AwaitingWindow", &format!("{idle} Settled"));
        }
    }
    let is_timed = world
        .in_force()
        .is_some_and(|own| rollout_progress(&own).is_some());
    all.insert("rollout is timed".to_owned(), vec![is_timed.to_string()]);
    all.insert("machines".to_owned(), world.running());
    all
}

/// Makes the edit during a freeze, ends the freeze, and returns what changed in between.
pub(super) fn wait(world: &mut World, edit: &Edit, origin: Origin) -> Vec<String> {
    freeze_with(world, &edit.before, origin);
    let before = behaviour(world);
    freeze_with(world, &edit.after, origin);
    let changes = differences(&behaviour(world), &before).into_iter();
    world.step(Step::CloseWindow(false));
    changes.map(|line| format!("meanwhile, {line}")).collect()
}

/// Adds the pools that operations act on.
fn with_pools(json: &Value, origin: Origin) -> Value {
    let mut json: Value = json
        .to_string()
        .replace("[w]", "[general]")
        .parse()
        .unwrap();
    let pools = json["workers"].as_array_mut().unwrap();
    for pool in pools.iter_mut().filter(|pool| pool["name"] == "w") {
        pool["name"] = json!("general");
    }
    let elastic =
        json!({ "name": ELASTIC_POOL, "replicas": 0, "autoscaling": { "maxReplicas": 3 } });
    pools.extend((origin == Origin::Guest).then_some(elastic));
    json
}

/// A guest at one point of an operation.
struct Stage {
    name: &'static str,
    behaviour: Contents,
    violation: Option<String>,
}

impl Stage {
    fn of(name: &'static str, world: &World) -> Self {
        Self {
            name,
            behaviour: behaviour(world),
            violation: world.violations().first().cloned(),
        }
    }
}

/// Returns the guest after the operation, after its undo, and after an undo during its first drain.
fn play(world: &mut World, operation: Operation) -> Vec<Stage> {
    let undo = |name, world: &mut World| {
        operation.undo().iter().for_each(|step| world.step(*step));
        settle(world);
        Stage::of(name, world)
    };
    operation.start().iter().for_each(|step| world.step(*step));
    world.reconcile(ReconcileFault::None);
    let mut draining = None;
    run(world, |world, plan| {
        if plan
            .actions
            .iter()
            .any(|action| action.kind() == "SetDrain")
        {
            draining.get_or_insert_with(|| world.clone());
        }
    });
    let mut all = vec![Stage::of("done", world)];
    if !operation.undo().is_empty() {
        all.push(undo("undone", world));
        all.extend(draining.map(|mut world| undo("cancelled", &mut world)));
    }
    all
}

/// Returns the twin for an operation. One that shrinks or changes a pool queues behind any edit that
/// waits, so its twin gets an unrelated one.
fn expecting(twin: &World, operation: Operation) -> World {
    let mut world = twin.clone();
    if matches!(
        operation,
        Operation::ScaleDown | Operation::EndAutoscaling | Operation::FleetRollout
    ) {
        world.edit(|guest| {
            let flags = &mut guest.spec.control_plane.scheduler.extra_args;
            flags.insert("vmodule".to_owned(), "twin=2".to_owned());
        });
        settle(&mut world);
    }
    world
}

/// The frozen guests, and what operations do to those without an edit.
#[derive(Default)]
pub(super) struct Twins {
    frozen: BTreeMap<String, World>,
    played: BTreeMap<(String, Operation), Vec<Stage>>,
}

impl Twins {
    /// Returns what went wrong, and the guest with the edit.
    pub(super) fn compare(
        &mut self,
        edit: &Edit,
        operation: Operation,
        origin: Origin,
    ) -> (Findings, World) {
        let [before, after] = [&edit.before, &edit.after].map(|json| with_pools(json, origin));
        let key = format!("{origin:?} {before}");
        let twin = self.frozen.entry(key.clone()).or_insert_with(|| {
            let mut world = fresh(&before);
            freeze_with(&mut world, &before, origin);
            world
        });
        let expected = self
            .played
            .entry((key, operation))
            .or_insert_with(|| play(&mut expecting(twin, operation), operation));
        let mut world = twin.clone();
        world.set_logging(true);
        freeze_with(&mut world, &after, origin);
        let actual = play(&mut world, operation);
        let mut findings = Findings::default();
        let [had, wanted] = [&actual, &*expected]
            .map(|stages| stages.iter().map(|stage| stage.name).collect::<Vec<_>>());
        if had != wanted {
            let line = format!("the stages are {had:?}, expected {wanted:?}");
            findings.differences.push(line);
        }
        for (actual, expected) in actual.iter().zip(&*expected) {
            let lines = differences(&actual.behaviour, &expected.behaviour).into_iter();
            let lines = lines.map(|line| format!("{}: {line}", actual.name));
            findings.differences.extend(lines);
        }
        let stages = actual.iter().chain(&*expected);
        findings
            .faults
            .extend(stages.filter_map(|stage| stage.violation.clone()));
        findings.faults.dedup();
        (findings, world)
    }
}
