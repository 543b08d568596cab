//! Determines how many machines each pool may have now.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::spec::CapacityPolicy;
use k8s_openapi::jiff::SignedDuration;

use super::PlanBuilder;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::preflight::host_refusals;
use crate::facts::{Context, capacity, count, rollout};
use crate::model::action::{Action, Blocker, Plan};
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;
use crate::model::restore;

/// Other workloads change host usage without triggering a reconcile.
const RECHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// Returns the number of machines that the pool should have now, including surge.
pub(super) fn target_size(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    existing: u32,
) -> u32 {
    let target = context.rollout(pool);
    if let Some(message) = &target.message {
        if target.is_stuck {
            plan.block_on_user(Reason::Outdated, message);
        } else {
            plan.block(Reason::Outdated, message);
        }
    }
    if existing < pool.replicas && waits_for_control_plane(context, plan, pool) {
        return existing;
    }
    let mut size = schedulable_size(context, plan, pool, existing);
    if size >= pool.replicas {
        size = size.saturating_add(count(target.surge));
    }
    admitted_size(context, plan, pool, existing, size)
}

/// A kubelet must not be newer than any API server, so new workers wait for the control-plane
/// upgrade.
pub(crate) fn waits_for_control_plane(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
) -> bool {
    let version = context
        .old_control_plane_version
        .filter(|_| pool.role == Role::Worker);
    let Some(version) = version else {
        return false;
    };
    plan.block(
        Reason::Outdated,
        format!(
            "New machines in pool {} are waiting for the control plane to reach {} (now {version})",
            pool.name, context.desired.version
        ),
    );
    true
}

/// With `maxSurge: 0`, a removed machine keeps its place until its VMI has stopped.
pub(super) fn waits_for_shutdown(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
) -> bool {
    if pool.max_surge > 0 {
        return false;
    }
    let has_place = |m: &&MachineView<'_>| {
        m.pool == pool.name
            && if m.is_leaving() {
                !m.is_lost() && !m.host_is_dead
            } else {
                m.user_data.is_some() || m.adopted
            }
    };
    let placed = || context.machines.values().filter(has_place);
    let is_planned =
        |a: &&Action| matches!(a, Action::WriteUserData(data) if data.pool == pool.name);
    let planned = plan.inner.actions.iter().filter(is_planned).count();
    if count(placed().count() + planned) < pool.replicas {
        return false;
    }
    let Some(old) = placed().find(|m| m.is_leaving()) else {
        // The new machine is surplus, unless a scale-down takes another, whose Pods then need it.
        let stays = |m: &&MachineView<'_>| {
            m.removal_reason() != Some(DisruptionReason::Surplus) || m.node.is_none()
        };
        return count(placed().filter(stays).count() + planned) >= pool.replicas;
    };
    let reason = old
        .removal_reason()
        .map_or(Reason::Provisioning, DisruptionReason::reason);
    let message = format!(
        "A new machine is waiting for {} to shut down, because maxSurge is 0",
        old.name
    );
    plan.block_once(Blocker::wait(reason, message));
    true
}

/// Returns how many replicas the hosts can run, and reports any shortfall.
fn schedulable_size(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    existing: u32,
) -> u32 {
    let existing = usize::try_from(existing).unwrap_or(usize::MAX);
    let size = count(rollout::attainable_size(context, pool, existing));
    if size >= pool.replicas {
        return size;
    }
    let refusals = host_refusals(pool, context.observed);
    let hosts = context.observed.infra.hosts.len();
    let eligible = hosts - refusals.len();
    let reasons = refusals.iter().map(|(host, why)| format!("; {host} {why}"));
    let detail = reasons.collect::<Vec<_>>().concat();
    let (need, mut advice) = match pool.replicas {
        1 => (
            "The control-plane machine needs a host".to_owned(),
            "Add a host".to_owned(),
        ),
        many => (
            format!("{many} control-plane machines need one host each"),
            format!("Limited to {size}: add hosts or lower spec.controlPlane.replicas"),
        ),
    };
    if refusals.iter().any(|(_, why)| why.is_missing_cpu_manager()) {
        advice.push_str(". For hosts without the CPU manager, set machine.dedicatedCPU: false");
    }
    plan.block(
        Reason::TooFewHosts,
        format!("{need}, but {eligible} of {hosts} hosts are eligible{detail}. {advice}"),
    );
    size
}

/// Limits growth under `capacityPolicy: Enforce`. Existing machines and their replacements are
/// exempt, so a guest that already fails the N+1 check can still be remediated.
fn admitted_size(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    existing: u32,
    size: u32,
) -> u32 {
    let committed = existing.saturating_add(count(pending_replacements(context, pool)));
    if context.desired.capacity_policy != CapacityPolicy::Enforce
        || size <= committed
        || restore::is_rebuilding(context.previous)
    {
        return size;
    }
    plan.requeue_at(context.now + RECHECK_INTERVAL, "N+1 check");
    // Once one pool is blocked, so are the rest: workers are useless without a control plane.
    let reasons = [
        Reason::HostLossNotSurvived,
        Reason::ZoneLossNotSurvived,
        Reason::CapacityUnknown,
    ];
    if plan
        .inner
        .blockers
        .iter()
        .any(|h| reasons.contains(&h.reason))
    {
        return committed;
    }
    let refusal = capacity::refusal(context, &plan.inner.sizes, pool, size - committed);
    let Some((reason, detail)) = refusal else {
        return size;
    };
    plan.block(
        reason,
        format!(
            "spec.capacityPolicy Enforce limits pool {} to {committed} of {size} machines. \
             {detail}",
            pool.name
        ),
    );
    committed
}

/// Counts the machines that are reserved in status or will replace a removed one.
fn pending_replacements(context: &Context<'_>, pool: &Pool) -> usize {
    let is_leaving = |m: &&MachineView<'_>| m.pool == pool.name && m.phase() == Phase::Leaving;
    let leaving = context.machines.values().filter(is_leaving).count();
    context.ordinals().reserved(&pool.name).len().max(leaving)
}

/// Plans only the size of each pool, and what limits it.
pub(crate) fn plan_sizes(context: &Context<'_>) -> Plan {
    let mut plan = PlanBuilder::default();
    for pool in &context.desired.pools {
        let existing = count(context.members(&pool.name).len());
        let size = target_size(context, &mut plan, pool, existing);
        plan.inner.sizes.insert(pool.name.clone(), size);
    }
    plan.inner
}
