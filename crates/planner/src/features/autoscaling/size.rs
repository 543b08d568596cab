//! Decides how much of a request to grant.
//!
//! Invariants:
//! 1. A pool grows only as far as N+1, quotas and addresses allow.
//! 2. It shrinks only by the machines that the autoscaler has marked, if it marked any.

use std::collections::BTreeMap;

use guestcluster_api::autoscaler::AutoscalingStatus;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::Edit;
use guestcluster_api::spec::CapacityPolicy;

use crate::facts::machines::MachineView;
use crate::facts::networks::allocation;
use crate::facts::{Context, capacity, count, quota};
use crate::model::autoscaling::{Range, recorded};
use crate::model::desired::Pool;

/// The answer to one pool's request.
pub(super) struct Grant {
    pub record: AutoscalingStatus,
    /// How many of the requested machines will not be created.
    pub refused: u32,
}

/// Returns whether the guest's Nodes and Pods say nothing about the size that it needs.
pub(super) fn is_frozen(context: &Context<'_>) -> bool {
    !context.runs(Activity::Autoscaling)
}

/// `sizes` has the sizes of the other pools.
pub(super) fn grant(
    context: &Context<'_>,
    pool: &Pool,
    range: Range,
    sizes: &BTreeMap<String, u32>,
) -> Grant {
    let (state, machines) = (&context.observed.autoscaler, context.members(&pool.name));
    let before = recorded(context.previous, &pool.name);
    let mut record = before.cloned().unwrap_or_default();
    if before.is_none() || context.desired.source.edit == Edit::None {
        record.min_replicas = range.min;
    }
    record.replicas = match before {
        // A lower maximum can be reverted until it has removed a machine.
        Some(before) if !context.runs(Activity::ScaleDown) => {
            before.replicas.max(record.min_replicas)
        }
        Some(_) => pool.replicas,
        None => range.clamp(count(machines.len()).max(pool.replicas)),
    };
    let request = state.request(context.desired, pool);
    let request = request.filter(|_| before.is_some() && !is_frozen(context));
    let mut refused = 0;
    match request {
        Some(request) if request < pool.replicas && !state.has_stale_marks => {
            // Another machine would be removed in place of such a one.
            let must_stay = |m: &&&MachineView<'_>| {
                state.marked.contains(&m.name) && (m.is_unmanaged() || m.is_held_by_user())
            };
            record.replicas = pool
                .replicas
                .min(request + count(machines.iter().filter(must_stay).count()));
        }
        Some(request) if request > pool.replicas => {
            let existing = count(machines.len()).min(pool.replicas);
            if let Some((fitting, refusal)) = room(context, pool, sizes, request - existing) {
                record.replicas = pool.replicas.max(existing + fitting);
                record.refusal = refusal;
                refused = request - record.replicas;
            }
        }
        _ => {}
    }
    Grant { record, refused }
}

/// Returns how many of `wanted` machines can be added, and why not all. `None` until that is known.
fn room(
    context: &Context<'_>,
    pool: &Pool,
    sizes: &BTreeMap<String, u32>,
    wanted: u32,
) -> Option<(u32, Option<String>)> {
    let checks_capacity = context.desired.capacity_policy != CapacityPolicy::Ignore;
    if checks_capacity && context.observed.fleet.is_none() {
        return None;
    }
    let stuck = context
        .creation_blockers
        .get(&pool.name)
        .filter(|blocker| blocker.needs_intervention);
    let refusal = |extra: u32| {
        let n_plus_one = || Some(capacity::refusal(context, sizes, pool, extra)?.1);
        stuck
            .map(|blocker| blocker.message.clone())
            .or_else(|| {
                context
                    .preflight_error
                    .as_ref()
                    .map(|error| error.message.clone())
            })
            .or_else(|| quota::growth_shortfall(context, pool, extra))
            .or_else(|| allocation::growth_shortfall(context, pool, extra))
            .or_else(|| checks_capacity.then(n_plus_one).flatten())
    };
    let sizes: Vec<_> = (1..=wanted).collect();
    let fitting = count(sizes.partition_point(|extra| refusal(*extra).is_none()));
    Some((
        fitting,
        (fitting < wanted).then(|| refusal(fitting + 1)).flatten(),
    ))
}
