//! Starts each operation in every phase of each other one, and checks what becomes of the guest:
//!
//! 1. No worker, disk or volume is lost unless an operation asked for that, and each removal has its cause.
//! 2. The guest serves again, and the operator falls idle.
//! 3. A revocation takes effect, and revoked or dropped credentials stay dead.
//! 4. An edit that its class rejects creates no machine.
//! 5. The conditions are true, and name a cause for every wait.
//!
//! The simulator's own invariants, such as the workers' availability budget, are checked at every
//! action as well.

mod operation;

use std::collections::BTreeSet;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{CapacityPolicy, GuestClusterSpec, Volumes};
use guestcluster_planner::model::action::{Action, Plan};
use k8s_openapi::jiff::SignedDuration;

use crate::build::cluster;
use crate::world::{ELASTIC_POOL, ReconcileFault, Step, World};

pub use operation::{Operation, covering};

const WORKERS: [&str; 3] = ["prod-elastic-1", "prod-elastic-2", "prod-general-1"];
const VOLUME: &str = "prod-pv-1";
/// Longer than a machine may be unhealthy.
const PATIENCE: SignedDuration = SignedDuration::from_mins(6);
const MAX_RECONCILES: usize = 2000;

/// Where the second operation starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Once in each phase of the first.
    Phases,
    /// After each of its reconciles.
    Reconciles,
}

/// Returns a guest with an autoscaled pool, a past revocation and a backup. A volume makes each
/// reconcile half as slow again.
pub fn guest(control_plane: i32, has_volume: bool) -> World {
    guest_with(control_plane, has_volume, |_| {})
}

/// Like [`guest`], with other settings.
pub fn guest_with(control_plane: i32, has_volume: bool, edit: fn(&mut GuestClusterSpec)) -> World {
    let cluster = cluster("prod")
        .control_plane(control_plane)
        .without_cni()
        .workers("general", 1)
        .workers(ELASTIC_POOL, 0)
        .with(|spec| {
            spec.capacity_policy = CapacityPolicy::Ignore;
            spec.volumes = Some(Volumes {
                enabled: has_volume,
                ..Volumes::default()
            });
        })
        .with(edit);
    let mut world = World::new(0, cluster.build())
        .single_step()
        .with_controllers();
    world.step(Step::BindGroup(true));
    for step in [Step::Autoscaling(true), Step::Autoscale(2), Step::Revoke] {
        world.step(step);
        settle(&mut world);
    }
    if has_volume {
        world.write_volume(VOLUME, "saved");
    }
    world.step(Step::Backup);
    if has_volume {
        world.write_volume(VOLUME, "current");
    }
    world.single_step()
}

/// Runs until nothing changes. A guest that is not ready gets the time to be remediated.
pub fn settle(world: &mut World) {
    run(world, |_, _| {});
}

pub(crate) fn run(world: &mut World, mut visit: impl FnMut(&World, &Plan)) {
    // The state that the last reconcile left, if it took no action.
    let (mut seen, mut waits) = (None, 0);
    for round in 0..MAX_RECONCILES {
        let plan = match round {
            0 => Some(world.reconcile(ReconcileFault::None)),
            _ => world.reconcile_if_due(),
        };
        let is_idle = plan.iter().all(|plan| plan.actions.is_empty());
        let before = is_idle.then(|| world.fingerprint());
        let is_seen = is_idle && before == seen;
        if let Some(plan) = &plan {
            visit(world, plan);
            seen = before;
        }
        world.advance(3);
        let is_still = (is_seen || plan.is_none()) && before == Some(world.fingerprint());
        if is_still && (is_seen || !world.skip_to_requeue()) {
            if waits == 2 || world.is_ready() || world.running().is_empty() {
                return;
            }
            waits += 1;
            world.skip(PATIENCE);
        }
    }
}

fn apply(world: &mut World, steps: &[Step]) {
    for step in steps {
        world.step(*step);
    }
}

/// A state in the course of an operation.
pub struct Point {
    world: World,
    operation: Operation,
    /// The operation is being undone.
    is_undone: bool,
}

/// Returns the states that an operation passes through. One that lasts is then undone.
pub fn points(guest: &World, operation: Operation, depth: Depth) -> Vec<Point> {
    let (mut world, mut points) = (guest.clone(), Vec::new());
    for (is_undone, steps) in [(false, operation.start()), (true, operation.undo())] {
        let mut seen = BTreeSet::new();
        let mut add = |world: &World| {
            points.push(Point {
                world: world.clone(),
                operation,
                is_undone,
            });
        };
        apply(&mut world, steps);
        add(&world);
        run(&mut world, |world, plan| {
            if seen.insert(phase(world, plan)) || depth == Depth::Reconciles {
                add(world);
            }
        });
        if !operation.lasts() {
            break;
        }
    }
    points
}

/// Identifies a phase by what status shows of it, and by its irreversible actions.
fn phase(world: &World, plan: &Plan) -> String {
    let status = world.status();
    let reasons = status
        .conditions
        .iter()
        .filter(|c| c.type_ == ConditionType::Reconciling.as_str());
    let reasons: Vec<_> = reasons.map(|c| &c.reason).collect();
    let keys = status
        .credentials
        .as_ref()
        .map(|keys| (keys.generation, keys.also_trusted));
    let disruption = plan
        .actions
        .iter()
        .find(|action| action.disruptive())
        .map(Action::kind);
    format!(
        "{:?}",
        (
            reasons,
            keys,
            disruption,
            world.restore_phase(),
            world.is_changing_owner(),
            world.endpoint_serves()
        )
    )
}

impl Point {
    /// Whether the operation can be cancelled or reverted here.
    pub const fn can_undo(&self) -> bool {
        !self.is_undone && !self.operation.undo().is_empty()
    }

    /// Deletes the guest, which nothing can follow, and returns what is left.
    pub fn delete(&self) -> Vec<String> {
        let mut world = self.world.clone();
        world.step(Step::Pause(false));
        // Only its owner can delete a guest.
        if world.is_changing_owner() {
            world.run_until(10, |world, _| !world.is_changing_owner());
        }
        world.delete_cluster();
        if !world.run_until(100, |world, _| world.cluster().is_none()) {
            // A VM on a dead host may still write to its disks.
            apply(&mut world, Operation::HostLoss.undo());
            world.run_until(100, |world, _| world.cluster().is_none());
        }
        world.object_names()
    }

    /// Starts `second`, perhaps undoes the first operation, and returns what went wrong, with the log.
    pub fn cross(
        &self,
        second: Option<Operation>,
        undoes_first: bool,
    ) -> Result<(), (String, String)> {
        let mut world = self.world.clone();
        let result = self.play(&mut world, second, undoes_first);
        let result = world.violations().first().cloned().map_or(result, Err);
        result.map_err(|error| {
            let conditions = world.status().conditions.into_iter();
            let lines = conditions
                .map(|c| format!("\n{}={} {}: {}", c.type_, c.status, c.reason, c.message));
            (error, world.log() + &lines.collect::<Vec<_>>().concat())
        })
    }

    fn play(
        &self,
        world: &mut World,
        second: Option<Operation>,
        undoes_first: bool,
    ) -> Result<(), String> {
        let operations: Vec<_> = second.into_iter().chain([self.operation]).collect();
        apply(world, second.map_or(&[], Operation::start));
        if undoes_first {
            world.reconcile(ReconcileFault::None);
            apply(world, self.operation.undo());
        }
        settle(world);
        check_status(world)?;
        let first = (!undoes_first && !self.is_undone).then_some(self.operation);
        for operation in second
            .into_iter()
            .chain(first)
            .filter(|operation| operation.lasts())
        {
            apply(world, operation.undo());
            settle(world);
            check_status(world)?;
        }
        follow_advice(world);
        check_data(world, &operations)?;
        ensure(
            world.is_ready() && world.is_up_to_date() && world.accepts_only_current_kubeconfig(),
            "the guest does not serve again",
        )?;
        ensure(
            !world.is_true(ConditionType::Reconciling) && world.is_idle(),
            "the operator is not idle",
        )
    }
}

/// Reverts the edit of a failed restore, and waits out the backoff of failed machines and the
/// publication of an issuer's key.
fn follow_advice(world: &mut World) {
    if matches!(
        world.requested_restore(),
        Some(RestorePhase::Failed | RestorePhase::Cancelled)
    ) && world.holds_patch()
    {
        world.step(Step::CancelRestore);
        settle(world);
    }
    if !(world.is_ready() && world.is_up_to_date())
        || world
            .status()
            .conditions
            .iter()
            .any(|own| own.reason == "Rotating")
    {
        world.thaw();
        world.skip(SignedDuration::from_hours(1));
        settle(world);
    }
}

fn ensure(holds: bool, error: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| error.to_owned())
}

/// Checks a guest in which nothing changes any more.
fn check_status(world: &World) -> Result<(), String> {
    use ConditionType::{Hibernated, Paused, Reconciling, Stalled};
    let cluster = world.in_force().ok_or("the GuestCluster is gone")?;
    let (spec, is) = (&cluster.running, |type_| world.is_true(type_));
    ensure(
        !world.is_ready() || world.endpoint_serves(),
        "Ready is True, but the API is down",
    )?;
    ensure(
        !is(Hibernated) || world.running().is_empty(),
        "Hibernated is True, but a machine runs",
    )?;
    let is_done = world.is_ready() && world.is_up_to_date() && !spec.hibernated;
    ensure(
        is_done
            || world.awaits_window()
            || world.holds_patch()
            || [Hibernated, Paused, Reconciling, Stalled]
                .into_iter()
                .any(is),
        "a wait names no cause",
    )?;
    if spec.paused || world.is_changing_owner() {
        return Ok(());
    }
    ensure(
        !is_done || !world.has_pending_request(),
        "a kubelet has no certificate",
    )?;
    ensure(
        !spec.hibernated
            || is(Hibernated)
            || is(Stalled)
            || world
                .requested_restore()
                .is_some_and(|phase| !phase.is_finished()),
        "the hibernation waits for ever",
    )?;
    ensure(
        !world.endpoint_serves() || world.accepts_only_current_kubeconfig(),
        "the revocation is incomplete",
    )?;
    if let Some(work) = world.unfinished_work().filter(|_| is_done && !is(Stalled)) {
        return Err(work.to_owned());
    }
    let (pool, status) = (&spec.workers[0], world.status());
    // A worker on a dead host is kept beside its stand-in.
    let mut down = world.running();
    down.retain(|name| name.contains(&pool.name) && world.is_on_dead_host(name));
    let size = pool.replicas + i32::try_from(down.len()).unwrap_or(0);
    let exceeds = status
        .workers
        .iter()
        .any(|own| own.name == pool.name && own.replicas > size);
    ensure(!(is_done && exceeds), "a pool exceeds its accepted size")
}

fn check_data(world: &World, operations: &[Operation]) -> Result<(), String> {
    let spec = &world.cluster().ok_or("the GuestCluster is gone")?.spec;
    let is_restored = world.completed_restores() > 0;
    let has_patch = operations.iter().any(|operation| {
        matches!(
            operation,
            Operation::RestorePatch | Operation::RefusedRestore
        )
    });
    let is_patched = is_restored && has_patch;
    let is_limited = spec.workers[1]
        .autoscaling
        .is_none_or(|range| range.max_replicas == 1);
    let is_lost = |name: &str| {
        world.was_removed(&format!("{name}-root")) || !world.running().contains(&name.to_owned())
    };
    // The patch empties the fixed pool, even if a later edit raises the other's limit again.
    let patched = match (is_patched, is_limited) {
        (false, _) => 0,
        (true, true) => 2,
        (true, false) => usize::from(spec.workers[0].replicas == 0 && is_lost(WORKERS[2])),
    };
    let asked: usize = operations.iter().map(|operation| operation.deletes()).sum();
    let lost = WORKERS.iter().filter(|name| is_lost(name));
    ensure(lost.count() <= asked + patched, "a worker was deleted")?;
    if let Some(error) = world.needless_removal() {
        return Err(error.to_owned());
    }
    ensure(!world.has_plain_text(), "a Secret is still in plain text")?;
    let may_rewind = is_restored && operations.contains(&Operation::RestoreVolumes);
    let data = world.read_volume(VOLUME);
    ensure(
        data == Some("current") || (may_rewind && data == Some("saved")),
        "a volume lost its data",
    )
}
