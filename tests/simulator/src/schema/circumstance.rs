//! When an edit is made, and what must hold afterwards.

use std::collections::BTreeMap;
use std::rc::Rc;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::updates::{Effect, KUBE_PROXY};
use guestcluster_planner::facts::machines::POST_COMMANDS_PERIOD;
use serde_json::Value;

use super::compare::{Findings, differences, losses};
use super::guest::{apply, finish, fresh, is_finished, running, spec, split};
use super::{Edit, waiting};
use crate::pairs::{Operation, run, settle};
use crate::world::{Contents, Fault, RestoreKind, Step, World};

/// When an edit is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Circumstance {
    /// While the guest runs.
    Plain,
    /// While it is hibernated.
    Hibernated,
    /// In the manifest that takes an orphaned guest back.
    Orphaned,
    /// Between a backup and its restore.
    Restored,
    /// Between a backup and the guest's recreation from it.
    Recreated,
    /// It is reverted after half of its writes.
    Reverted,
    /// No new machine can start for a while, and the old ones restart meanwhile.
    Blocked,
    /// In a revision of the guest's class, which is rolled out.
    Revised,
    /// While the guest is frozen, and until that ends.
    Waiting(Origin),
    /// While it is frozen, before an operation and its undo.
    Beside(Operation, Origin),
}

/// Where a waiting edit is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// In the guest's spec.
    Guest,
    /// In a revision of its class.
    Class,
}

/// Whether the edit needs a promotion.
pub(super) fn replaces_machines(edit: &Edit) -> bool {
    matches!(
        Effect::of(&edit.field),
        Some(Effect::Rollout | Effect::OneWay)
    ) && edit.field != KUBE_PROXY
}

impl Circumstance {
    /// Returns those in which the edit can be made.
    pub fn of(edit: &Edit) -> Vec<Self> {
        if edit.is_refused() {
            return vec![Self::Orphaned];
        }
        let mut all = vec![
            Self::Plain,
            Self::Hibernated,
            Self::Orphaned,
            Self::Restored,
            Self::Recreated,
        ];
        all.extend(edit.is_reversible().then_some(Self::Reverted));
        all.extend(replaces_machines(edit).then_some(Self::Blocked));
        all.extend((split(&edit.before)[0] == split(&edit.after)[0]).then_some(Self::Revised));
        all.extend(waiting::origins(edit).into_iter().map(Self::Waiting));
        all
    }

    /// Returns one for each operation, if the edit waits.
    pub fn beside_operations(edit: &Edit) -> Vec<Self> {
        // Its undo would end the wait.
        let operations = Operation::ALL
            .iter()
            .filter(|own| **own != Operation::CloseWindow);
        let of = |origin| {
            operations
                .clone()
                .map(move |own| Self::Beside(*own, origin))
        };
        waiting::origins(edit).into_iter().flat_map(of).collect()
    }
}

/// Runs cases, which share their fresh guests.
#[derive(Default)]
pub struct Run {
    fresh: BTreeMap<String, Rc<(World, Contents)>>,
    twins: waiting::Twins,
    /// What went wrong in the current case.
    findings: Findings,
}

impl Run {
    fn fresh(&mut self, spec: &Value) -> Rc<(World, Contents)> {
        Rc::clone(self.fresh.entry(spec.to_string()).or_insert_with(|| {
            let world = fresh(spec);
            let contents = world.contents();
            Rc::new((world, contents))
        }))
    }

    fn ensure(&mut self, holds: bool, problem: &str) {
        self.findings
            .faults
            .extend((!holds).then(|| problem.to_owned()));
    }

    /// Returns what went wrong, and the guest.
    pub fn case(&mut self, edit: &Edit, circumstance: Circumstance) -> (Findings, World) {
        if let Circumstance::Beside(operation, origin) = circumstance {
            return self.twins.compare(edit, operation, origin);
        }
        let mut world = self.fresh(&edit.before).0.clone();
        world.set_logging(true);
        if apply(&mut world, spec(&edit.before)) {
            settle(&mut world);
        }
        match circumstance {
            Circumstance::Plain | Circumstance::Restored | Circumstance::Recreated => {
                apply(&mut world, spec(&edit.after));
                settle(&mut world);
            }
            Circumstance::Hibernated => self.hibernate(&mut world, edit),
            Circumstance::Orphaned => self.orphan(&mut world, edit),
            Circumstance::Reverted => go_halfway(&mut world, edit),
            Circumstance::Revised => revise(&mut world, edit),
            Circumstance::Waiting(origin) | Circumstance::Beside(_, origin) => self
                .findings
                .differences
                .extend(waiting::wait(&mut world, edit, origin)),
            Circumstance::Blocked => self.block(&mut world, edit),
        }
        let is_reverted = circumstance == Circumstance::Reverted || edit.is_refused();
        let last = if is_reverted {
            &edit.before
        } else {
            &edit.after
        };
        let is_edited = !matches!(
            circumstance,
            Circumstance::Revised | Circumstance::Waiting(Origin::Class)
        ) && apply(&mut world, running(last));
        if is_edited || !is_finished(&world) {
            finish(&mut world);
        }
        if matches!(
            circumstance,
            Circumstance::Restored | Circumstance::Recreated
        ) {
            self.restore(&mut world, circumstance);
        }
        self.compare_with_fresh(&world, last);
        (std::mem::take(&mut self.findings), world)
    }

    fn compare_with_fresh(&mut self, world: &World, last: &Value) {
        self.findings
            .faults
            .extend(world.violations().first().cloned());
        if is_finished(world) {
            let expected = self.fresh(last);
            self.findings
                .faults
                .extend(world.unfinished_work().map(str::to_owned));
            self.findings
                .differences
                .extend(differences(&world.contents(), &expected.1));
        } else {
            let (plan, _) = world.dry_run();
            let (cause, action) = (plan.blockers.first(), plan.actions.first());
            self.findings.faults.push(format!(
                "the guest does not settle: {:?} {:?}",
                cause.map(|blocker| &blocker.message),
                action.map(guestcluster_planner::model::action::Action::id)
            ));
        }
    }

    fn hibernate(&mut self, world: &mut World, edit: &Edit) {
        // A hibernation waits for postKubeadmCommands that may still run.
        world.skip(POST_COMMANDS_PERIOD);
        for spec in [running(&edit.before), spec(&edit.after)] {
            apply(
                world,
                GuestClusterSpec {
                    hibernated: true,
                    ..spec
                },
            );
            settle(world);
            self.ensure(world.running().is_empty(), "a hibernated guest runs");
        }
    }

    fn orphan(&mut self, world: &mut World, edit: &Edit) {
        world.edit(|cluster| {
            (cluster.spec.paused, cluster.spec.deletion.protected) = (false, Some(false));
        });
        world.step(Step::Orphan);
        let is_new = world.run_until(10, |world, _| {
            world.cluster().is_some_and(|own| own.status.is_none())
        });
        self.ensure(is_new, "the guest is not orphaned");
        apply(world, spec(&edit.after));
        settle(world);
        if edit.is_refused() {
            let is_refused = world.is_changing_owner() && world.is_true(ConditionType::Stalled);
            self.ensure(is_refused, "a take-back changes an immutable field");
        }
    }

    fn restore(&mut self, world: &mut World, circumstance: Circumstance) {
        if circumstance == Circumstance::Recreated {
            *world = world.recreated().unwrap();
        } else {
            world.step(Step::Restore(RestoreKind::Plain));
        }
        finish(world);
        self.ensure(
            world.completed_restores() > 0,
            "the restore does not complete",
        );
    }

    fn block(&mut self, world: &mut World, edit: &Edit) {
        let (before, machines) = (self.fresh(&edit.before), world.running());
        world.set(Fault::ClonesHang, true);
        apply(world, spec(&edit.after));
        settle(world);
        for machine in &machines {
            world.power_cycle(machine);
        }
        settle(world);
        // A pool that is removed needs no new machine.
        if !world.is_up_to_date() {
            self.findings
                .differences
                .extend(losses(&world.contents(), &before.1));
        }
        world.set(Fault::ClonesHang, false);
    }
}

fn revise(world: &mut World, edit: &Edit) {
    let [tenant, template, worker] = split(&edit.before);
    world.edit(|cluster| cluster.spec = spec(&tenant));
    world.set_templates(template, worker);
    let [_, template, worker] = split(&edit.after);
    world.roll_out(template, worker);
    finish(world);
}

fn go_halfway(world: &mut World, edit: &Edit) {
    apply(world, spec(&edit.after));
    let mut states = Vec::new();
    run(world, |world, plan| {
        states.extend((!plan.actions.is_empty()).then(|| world.clone()));
    });
    if !states.is_empty() {
        *world = states.swap_remove((states.len() - 1) / 2);
    }
}
