//! The workers' availability budget, which is to them what quorum is to the control plane (ADR 0007).
//!
//! A worker is usable while its current kubelet reports Ready, and the operator neither drains nor
//! stops it. A user's cordon does not count, because the Pods keep running.
//!
//! Invariants:
//! 1. A pool drains at most `maxUnavailable` workers at once, but at least one.
//! 2. A rollout leaves `replicas - maxUnavailable` usable.
//! 3. A restart cannot surge, so it may always take one. Only one pool restarts workers at a time.
//!    It waits only for workers that may be about to return, and for at most [`MAX_WAIT`].
//! 4. A pool that shrinks while another grows gives up its workers as the new ones become usable.
//! 5. For restarts, a Converged control plane is one more pool, whose own budget is quorum.

pub(crate) mod handover;

use std::collections::BTreeMap;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;
use guestcluster_api::spec::Topology;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::machines::{MachineView, Phase};
use super::{Context, count};
use crate::model::action::Plan;
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;
use crate::model::observed::Observed;
use crate::model::site::eviction::Eviction;
use crate::model::time::after;

/// How long an eviction waits for other workers.
const MAX_WAIT: SignedDuration = SignedDuration::from_mins(10);

/// Returns how many of a pool's machines may be drained at once.
pub(crate) fn max_drains(context: &Context<'_>, pool: &str) -> u32 {
    context
        .desired
        .pool(pool)
        .map_or(1, |pool| pool.max_unavailable.max(1))
}

/// What is left of the budget while a plan selects workers.
pub(crate) struct Budget<'c, 'a> {
    context: &'c Context<'a>,
    /// The workers that can run Pods, without those that are taken.
    up: Vec<&'c MachineView<'a>>,
    /// The pool and the reason of each selected worker, by name.
    taken: BTreeMap<&'c str, (&'c str, DisruptionReason)>,
}

impl<'c, 'a> Budget<'c, 'a> {
    pub(crate) fn new(context: &'c Context<'a>) -> Self {
        let workers = context.machines.values().filter(|m| m.role == Role::Worker);
        Self {
            context,
            up: workers.filter(|m| m.is_up()).collect(),
            taken: BTreeMap::new(),
        }
    }

    pub(crate) fn take(&mut self, machine: &'c MachineView<'a>, reason: DisruptionReason) {
        self.up.retain(|m| m.name != machine.name);
        self.taken.insert(&machine.name, (&machine.pool, reason));
    }

    pub(crate) fn is_taken(&self, machine: &MachineView<'_>) -> bool {
        self.taken.contains_key(&*machine.name)
    }

    /// Returns whether the machine is taken for good.
    pub(crate) fn is_removed(&self, machine: &MachineView<'_>) -> bool {
        self.taken
            .get(&*machine.name)
            .is_some_and(|(_, reason)| !reason.is_temporary())
    }

    pub(crate) fn allows_another_drain(&self, pool: &str) -> bool {
        let taken = self.taken.values().filter(|(own, _)| *own == pool);
        count(taken.count()) < max_drains(self.context, pool)
    }

    pub(crate) fn has_restart(&self, pool: &str) -> bool {
        self.taken
            .values()
            .any(|(own, reason)| *own == pool && reason.is_temporary())
    }

    /// Returns whether the Pods of another drain have no other worker to go to, in its pool or in the
    /// guest. A PodDisruptionBudget would then block both drains for ever.
    pub(crate) fn is_last_target(&self, machine: &MachineView<'_>) -> bool {
        let is_needed = |(pool, _): &(&str, _)| {
            self.is_last(machine)
                || (*pool == machine.pool && self.usable_without(pool, machine) == 0)
        };
        machine.is_usable() && self.taken.values().any(is_needed)
    }

    fn is_last(&self, machine: &MachineView<'_>) -> bool {
        self.up
            .iter()
            .all(|m| m.name == machine.name || m.is_drained())
    }

    /// Counts a pool's usable workers without `machine`. A drain that is under way may count on
    /// other removals, which are cancelled if nothing is left for them.
    fn usable_without(&self, pool: &str, machine: &MachineView<'_>) -> u32 {
        let counts = |m: &&&MachineView<'_>| {
            let can_return = machine.is_drained() && m.removal_reason().is_some();
            m.pool == pool && m.name != machine.name && (!m.is_drained() || can_return)
        };
        count(self.up.iter().filter(counts).count())
    }

    /// Returns whether a rollout may remove the worker.
    pub(crate) fn allows_replacement(&self, pool: &Pool, machine: &MachineView<'_>) -> bool {
        let floor = pool.replicas.saturating_sub(pool.max_unavailable);
        // Unready machines can be removed as soon as one up-to-date machine is ready.
        let is_replacement =
            |m: &&MachineView<'_>| m.pool == pool.name && !self.context.is_outdated(m);
        machine.phase() == Phase::Creating
            || self.usable_without(&pool.name, machine) >= floor
            || (machine.phase() != Phase::Ready
                && !machine.may_run_pods()
                && self.up.iter().any(is_replacement))
    }

    /// Returns whether the worker's own pool can spare it for a restart.
    pub(crate) fn allows_restart(&self, machine: &MachineView<'_>) -> bool {
        let (context, pool) = (self.context, &machine.pool);
        // During a handover, the surplus stands in for another pool's workers.
        let desired = context
            .desired
            .pool(pool)
            .filter(|_| !self.hands_over(pool));
        let size = desired.map_or_else(|| count(context.members(pool).len()), |pool| pool.replicas);
        !machine.may_run_pods()
            || self.usable_without(pool, machine) >= size.saturating_sub(max_drains(context, pool))
    }

    /// Returns why a requested restart cannot begin. Unlike a host, it can wait for any time.
    pub(crate) fn requested_restart_blocker(&self, machine: &MachineView<'_>) -> Option<String> {
        if !machine.may_run_pods() {
            return None;
        }
        let is_disrupted = |m: &&MachineView<'_>| {
            m.name != machine.name
                && shares_pods(self.context, machine, m)
                && if is_restarting(m) {
                    is_expected(self.context, m)
                } else {
                    m.is_up()
                }
        };
        if let Some(other) = self.context.machines.values().find(is_disrupted) {
            return Some(format!("{} is being drained or is not ready", other.name));
        }
        (machine.role == Role::Worker && !self.allows_restart(machine)).then(|| {
            format!(
                "pool {} has too few usable workers for its rollout.maxUnavailable",
                machine.pool
            )
        })
    }

    /// Returns what the restart of a machine on another host must wait for.
    pub(crate) fn restart_blocker(&self, machine: &MachineView<'_>) -> Option<String> {
        let context = self.context;
        let deadline = after(recorded_hold(machine).unwrap_or(context.now), MAX_WAIT);
        if !machine.may_run_pods() || context.now >= deadline {
            return None;
        }
        let is_short = !self.allows_restart(machine);
        let is_last = self.is_last(machine);
        let policy = context.observed.infra.draining_hosts.get(machine.host()?);
        // Once one worker has found no room in time, each further one would cost another wait.
        let is_stranded = |m: &MachineView<'_>| {
            m.role == Role::Worker
                && m.node.is_some()
                && m.lack_of_room().is_some()
                && !is_expected(context, m)
        };
        let expects_room =
            policy != Some(&CapacityPolicy::Ignore) && !context.machines.values().any(is_stranded);
        let is_awaited = |other: &&MachineView<'_>| {
            let is_needed = if other.pool == machine.pool {
                is_short
            } else {
                (is_last && other.role == machine.role) || is_restarting(other)
            };
            other.name != machine.name
                && shares_pods(context, machine, other)
                && is_needed
                && is_expected(context, other)
                && (expects_room || other.lack_of_room().is_none())
        };
        let other = context.machines.values().find(is_awaited)?;
        let state = if other.is_up() {
            format!("{} is cordoned", other.name)
        } else {
            other.state()
        };
        Some(format!(
            "another usable worker, until {deadline:.0}: {state}"
        ))
    }
}

/// Returns when the worker's eviction began to wait. The time is kept for as long as it must leave its
/// host, whatever interrupts the wait.
pub(crate) fn held_since(
    machine: &MachineView<'_>,
    observed: &Observed,
    plan: &Plan,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_evicted =
        super::eviction::of_vmi(&observed.infra, machine.live_vmi()?).is_some_and(|eviction| {
            match eviction {
                Eviction::Drain | Eviction::DrainTaint => true,
                // The next window starts a new wait.
                Eviction::Update => plan.blockers.iter().all(|blocker| {
                    blocker.reason != guestcluster_api::conditions::Reason::EvictionDeclined
                }),
                Eviction::Rebalancing => false,
            }
        }) || observed.infra.draining_hosts.contains_key(machine.host()?);
    let is_held = plan.held_evictions.contains(&machine.name);
    recorded_hold(machine)
        .filter(|_| is_evicted)
        .or(is_held.then_some(now))
}

fn recorded_hold(machine: &MachineView<'_>) -> Option<Timestamp> {
    let previous = machine
        .previous
        .filter(|p| p.host.as_deref() == machine.host())?;
    Some(previous.eviction_held_since.as_ref()?.0)
}

/// Returns whether the restart of `machine` must consider `other`, which may run the same application.
pub(crate) fn shares_pods(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    other: &MachineView<'_>,
) -> bool {
    if machine.role == other.role {
        return machine.role == Role::Worker;
    }
    // Without a spare host, a member returns only after the drain.
    context.desired.topology == Topology::Converged && !other.waits_for_host
}

fn is_restarting(machine: &MachineView<'_>) -> bool {
    // The removal of a worker that is down may yet be cancelled.
    let may_return = machine.joined_before() && !machine.is_up() && !machine.is_leaving();
    may_return || (machine.has_ever_joined() && machine.removal_reason().is_none())
}

/// Returns whether an unusable worker, or its replacement, may soon be usable. One that has long been
/// down must not delay every eviction.
fn is_expected(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_recent = |since: Timestamp| context.now < after(since, MAX_WAIT);
    let started = match machine.live_vmi() {
        Some(vmi) => vmi.meta.created,
        None if machine.node.is_some() => None,
        None => machine.root_disk.and_then(|disk| disk.meta.created),
    };
    let is_changing = machine.is_up()
        || started.is_none_or(is_recent)
        || machine.unhealthy_since(context.now).is_some_and(is_recent);
    let stays_down = machine.is_held_by_user() || machine.is_unmanaged() || machine.host_is_dead;
    !machine.is_usable() && (is_changing || machine.is_leaving()) && !stays_down
}
