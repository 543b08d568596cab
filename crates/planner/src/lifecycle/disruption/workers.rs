//! Selects as many workers as their availability budget allows.

use guestcluster_api::labels::Role;
use k8s_openapi::jiff::SignedDuration;

use super::{Disruption, disruptable, has_started, restart, selection};
use crate::facts::Context;
use crate::facts::availability::{Budget, max_drains};
use crate::facts::machines::MachineView;
use crate::lifecycle::PlanBuilder;
use crate::model::action::Blocker;
use crate::model::disruption::DisruptionReason;
use crate::model::observed::Migratable;
use crate::model::time::after;

/// How long a drain may hold up another pool: the default grace period of a Pod.
pub(super) const TURN: SignedDuration = SignedDuration::from_secs(30);
/// Drains that have all been blocked for this long may be waiting for each other's Nodes.
const DEADLOCK_AFTER: SignedDuration = SignedDuration::from_mins(10);

struct Selection<'c, 'a> {
    context: &'c Context<'a>,
    budget: Budget<'c, 'a>,
    selected: Vec<Disruption<'c, 'a>>,
}

/// Selects workers by priority: an urgent removal, evictions, a restart, then rollouts and scale-downs.
pub(super) fn select<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
) -> Vec<Disruption<'c, 'a>> {
    let mut selection = Selection::new(context);
    let urgent = selection::next_urgent(context, plan, Role::Worker);
    if let Some(disruption) = urgent {
        selection.add(disruption);
    }
    selection.add_evictions();
    if urgent.is_some() {
        // The other workers may need the urgent one's capacity, and keep their budget meanwhile.
        selection.selected.truncate(1);
    }
    let is_busy = !selection.selected.is_empty();
    if let Some(machine) = restart::next(context, plan, Role::Worker, is_busy) {
        let reason = DisruptionReason::Restart;
        selection.add(Disruption { machine, reason });
    }
    if context.may_replace() && context.observed.guest.known().is_some() {
        selection.add_planned(plan);
    }
    selection.selected
}

/// Returns the first worker that a rollout or scale-down removes.
pub(super) fn next_planned<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
) -> Option<Disruption<'c, 'a>> {
    let selection = Selection::new(context);
    pools(context)
        .into_iter()
        .find_map(|pool| selection.next_in_pool(plan, pool))
}

/// Returns the worker pools of the spec, and then the removed ones.
fn pools<'c>(context: &'c Context<'_>) -> Vec<&'c str> {
    let desired = context.desired.pools.iter().map(|p| (p.role, &*p.name));
    let existing = context.machines.values().map(|m| (m.role, &*m.pool));
    let mut pools = Vec::new();
    for (role, pool) in desired.chain(existing) {
        if role == Role::Worker && !pools.contains(&pool) {
            pools.push(pool);
        }
    }
    pools
}

fn is_deadlocked(context: &Context<'_>, pool: &str) -> bool {
    let is_stuck = |machine: &MachineView<'_>| {
        let pods = context.observed.guest.known()?.pods.get(&machine.name)?;
        let is_refused =
            pods.iter().any(|pod| pod.refused.is_some()) && pods.iter().all(|pod| !pod.deleting);
        Some(is_refused && context.now >= after(machine.node?.drained_since?, DEADLOCK_AFTER))
    };
    let mut members = context.members(pool).into_iter();
    members.all(|m| m.removal_reason().is_none() || is_stuck(m) == Some(true))
}

impl<'c, 'a> Selection<'c, 'a> {
    fn new(context: &'c Context<'a>) -> Self {
        Self {
            context,
            budget: Budget::new(context),
            selected: Vec::new(),
        }
    }

    fn add(&mut self, disruption: Disruption<'c, 'a>) {
        self.budget.take(disruption.machine, disruption.reason);
        self.selected.push(disruption);
    }

    /// The first is selected even without budget: it may live-migrate, or else is next in line.
    fn add_evictions(&mut self) {
        let (context, reason) = (self.context, DisruptionReason::Evicted);
        let mut evicted: Vec<_> = disruptable(context, Role::Worker)
            .filter(|m| selection::is_evicted(context, m) && !self.budget.is_taken(m))
            .collect();
        evicted.sort_by_key(|m| {
            (
                !has_started(context, m),
                m.removal_reason().is_some(),
                m.is_up(),
            )
        });
        let restarts =
            |m: &MachineView<'_>| m.vmi.is_some_and(|vmi| vmi.migratable != Migratable::Yes);
        for (index, &machine) in evicted.iter().enumerate() {
            let may_overlap = || {
                machine.pool == evicted[0].pool
                    && restarts(machine)
                    && self.budget.allows_restart(machine)
                    && !self.budget.is_last_target(machine)
            };
            if self.budget.allows_another_drain(&machine.pool) && (index == 0 || may_overlap()) {
                self.add(Disruption { machine, reason });
            }
        }
    }

    /// Continues the recorded removals, and begins one more in each pool. The next reconcile follows
    /// at once.
    fn add_planned(&mut self, plan: &mut PlanBuilder) {
        let mut new = Vec::new();
        for pool in pools(self.context) {
            let keeps_only_oldest = is_deadlocked(self.context, pool);
            while let Some(next) = self.next_in_pool(plan, pool) {
                if next.machine.removal_reason().is_none() {
                    new.push(next);
                    break;
                }
                self.add(next);
                if keeps_only_oldest {
                    break;
                }
            }
        }
        for next in new {
            // Other pools have drawn on the budget since.
            if self.has_turn(&next.machine.pool) && self.allows(plan, next) {
                self.add(next);
            }
        }
    }

    fn next_in_pool(&self, plan: &mut PlanBuilder, pool: &str) -> Option<Disruption<'c, 'a>> {
        if !self.budget.allows_another_drain(pool) {
            return None;
        }
        selection::next_planned(self.context, pool, Some(&self.budget))
            .filter(|next| self.allows(plan, *next))
    }

    fn allows(&self, plan: &mut PlanBuilder, disruption: Disruption<'_, '_>) -> bool {
        let Disruption { machine, reason } = disruption;
        if let Some(cause) = self.budget.handover_blocker(machine) {
            let action = reason.message(&machine.name, disruption.description(self.context));
            plan.block_once(Blocker::wait(
                reason.reason(),
                format!("{action}: waiting for {cause}"),
            ));
            return false;
        }
        // The restarting worker may be the one that the user has marked for removal.
        let may_be_wrong = reason == DisruptionReason::Surplus
            && machine.removal_reason().is_none()
            && self.budget.has_restart(&machine.pool);
        if may_be_wrong || self.budget.is_last_target(machine) {
            return false;
        }
        let pool = self.context.desired.pool(&machine.pool);
        let has_budget = reason == DisruptionReason::Surplus
            || pool.is_some_and(|pool| self.budget.allows_replacement(pool, machine));
        has_budget && !disruption.is_held(self.context, plan)
    }

    /// Pools that drain one worker at a time also take turns, because an application may have one
    /// replica in each. A blocked or slow drain loses its turn.
    fn has_turn(&self, pool: &str) -> bool {
        let context = self.context;
        let holds_turn = |other: &Disruption<'_, '_>| {
            let since = other.machine.node.and_then(|node| node.drained_since);
            // An eviction may be waiting for this very rollout.
            let is_waiting = other
                .machine
                .previous
                .is_some_and(|p| p.eviction_held_since.is_some());
            max_drains(context, &other.machine.pool) == 1
                && since.map_or(!is_waiting, |since| context.now < after(since, TURN))
        };
        max_drains(context, pool) > 1 || !self.selected.iter().any(holds_turn)
    }
}
