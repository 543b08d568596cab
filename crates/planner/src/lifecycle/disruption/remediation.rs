//! Selects unhealthy and deleted machines for replacement, with backoff and limits.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{Disruption, disruptable};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, blockers, local_volumes, quorum, removal};
use crate::lifecycle::PlanBuilder;
use crate::model::disruption::DisruptionReason;
use crate::model::restore;
use crate::model::time::after;

/// Consecutive remediations in a pool after which manual intervention is needed.
const MAX_REMEDIATIONS: u32 = 5;

/// Time without a remediation after which the count resets.
pub(crate) const REMEDIATION_RESET_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// Selects a machine whose VM was deleted or that has been unhealthy for too long.
pub(super) fn next_remediation<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<Disruption<'c, 'a>> {
    if let Some(machine) = disruptable(context, role).find(|m| will_replace(context, m)) {
        return Some(Disruption {
            machine,
            reason: DisruptionReason::Lost,
        });
    }
    let failed = disruptable(context, role).filter(|m| needs_remediation(context, m));
    // Prefer the machine that is already being remediated.
    let unhealthy = Some(DisruptionReason::Unhealthy);
    let machine = failed.min_by_key(|m| (m.removal_reason() != unhealthy, &m.name))?;
    if is_widespread(context, plan, machine) {
        return None;
    }
    if local_volumes::restarts_first(context, machine) {
        let reason = DisruptionReason::Restart;
        return Some(Disruption { machine, reason });
    }
    let reason = DisruptionReason::Unhealthy;
    let repair = Disruption { machine, reason };
    let is_allowed = may_remediate(context, plan, machine)
        && can_be_replaced(context, plan, machine)
        && !repair.is_held(context, plan);
    is_allowed.then_some(repair)
}

/// Returns whether a user deleted the machine's VM and the guest can wait for a replacement.
/// Otherwise `provision` recreates the VM on its disks.
pub(crate) fn will_replace(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    context.may_replace()
        && machine.is_lost()
        && removal::of_machine(context, machine, DisruptionReason::Lost).is_ok()
        && machine.is_membership_known
        && machine.joined_before()
        && (machine.role == Role::Worker
            || quorum::allows(context, machine, DisruptionReason::Lost))
        && replacement_blocker(context, machine).is_none()
}

/// Returns whether the machine has been unhealthy for too long and may be deleted.
fn needs_remediation(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let timeout = context.desired.settings.unhealthy_after();
    let since = machine.unhealthy_since(context.now);
    let timed_out = since.is_some_and(|since| context.now.duration_since(since) >= timeout);
    timed_out && removal::of_machine(context, machine, DisruptionReason::Unhealthy).is_ok()
}

/// Returns why a replacement for the machine could not join now.
fn replacement_blocker(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let version_skew = || {
        let version = context
            .old_control_plane_version
            .filter(|_| machine.role == Role::Worker)?;
        // A stuck control-plane rollout may need the capacity that this machine occupies.
        let pool = context.desired.pool(names::CONTROL_PLANE_POOL)?;
        let is_progressing = !context.rollout(pool).is_stuck;
        is_progressing.then(|| format!("the control plane still runs {version}"))
    };
    blockers::replacement(context, &machine.pool).or_else(version_skew)
}

/// Returns whether a replacement could join. If not, the machine is kept, as it may recover.
fn can_be_replaced(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let Some(reason) = replacement_blocker(context, machine) else {
        return true;
    };
    plan.block(
        Reason::Unhealthy,
        format!(
            "{} is unhealthy but cannot be replaced yet: {reason}",
            machine.name
        ),
    );
    false
}

/// Returns whether most of the pool is unhealthy. Replacements would probably fail too, and
/// workloads that still run would be lost.
fn is_widespread(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    let machines = context.active_machines(&machine.pool);
    let is_failing =
        |m: &&&MachineView<'_>| !m.host_is_dead && m.unhealthy_since(context.now).is_some();
    let failing = machines.iter().filter(is_failing).count();
    let is_widespread = failing > 1 && failing * 2 > machines.len();
    if is_widespread {
        plan.block_on_user(
            Reason::RepairLimit,
            format!(
                "Remediation is suspended because {failing} of {} machines in pool {} are \
                 unhealthy: look for a common cause, such as the guest's CNI",
                machines.len(),
                machine.pool
            ),
        );
    }
    is_widespread
}

fn may_remediate(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    if machine.removal_reason() == Some(DisruptionReason::Unhealthy) {
        return true;
    }
    if holds_only_copy(context, machine) {
        plan.block_on_user(
            Reason::Unhealthy,
            format!(
                "{} is unhealthy, but holds the only copy of etcd and is never replaced: check \
                 its console, or restore a backup with {}",
                machine.name,
                restore::command(context.desired)
            ),
        );
        return false;
    }
    backoff_elapsed(context, plan, machine)
}

/// A control plane of one has more members during a rollout or a scale-down.
fn holds_only_copy(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let can_take_over = |m: &MachineView<'_>| m.votes() && m.phase() == Phase::Ready;
    machine.role == Role::ControlPlane
        && context.desired.control_plane_size() == 1
        && !context.machines.values().any(can_take_over)
}

/// Returns whether the pool's next remediation is due. Repeated failures suggest a cause that a new
/// machine does not fix.
pub(crate) fn backoff_elapsed(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let (count, last) = remediations(context.previous, &machine.pool);
    let Some(last) =
        last.filter(|last| context.now.duration_since(*last) < REMEDIATION_RESET_AFTER)
    else {
        return true;
    };
    if count >= MAX_REMEDIATIONS {
        plan.block_on_user(
            Reason::RepairLimit,
            format!(
                "{} has failed, but the limit of {count} consecutive remediations in pool {} is \
                 reached: investigate the failures. Remediation resumes one hour after the last \
                 attempt",
                machine.name, machine.pool
            ),
        );
        return false;
    }
    let backoff = SignedDuration::from_mins(1 << count.min(MAX_REMEDIATIONS));
    let due = after(last, backoff);
    if context.now < due {
        plan.requeue_at(due, "remediation backoff");
    }
    context.now >= due
}

/// Returns a pool's remediation count and the time of the last remediation.
pub(crate) fn remediations(status: &GuestClusterStatus, pool: &str) -> (u32, Option<Timestamp>) {
    if pool == names::CONTROL_PLANE_POOL {
        let cp = &status.control_plane;
        return (cp.repairs, cp.last_repair.as_ref().map(|time| time.0));
    }
    let pool = status.workers.iter().find(|p| p.name == pool);
    pool.map_or((0, None), |p| {
        (p.repairs, p.last_repair.as_ref().map(|time| time.0))
    })
}

/// Reports an adopted etcd member that cannot recover and that quorum depends on.
pub(crate) fn report_lost_member(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) {
    let cause = match machine.phase() {
        Phase::Leaving | Phase::Ready => return,
        _ if machine.is_lost() => "was deleted with its disk",
        _ if machine.is_restarted() => "restarted and lost its IP",
        _ => return,
    };
    if machine.role == Role::Worker || quorum::allows(context, machine, DisruptionReason::Lost) {
        return;
    }
    plan.block_on_user(
        Reason::Lost,
        format!(
            "Adopted machine {} {cause}, so its etcd member cannot recover. Replacing it requires \
             quorum: recover the other members, or run {}",
            machine.name,
            restore::command(context.desired)
        ),
    );
}

/// Reports the first machine that is kept although it cannot start.
pub(super) fn report_waiting(context: &Context<'_>, plan: &mut PlanBuilder) {
    let mut waiting = context
        .machines
        .values()
        .filter(|m| m.waits_to_start && m.phase() == Phase::Unhealthy);
    if let Some((name, cause)) = waiting.find_map(|m| Some((&m.name, m.start_problem()?))) {
        let message = format!(
            "{name} cannot start ({cause}), and waits with its disks. To replace it with an empty \
             machine, delete its VirtualMachine"
        );
        plan.block(Reason::WaitingToStart, message);
    }
}
