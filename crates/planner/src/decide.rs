//! The steps of a plan, in order.

mod addresses;
mod boot_record;
mod builder;
pub(crate) mod cleanup;
mod deletion;
mod disruption;
mod failover;
mod join;
pub(crate) mod kubeadm;
mod migration_policy;
mod ownership;
mod paused_vms;
mod prerequisites;
pub(crate) mod provision;
mod scale;
pub(crate) mod storage;

use guestcluster_api::{GuestClusterStatus, Reason};
use k8s_openapi::jiff::Timestamp;

use crate::action::{Action, Plan};
use crate::context::Context;
use crate::desired::Desired;
use crate::observed::Observed;
use crate::{
    addons, backup, credentials, drift, etcd, hibernation, isolation, load_balancers, restore,
    volumes,
};

pub use crate::context::endpoint;
pub use crate::context::preflight::{
    PreflightIssue, TESTED_KUBEVIRT, cdi_ignores_checksums, host_refusals, is_minor_upgrade,
    minor_release, parse_version, preflight_error,
};
pub(crate) use builder::{Flow, PlanBuilder};
pub(crate) use deletion::remaining_objects;
pub(crate) use disruption::has_started;
pub(crate) use disruption::{
    MIGRATION_TIMEOUT, REMEDIATION_RESET_AFTER, Wait, next_removal, remediations,
};
pub(crate) use scale::waits_for_control_plane;

#[doc(hidden)]
#[deprecated]
pub use crate::compat::decide::*;

type Step = fn(&Context<'_>, &mut PlanBuilder) -> Flow;

/// Order matters:
/// - `paused_vms` only reports. It is first because a paused VM explains the blockers of later steps.
/// - `leave_forced_hosts` and `forced` precede `pause` because an administrator's time limit overrides a pause.
/// - `pause` forbids all other writes.
/// - `deletion` precedes everything that creates objects.
/// - `finalizer` precedes the first object, so that nothing leaks.
/// - `ownership` decides which objects are the cluster's, before any is created.
/// - `addresses` and `join` maintain existing machines and must not wait for what new ones need.
/// - `isolation` precedes everything that starts a machine.
/// - `revocation` precedes `restore`, whose snapshot may bind a revoked group.
/// - `autoscaling` precedes everything that acts on a pool's size.
/// - `restore` stops the later steps while one control plane makes way for another.
/// - `hibernation` stops the later steps, which would take its machines for failed ones.
/// - `addons` precedes whatever waits for Ready Nodes, because an add-on may be the CNI.
/// - `disruption` precedes `preflight` because host drains wait for it. It checks the pool's
///   replacement blocker instead.
/// - `load_balancers` follows `disruption`, which names the machines that are about to stop.
/// - `preflight` guards all later steps.
/// - `rotation` precedes everything that is issued from the keys.
/// - `images` precedes the endpoint, which may block, because an import takes minutes.
/// - `migration_policy` precedes the endpoint so that no machine migrates without it.
/// - `start_history` is as late as possible, because a guest without machines can still be restored.
/// - `cleanup` precedes `provision` so that a failed machine is not counted as starting.
const STEPS: &[Step] = &[
    paused_vms::step,
    restore::decide::leave_forced_hosts,
    disruption::forced::step,
    pause,
    deletion::step,
    finalizer,
    ownership::step,
    addresses::step,
    isolation::decide::step,
    credentials::revocation::step,
    crate::autoscaling::decide::step,
    restore::decide::step,
    hibernation::decide::step,
    addons::step,
    join::step,
    boot_record::step,
    disruption::step,
    failover::step,
    etcd::decide::step,
    load_balancers::decide::step,
    preflight,
    backup::upgrade::step,
    report_held_upgrade,
    prerequisites::certificate_authorities,
    credentials::rotation::step,
    drift::decide::step,
    storage::images,
    migration_policy::step,
    prerequisites::endpoint,
    prerequisites::kubeconfig,
    prerequisites::cni,
    kubeadm::move_endpoint,
    kubeadm::addons,
    volumes::decide::step,
    cleanup::step,
    restore::decide::start_history,
    provision::step,
];

/// Steps that run even with an invalid spec, so that restarted machines stay reachable.
const INVALID_SPEC_STEPS: &[Step] = &[
    disruption::forced::step,
    pause,
    addresses::step,
    load_balancers::decide::step,
];

/// Plans the next reconcile of a guest cluster.
pub fn plan(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    let visible = restore::visible(desired, observed, previous);
    let mut context = Context::new(desired, &visible, previous, now);
    context.unfiltered = observed;
    run(STEPS, &context)
}

/// Plans the minimum that keeps a guest running while its spec is invalid.
pub fn plan_for_invalid_spec(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    let context = Context::new(desired, observed, previous, now);
    run(INVALID_SPEC_STEPS, &context)
}

/// Plans only the size of each pool, and what limits it.
pub(crate) fn plan_sizes(context: &Context<'_>) -> Plan {
    let mut plan = PlanBuilder::default();
    for pool in &context.desired.pools {
        let existing = crate::context::count(context.members(&pool.name).len());
        let size = scale::target_size(context, &mut plan, pool, existing);
        plan.inner.sizes.insert(pool.name.clone(), size);
    }
    plan.inner
}

fn run(steps: &[Step], context: &Context<'_>) -> Plan {
    let mut plan = PlanBuilder::default();
    for step in steps {
        if step(context, &mut plan) == Flow::Stop {
            break;
        }
    }
    // Guests are polled, not watched. Keep their status fresh even when the plan is blocked.
    if context.initialised && !context.desired.identity.deleting {
        plan.requeue_at(context.in_seconds(60), "guest probe");
    }
    plan.inner
}

fn pause(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if !context.desired.paused {
        return Flow::Next;
    }
    plan.block_on_user(
        Reason::PausedByUser,
        "Reconciliation is paused: set spec.paused to false to resume",
    );
    Flow::Stop
}

fn finalizer(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if context.desired.identity.finalizer {
        return Flow::Next;
    }
    plan.push(Action::AddFinalizer);
    Flow::Stop
}

/// A delete-first rollout plans no machine, so `provision` would not report this.
fn report_held_upgrade(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let mut blockers = context.creation_blockers.values();
    if let Some(blocker) = blockers.find(|blocker| blocker.reason == Reason::VersionSkew) {
        plan.block_once(blocker.clone());
    }
    Flow::Next
}

fn preflight(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let Some(error) = &context.preflight_error else {
        return Flow::Next;
    };
    plan.block_on_user(error.reason, &error.message);
    plan.requeue_at(context.in_seconds(60), "preflight");
    Flow::Stop
}
