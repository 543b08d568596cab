//! Lets machines boot together and join in order (ADR 0005).
//!
//! Invariants:
//! 1. A machine that boots before its turn has a token that the guest does not know. It is issued
//!    only after the turn is recorded on the user-data Secret, so a waiting machine is no member.
//! 2. A control-plane machine's turn comes once all earlier ones vote in a healthy etcd.
//! 3. Waiting machines never run `kubeadm init`, and give way to the machine that does.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use k8s_openapi::jiff::SignedDuration;

use super::scale::waits_for_control_plane;
use super::{PlanBuilder, kubeadm};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::standby::{self, Standby};
use crate::facts::{Context, count, endpoint, eviction, rotation};
use crate::model::action::{Action, FirstBoot, Kind, VersionedRef};
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;

/// How long the first machine may find no room before waiting machines are removed for it.
const GIVE_WAY_AFTER: SignedDuration = SignedDuration::from_mins(1);

/// How a new machine starts.
pub(crate) struct Start {
    pub(crate) boot: FirstBoot,
    /// Whether the machine waits for its turn after it has booted.
    pub(crate) waits: bool,
}

/// Returns how the machine starts, or `None` if it may not boot yet.
pub(crate) fn start(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    name: &str,
) -> Option<Start> {
    let boot = match pool.role {
        Role::ControlPlane if !context.initialised && runs_init(context, name) => FirstBoot::Init,
        Role::ControlPlane => FirstBoot::JoinControlPlane,
        Role::Worker => FirstBoot::JoinWorker,
    };
    let waits = boot != FirstBoot::Init && !has_turn(context, plan, pool, name);
    (!waits || may_boot_early(context, plan, pool, name)).then_some(Start { boot, waits })
}

fn may_boot_early(context: &Context<'_>, plan: &PlanBuilder, pool: &Pool, name: &str) -> bool {
    let machine = context.machines.get(name);
    if let Some(machine) = machine.filter(|machine| machine.user_data.is_some()) {
        return machine.is_waiting() && unwanted(context, machine).is_none();
    }
    if is_standby(context, pool, name) {
        return context.standbys.get(name) != Some(&Standby::Surplus);
    }
    let machines = context.active_machines(&pool.name);
    let started = machines
        .iter()
        .filter(|m| m.user_data.is_some() || m.adopted)
        .count();
    let is_planned =
        |a: &&Action| matches!(a, Action::WriteUserData(data) if data.pool == pool.name);
    if count(started + plan.inner.actions.iter().filter(is_planned).count()) >= pool.replicas {
        return false;
    }
    if context.initialised {
        return pool.role == Role::ControlPlane
            && context.observed.guest.known().is_some()
            && context.observed.etcd.known().is_some()
            && is_another_joining(context, plan, name);
    }
    // The first machine gets its host and its share of the quota before any other.
    first_machine(context).is_some_and(|first| {
        first.live_vmi().is_some_and(|vmi| vmi.host.is_some())
            && matches!(first.phase(), Phase::Creating | Phase::Booting)
            && !first.host_is_dead
            && !context.is_outdated(first)
    })
}

fn is_standby(context: &Context<'_>, pool: &Pool, name: &str) -> bool {
    context.standbys.contains_key(name)
        || (!context.machines.contains_key(name) && standby::may_add(context, pool))
}

/// Records the turn of each running machine that may join now.
pub(crate) fn call_next(context: &Context<'_>, plan: &mut PlanBuilder) {
    // A join keeps the endpoint and the CA that it finds in cluster-info.
    let moves = |action: &Action| matches!(action, Action::MoveEndpoint { .. });
    if plan.inner.actions.iter().any(moves) || rotation::creation_blocker(context).is_some() {
        return;
    }
    let is_next = |m: &&MachineView<'_>| {
        m.is_waiting()
            && m.phase() == Phase::Booting
            && m.live_vmi().is_some()
            && m.removal_reason().is_none()
            && m.pause().is_none()
            && !(m.host_is_dead || m.is_unmanaged() || eviction::must_leave_host(context, m))
            && unwanted(context, m).is_none()
    };
    for machine in context.machines.values().filter(is_next) {
        if let (Some(pool), Some(secret)) = (context.desired.pool(&machine.pool), machine.user_data)
            && has_turn(context, plan, pool, &machine.name)
        {
            let name = names::user_data_secret(&machine.name);
            plan.push(Action::Annotate {
                object: VersionedRef::new(Kind::Secret, &name, &secret.meta),
                annotations: [(labels::JOIN_TURN, context.now.to_string())].into(),
            });
        }
    }
}

fn has_turn(context: &Context<'_>, plan: &mut PlanBuilder, pool: &Pool, name: &str) -> bool {
    if context.initialised_guest().is_none() || is_standby(context, pool, name) {
        return false;
    }
    if pool.role == Role::Worker {
        return !waits_for_control_plane(context, plan, pool);
    }
    // A new voter enlarges the quorum, so all members must be healthy.
    let etcd = context.observed.etcd.known();
    etcd.is_some_and(|etcd| etcd.members.iter().all(|m| m.healthy && !m.learner))
        && !is_another_joining(context, plan, name)
        && kubeadm::ensure_config(context, plan)
}

/// etcd allows one learner at a time, and the kubelet of a second joiner would back off meanwhile.
fn is_another_joining(context: &Context<'_>, plan: &PlanBuilder, name: &str) -> bool {
    let starts = |machine: &MachineView<'_>, action: &Action| match action {
        Action::WriteUserData(data) => data.machine == machine.name,
        Action::Annotate {
            object,
            annotations,
        } => {
            annotations.contains_key(labels::JOIN_TURN)
                && object.name == names::user_data_secret(&machine.name)
        }
        _ => false,
    };
    let machines = context.active_machines(names::CONTROL_PLANE_POOL);
    machines.into_iter().filter(|m| m.name != name).any(|m| {
        let has_started = (m.vm.is_some() || m.user_data.is_some()) && !m.is_waiting();
        (has_started && !m.votes()) || plan.inner.actions.iter().any(|action| starts(m, action))
    })
}

/// Returns the control-plane machine that has been started to run `kubeadm init`.
pub(crate) fn first_machine<'c, 'a>(context: &'c Context<'a>) -> Option<&'c MachineView<'a>> {
    let mut machines = context.machines.values();
    machines.find(|m| m.role == Role::ControlPlane && m.vm.is_some() && !m.is_waiting())
}

/// Returns whether this machine runs `kubeadm init`: it has started to, or has the lowest ordinal.
/// A failed predecessor must be off first, or kubeadm could write to the old API server through the
/// endpoint.
pub(crate) fn runs_init(context: &Context<'_>, name: &str) -> bool {
    let machines = || context.machines.values();
    let candidates = || machines().filter(|m| m.role == Role::ControlPlane && !m.is_waiting());
    if machines().any(|m| m.name == name && m.is_waiting())
        || candidates().any(|m| m.name != name && !m.is_lost())
    {
        return false;
    }
    let is_kept = |m: &&MachineView<'_>| !matches!(m.phase(), Phase::Leaving | Phase::Failed);
    let first = candidates()
        .filter(is_kept)
        .min_by_key(|m| (m.user_data.is_none(), m.ordinal));
    first.is_none_or(|first| first.name == name)
}

/// Returns why a waiting machine is removed instead of joining.
pub(crate) fn unwanted(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Option<DisruptionReason> {
    let standby = context.standbys.get(&machine.name);
    if !(machine.is_waiting() || standby.is_some()) || !context.may_replace() {
        return None;
    }
    let Some(pool) = context.desired.pool(&machine.pool) else {
        return Some(DisruptionReason::Surplus);
    };
    let configured = machine.user_data.and_then(|secret| secret.server.clone());
    let current = context.endpoint.as_ref().map(endpoint::server);
    if context.is_outdated(machine) || configured.zip(current).is_some_and(|(old, new)| old != new)
    {
        return Some(DisruptionReason::Outdated);
    }
    if let Some(standby) = standby {
        return (*standby == Standby::Surplus).then_some(DisruptionReason::Surplus);
    }
    let machines = context.active_machines(&pool.name);
    let (waiting, others): (Vec<_>, Vec<_>) = machines.into_iter().partition(|m| m.is_waiting());
    let earlier = waiting
        .iter()
        .filter(|m| m.ordinal < machine.ordinal)
        .count();
    let started = others
        .iter()
        .filter(|m| (m.user_data.is_some() || m.adopted) && !context.awaited.contains(&m.name))
        .count();
    // One place stays free for the machine that runs `kubeadm init`.
    let started = started.max(usize::from(pool.role == Role::ControlPlane));
    let target = context.rollout(pool);
    (started + earlier >= target.replicas + target.surge || must_give_way(context))
        .then_some(DisruptionReason::Surplus)
}

/// The waiting machines may hold the host or the quota that a replacement of the first one needs.
fn must_give_way(context: &Context<'_>) -> bool {
    let Some(first) = first_machine(context).filter(|_| !context.initialised) else {
        return false;
    };
    let has_no_room = first.live_vmi().is_some_and(|vmi| {
        let age = vmi.meta.created.map(|at| context.now.duration_since(at));
        (vmi.unschedulable.is_some() || first.pod_rejection().is_some())
            && age.is_some_and(|age| age > GIVE_WAY_AFTER)
    });
    has_no_room
        && !context
            .machines
            .values()
            .any(|m| m.is_leaving() && !m.host_is_dead)
}
