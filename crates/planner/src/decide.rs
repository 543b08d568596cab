//! The steps of a plan, in order.

mod addresses;
mod boot_record;
mod cleanup;
mod deletion;
mod disruption;
mod drift;
mod etcd;
mod failover;
mod isolation;
mod join;
mod kubeadm;
mod load_balancers;
mod migration_policy;
mod networks;
mod ownership;
mod paused_vms;
mod prerequisites;
mod provision;
mod restore;
mod scale;
mod storage;
mod volumes;

use guestcluster_api::{GuestClusterStatus, Reason};
use k8s_openapi::jiff::Timestamp;

use crate::action::{Action, Blocker, Kind, Plan, Requeue, VersionedRef};
use crate::context::Context;
use crate::desired::Desired;
use crate::observed::{Meta, Observed};

pub use crate::context::endpoint;
pub use crate::context::preflight::{
    PreflightIssue, TESTED_KUBEVIRT, cdi_ignores_checksums, host_refusals, is_minor_upgrade,
    minor_release, parse_version, preflight_error,
};
pub(crate) use deletion::remaining_objects;
pub(crate) use disruption::{
    MIGRATION_TIMEOUT, REMEDIATION_RESET_AFTER, next_removal, remediations,
};

#[doc(hidden)]
#[deprecated]
pub use crate::compat::decide::*;

/// Collects the output of the steps.
#[derive(Default)]
struct PlanBuilder {
    inner: Plan,
    /// Machines that must stop receiving load balancer traffic.
    withdrawn: std::collections::BTreeSet<String>,
}

/// Whether later steps run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Next,
    Stop,
}

type Step = fn(&Context<'_>, &mut PlanBuilder) -> Flow;

/// Order matters:
/// - `paused_vms` only reports. It is first because a paused VM explains the blockers of later steps.
/// - `forced` precedes `pause` because an administrator's time limit overrides a pause.
/// - `pause` forbids all other writes.
/// - `deletion` precedes everything that creates objects.
/// - `finalizer` precedes the first object, so that nothing leaks.
/// - `ownership` decides which objects are the cluster's, before any is created.
/// - `addresses` and `join` maintain existing machines and must not wait for what new ones need.
/// - `isolation` precedes everything that starts a machine.
/// - `restore` stops the later steps while one control plane makes way for another.
/// - `request_addons` precedes whatever waits for Ready Nodes, because an add-on may be the CNI.
/// - `disruption` precedes `preflight` because host drains wait for it. It checks the pool's
///   replacement blocker instead.
/// - `load_balancers` follows `disruption`, which names the machines that are about to stop.
/// - `preflight` guards all later steps.
/// - `images` precedes the endpoint, which may block, because an import takes minutes.
/// - `migration_policy` precedes the endpoint so that no machine migrates without it.
/// - `start_history` is as late as possible, because a guest without machines can still be restored.
/// - `cleanup` precedes `provision` so that a failed machine is not counted as starting.
const STEPS: &[Step] = &[
    paused_vms::step,
    disruption::forced::step,
    pause,
    deletion::step,
    finalizer,
    ownership::step,
    addresses::step,
    isolation::step,
    restore::step,
    request_addons,
    join::step,
    boot_record::step,
    disruption::step,
    failover::step,
    etcd::step,
    load_balancers::step,
    preflight,
    request_backup,
    report_held_upgrade,
    prerequisites::certificate_authorities,
    drift::step,
    storage::images,
    migration_policy::step,
    prerequisites::endpoint,
    prerequisites::kubeconfig,
    prerequisites::cni,
    kubeadm::move_endpoint,
    kubeadm::addons,
    volumes::step,
    cleanup::step,
    restore::start_history,
    provision::step,
];

/// Steps that run even with an invalid spec, so that restarted machines stay reachable.
const INVALID_SPEC_STEPS: &[Step] = &[
    disruption::forced::step,
    pause,
    addresses::step,
    load_balancers::step,
];

/// Plans the next reconcile of a guest cluster.
pub fn plan(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    let visible = crate::restore::visible(desired, observed, previous);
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
        let existing = crate::context::count(context.active_machines(&pool.name).len());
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

impl PlanBuilder {
    fn push(&mut self, action: Action) {
        self.inner.actions.push(action);
    }

    /// Plans the deletion of the observed version of an object, unless it is already terminating.
    fn delete(&mut self, kind: Kind, name: &str, meta: &Meta, reason: &str) {
        if !meta.deleting {
            self.push(Action::Delete {
                object: VersionedRef::new(kind, name, meta),
                why: reason.to_owned(),
            });
        }
    }

    fn has_disruption(&self) -> bool {
        self.inner.actions.iter().any(Action::disruptive)
    }

    fn removes_member_of(&self, name: &str) -> bool {
        self.inner.actions.iter().any(
            |action| matches!(action, Action::RemoveEtcdMember { machine, .. } if machine == name),
        )
    }

    /// Returns whether this plan bootstraps a machine of `pool`.
    fn starts_join(&self, pool: &str) -> bool {
        let starts =
            |action: &Action| matches!(action, Action::WriteUserData(data) if data.pool == pool);
        self.inner.actions.iter().any(starts)
    }

    fn block(&mut self, reason: Reason, message: impl Into<String>) {
        let message = message.into();
        self.inner.holds.push(Blocker {
            reason,
            message,
            needs_person: false,
        });
    }

    /// Adds a blocker unless the plan already has it.
    fn block_once(&mut self, blocker: Blocker) {
        if !self.inner.holds.contains(&blocker) {
            self.inner.holds.push(blocker);
        }
    }

    fn block_on_user(&mut self, reason: Reason, message: impl Into<String>) {
        let message = message.into();
        self.inner.holds.push(Blocker {
            reason,
            message,
            needs_person: true,
        });
    }

    /// Returns whether an object of another owner has this name, and reports the conflict.
    fn block_if_taken(&mut self, context: &Context<'_>, name: &str) -> bool {
        let Some(owner) = context.observed.taken.get(name) else {
            return false;
        };
        let message = format!(
            "The name {name} is taken by {owner}, which does not belong to this cluster: give the \
             GuestCluster another name or namespace, unless that object is being deleted"
        );
        self.block_on_user(Reason::NameTaken, message);
        true
    }

    fn requeue_at(&mut self, at: Timestamp, cause: &'static str) {
        let requeue = std::mem::take(&mut self.inner.requeue);
        self.inner.requeue = requeue.sooner(Requeue::At(at, cause));
    }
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

fn request_addons(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    plan.inner.addons = crate::addons::request(context);
    Flow::Next
}

/// The backup controller takes a backup when this blocker appears in status.
fn request_backup(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let mut blockers = context.creation_blockers.values();
    if let Some(blocker) = blockers.find(|blocker| blocker.reason == Reason::AwaitingBackup) {
        plan.block_once(blocker.clone());
    }
    Flow::Next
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
