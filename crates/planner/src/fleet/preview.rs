//! Predicts which machines a spec change creates and deletes.
//!
//! The planner's own sizing and selection run on a copy of the observed state until nothing is left
//! to do. Every machine that gets a host is assumed to become ready.

mod assumptions;
mod images;
mod impact;
mod losses;
mod stages;
mod state;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{names, risky_args};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use crate::facts::machines::{MachineView, Phase, recorded, recorded_pools};
use crate::facts::rollout::Cause;
use crate::facts::{Context, count, preflight, quorum};
use crate::lifecycle::disruption::{held_removals, next_removal, next_surplus};
use crate::lifecycle::scale::plan_sizes;
use crate::model::desired::{Desired, Pool};
use crate::model::disruption::DisruptionReason;
use crate::model::observed::{Infra, Observed};
use crate::model::revision::halves::must_wait;
pub use impact::UsableWorkers;
pub use losses::{Loss, losses};
use state::State;

/// A proposed change to one guest.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The stored spec; `None` for a new guest.
    pub current: Option<&'a Desired>,
    /// The proposed spec.
    pub desired: &'a Desired,
    /// The stored status.
    pub status: &'a GuestClusterStatus,
    /// The infrastructure. Without it, machines are assumed to match `current`, and to fit.
    pub observed: Option<&'a Observed>,
}

/// What happens to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Operation {
    /// It is created.
    Create,
    /// It is drained and deleted.
    Delete,
}

/// One creation or deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// What happens.
    pub action: Operation,
    /// The machine.
    pub machine: String,
    /// Its pool.
    pub pool: String,
    /// Why it happens.
    pub reason: String,
}

impl Step {
    fn delete(pool: &str, machine: &str, reason: &str) -> Self {
        Self {
            action: Operation::Delete,
            machine: machine.to_owned(),
            pool: pool.to_owned(),
            reason: reason.to_owned(),
        }
    }
}

/// The predicted course of a change.
#[derive(Clone, Debug, Default)]
pub struct Preview {
    /// Steps in order. Those of different worker pools may overlap in time.
    pub steps: Vec<Step>,
    /// The PVCs of the data disks that the steps delete.
    pub data_disks: Vec<String>,
    /// The workers that can run Pods during the steps.
    pub usable_workers: UsableWorkers,
    /// Why the change would not complete.
    pub blockers: Vec<String>,
    /// What may delay or alter the steps.
    pub notes: Vec<String>,
    /// The machines afterwards.
    pub status: GuestClusterStatus,
    /// The infrastructure afterwards, if it was observed. The scheduler may choose other hosts.
    pub infra: Option<Infra>,
}

/// Predicts the course of a change.
pub fn preview(change: &Change<'_>, now: Timestamp) -> Preview {
    let change = &Change {
        desired: &change.desired.newest(),
        ..*change
    };
    let is_new = |after: &Timestamp| {
        change
            .current
            .is_some_and(|c| c.rollout_after != Some(*after))
    };
    let postponed = change
        .desired
        .rollout_after
        .filter(|after| *after > now)
        .filter(is_new);
    let (desired, mut state) = assumptions::start(change, now);
    let mut preview = Preview::default();
    preview
        .notes
        .extend(postponed.map(|after| format!("spec.rolloutAfter takes effect at {after}")));
    preview.notes.extend(images::warnings(change));
    let waiting = change
        .current
        .filter(|_| needs_promotion(change))
        .and_then(crate::facts::revision::subject);
    preview.notes.extend(
        waiting.map(|edit| format!("{edit} already waits. The steps include what remains of it")),
    );
    let running = change.current.filter(|_| change.status.initialised);
    let old = running.map(|current| &*current.source.spec);
    preview
        .notes
        .extend(risky_args::warnings(old, &desired.source.spec));
    let now = postponed.unwrap_or(now);
    let context = Context::new(&desired, &state.observed, &state.status, now);
    preview.notes.extend(notes(change, &context));
    let stages = stages::of(change, &desired, &state, now).and_then(|stages| {
        let first = &stages[0];
        let error = match change.observed {
            Some(_) => Context::new(first, &state.observed, &state.status, now).preflight_error,
            None => preflight::skew_of(&first.version, &state.observed, &state.status),
        };
        error.map_or(Ok(stages), |error| Err(error.message))
    });
    match stages {
        _ if desired.identity.deleting => preview
            .blockers
            .push("The GuestCluster is being deleted".to_owned()),
        Err(message) => preview.blockers.push(message),
        Ok(stages) => {
            preview.steps = failed_machines(change.status);
            preview.run_stages(change.current, &stages, &mut state, now);
        }
    }
    preview.data_disks = impact::data_disks(change, &preview.steps);
    preview.usable_workers = impact::usable_workers(change, &preview.steps);
    state.forget(|machine| machine.phase == Phase::Wanted.as_str());
    preview.status = state.status;
    preview.infra = change.observed.and(Some(state.observed.infra));
    preview
}

impl Preview {
    fn run(
        &mut self,
        current: Option<&Desired>,
        desired: &Desired,
        state: &mut State,
        now: Timestamp,
    ) {
        self.finish_starts(current, desired, state, now);
        // An endpoint change can replace a machine twice.
        let machines = count(recorded(&state.status).count())
            + desired.control_plane_size()
            + desired.worker_count();
        for _ in 0..=4 * machines {
            self.blockers = state.schedule(desired);
            let context = Context::new(desired, &state.observed, &state.status, now)
                .without_creation_blockers();
            let plan = plan_sizes(&context);
            let new = desired.pools.iter().flat_map(|pool| {
                let steps = creations(&context, pool, plan.sizes[&pool.name]);
                steps.into_iter().map(move |step| (pool, step))
            });
            let new: Vec<_> = new.collect();
            if !new.is_empty() {
                let endpoint = context.endpoint;
                for (pool, step) in new {
                    state.create(desired, pool, &step.machine, endpoint.as_ref(), now);
                    state.assign(desired, pool, &step.machine, now);
                    self.steps.push(step);
                }
            } else if let Some(step) = self.next_deletion(&context) {
                state.delete(current.unwrap_or(desired), &step.pool, &step.machine);
                state.reserve_replacement(desired, &step.pool);
                self.steps.push(step);
            } else {
                self.blockers
                    .extend(plan.blockers.into_iter().map(|blocker| blocker.message));
                self.blockers.extend(held_removals(&context));
                return;
            }
        }
        self.blockers
            .push("The rollout does not end: new machines are outdated too".to_owned());
    }

    /// Lets the booting machines become ready, except those that a scale-down takes first.
    fn finish_starts(
        &mut self,
        current: Option<&Desired>,
        desired: &Desired,
        state: &mut State,
        now: Timestamp,
    ) {
        let starting = std::mem::take(&mut state.starting);
        for (pool, _) in &starting {
            let context = Context::new(desired, &state.observed, &state.status, now)
                .without_creation_blockers();
            let surplus = next_surplus(&context, pool).map(|machine| machine.name.clone());
            if let Some(name) = surplus.filter(|name| starting.iter().any(|own| own.1 == *name)) {
                state.delete(current.unwrap_or(desired), pool, &name);
                let reason = DisruptionReason::Surplus.description();
                self.steps.push(Step::delete(pool, &name, reason));
            }
        }
        for (pool, name) in &starting {
            state.set_ready(pool, name);
        }
    }

    fn next_deletion(&mut self, context: &Context<'_>) -> Option<Step> {
        let control_plane =
            next_removal(context, Role::ControlPlane).filter(|(machine, reason)| {
                let unready = quorum::unready_peer(context, machine, *reason);
                self.blockers.extend(
                    unready
                        .iter()
                        .map(|peer| format!("Deleting {} waits for {peer}", machine.name)),
                );
                unready.is_none()
            });
        let (machine, reason) = control_plane.or_else(|| next_removal(context, Role::Worker))?;
        let cause = context
            .outdated
            .get(&machine.name)
            .filter(|_| reason == DisruptionReason::Outdated);
        let mut text = cause.map_or_else(|| reason.description().to_owned(), Cause::description);
        if let Some(pool) = context.desired.pool(&machine.pool)
            && count(context.members(&pool.name).len()) <= pool.replicas
        {
            text.push_str(", before its replacement exists");
            if self
                .steps
                .iter()
                .all(|step| step.pool != pool.name || step.reason != text)
            {
                self.notes.extend(context.rollout(pool).message.clone());
            }
        }
        Some(Step::delete(&machine.pool, &machine.name, &text))
    }
}

/// Returns the deletions of failed machines, which happen whatever the change is.
fn failed_machines(status: &GuestClusterStatus) -> Vec<Step> {
    let steps = recorded_pools(status).flat_map(|(pool, machines)| {
        let failed = machines
            .iter()
            .filter(|m| m.phase == Phase::Failed.as_str());
        failed.map(move |machine| Step::delete(pool, &machine.name, "bootstrap failed"))
    });
    steps.collect()
}

/// Names the machines that bring a pool to `size`.
fn creations(context: &Context<'_>, pool: &Pool, size: u32) -> Vec<Step> {
    let (ordinals, existing) = (context.ordinals(), count(context.members(&pool.name).len()));
    let unused =
        (ordinals.last(&pool.name) + 1..).map(|n| names::machine(ordinals.cluster, &pool.name, n));
    let machines = ordinals.reserved(&pool.name).into_iter().chain(unused);
    let step = |(number, machine)| Step {
        action: Operation::Create,
        machine,
        pool: pool.name.clone(),
        reason: if number > pool.replicas {
            "surge".to_owned()
        } else {
            format!("replica {number} of {}", pool.replicas)
        },
    };
    (existing + 1..=size).zip(machines).map(step).collect()
}

fn notes(change: &Change<'_>, context: &Context<'_>) -> Vec<String> {
    let desired = change.desired;
    let is_restoring = desired.restore.is_some()
        && (!change.status.initialised
            || change.current.is_none_or(|c| c.restore != desired.restore));
    let takes_backup = context.old_control_plane_version.is_some()
        && desired
            .backup
            .as_ref()
            .is_some_and(|policy| policy.before_upgrade);
    let is_rolling = change
        .status
        .conditions
        .iter()
        .any(|c| c.reason == Reason::Outdated.as_str());
    let general = [
        (desired.paused, "Nothing happens until spec.paused is false"),
        (
            is_restoring,
            "spec.restore replaces the control plane and its data disks, which these steps do not show",
        ),
        (
            desired.hibernated,
            "The guest is stopped until spec.hibernated is false, which postpones these steps",
        ),
        (
            change
                .current
                .is_some_and(|c| c.credentials.rotation != desired.credentials.rotation),
            "spec.credentials.rotation replaces machines and their data disks, which these steps do not show",
        ),
        (
            desired.security.hardened && change.current.is_some_and(|c| !c.security.hardened),
            "Hardening waits while Pod Security would refuse a workload, which plan does not check",
        ),
        (
            desired.pools.iter().any(|pool| pool.is_paused),
            "A pool with rollout.paused keeps its machines, which these steps leave out",
        ),
        (takes_backup, "The upgrade waits for a backup first"),
        (
            is_rolling,
            "A rollout is already in progress, so these steps may be incomplete",
        ),
    ];
    let general = general
        .into_iter()
        .filter(|note| note.0)
        .map(|note| note.1.to_owned());
    let machine = |machine: &MachineView<'_>| {
        if machine.is_unmanaged() {
            return Some(format!("{} is unmanaged, and stays as it is", machine.name));
        }
        (machine.phase() != Phase::Ready)
            .then(|| format!("{}, which may change the steps", machine.state()))
    };
    general
        .chain(window_note(change, context))
        .chain(context.machines.values().filter_map(machine))
        .collect()
}

fn needs_promotion(change: &Change<'_>) -> bool {
    let spec = &change.desired.source.spec;
    let waits = |own: &Desired| must_wait(spec, &own.source.spec, own.source.waiting());
    change.current.is_some_and(waits)
}

fn window_note(change: &Change<'_>, context: &Context<'_>) -> Option<String> {
    // The context assumes that the window is open.
    let calendar = change.desired.calendar();
    let waits = !context.outdated.is_empty() || needs_promotion(change);
    calendar
        .wait(context.now)
        .filter(|_| waits)
        .or_else(|| calendar.error())
}
