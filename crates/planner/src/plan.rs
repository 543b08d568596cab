//! The steps of a plan, in order.

use guestcluster_api::conditions::Reason;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::Timestamp;

use crate::facts::preflight::candidate_error;
use crate::facts::{Context, window};
use crate::features::{
    addons, autoscaling, backup, baking, credentials, drift, etcd, hibernation, isolation,
    load_balancers, restore, security, volumes,
};
use crate::lifecycle::{
    Flow, PlanBuilder, addresses, boot_record, cleanup, deletion, disruption, failover, fenced,
    join, kubeadm, migration_policy, operator_change, ownership, paused_vms, prerequisites,
    promotion, provision, record, storage,
};
use crate::model::access::is_unaccepted;
use crate::model::action::{Action, Plan};
use crate::model::desired::Desired;
use crate::model::observed::Observed;

type Step = fn(&Context<'_>, &mut PlanBuilder) -> Flow;

/// Each step runs in the modes in which its activity does, and one without an activity in all. A step
/// that serves several activities asks for the others itself. The order says only what needs what:
/// - `paused_vms` only reports. It is first because a paused VM explains the blockers of later steps.
/// - `finalizer` and `ownership` precede the first object, so that nothing leaks.
/// - `record` precedes everything that acts on a lasting fact.
/// - `record_policies` precedes `hibernation`, after which the guest cannot be asked.
/// - `isolation` and `revocation` precede everything that starts a machine.
/// - `autoscaling` precedes everything that acts on a pool's size.
/// - `addons` precedes whatever waits for Ready Nodes, because an add-on may be the CNI.
/// - `load_balancers` follows `disruption`, which names the machines that are about to stop.
/// - `preflight` guards what new machines need. Existing ones are maintained before it.
/// - `rotation` precedes the machines that are made from its keys.
/// - `issuer` follows the check of the key Secrets, so that it never publishes a dropped key.
/// - `images` precedes the endpoint, which may block, because an import takes minutes.
/// - `migration_policy` precedes the endpoint so that no machine migrates without it.
/// - `start_history` is as late as possible, because a guest without machines can still be restored.
/// - `cleanup` precedes `provision` so that a failed machine is not counted as starting.
const STEPS: &[(Option<Activity>, Step)] = &[
    (None, paused_vms::step),
    (
        Some(Activity::ForcedDrain),
        restore::decide::leave_forced_hosts,
    ),
    (Some(Activity::ForcedDrain), disruption::forced::step),
    (None, pause),
    (None, operator_change::report_missing_settings),
    (None, delete),
    (Some(Activity::Ownership), finalizer),
    (Some(Activity::Ownership), ownership::step),
    (Some(Activity::Ownership), security::issuer::set_owner),
    (Some(Activity::Routing), addresses::step),
    (Some(Activity::Revocation), record::step),
    (Some(Activity::Ownership), volumes::decide::record_policies),
    (Some(Activity::Isolation), isolation::decide::step),
    (Some(Activity::Revocation), credentials::revocation::step),
    (Some(Activity::Revocation), credentials::kubeconfig::step),
    (Some(Activity::Approval), security::approval::step),
    (Some(Activity::Autoscaler), autoscaling::decide::step),
    (None, restore::decide::step),
    (Some(Activity::Resume), hibernation::decide::resume),
    (Some(Activity::Hibernation), hibernation::decide::step),
    (Some(Activity::AddonSync), addons::step),
    (Some(Activity::AddonSync), addons::kube_proxy::step),
    (Some(Activity::AddonSync), security::pod_security::step),
    (Some(Activity::Provisioning), join::step),
    (Some(Activity::Provisioning), boot_record::step),
    (Some(Activity::Routing), disruption::lost_address::step),
    (Some(Activity::HostDrain), disruption::step),
    (Some(Activity::HostDrain), failover::step),
    (Some(Activity::Routing), fenced::step),
    (Some(Activity::Defragmentation), etcd::decide::step),
    (Some(Activity::LoadBalancers), load_balancers::decide::step),
    (Some(Activity::Provisioning), preflight),
    (Some(Activity::Provisioning), backup::upgrade::step),
    (Some(Activity::Provisioning), report_held_upgrade),
    (Some(Activity::Provisioning), report_closed_window),
    (
        Some(Activity::Rollout),
        baking::condition::report_failed_upgrade,
    ),
    (
        Some(Activity::Provisioning),
        prerequisites::certificate_authorities,
    ),
    (Some(Activity::Provisioning), credentials::rotation::step),
    (Some(Activity::Provisioning), security::issuer::step),
    (Some(Activity::DriftRepair), drift::decide::step),
    (Some(Activity::Provisioning), storage::images),
    (Some(Activity::Provisioning), migration_policy::step),
    (Some(Activity::Provisioning), prerequisites::endpoint),
    (
        Some(Activity::Rollout),
        operator_change::update_default_images,
    ),
    (Some(Activity::AddonSync), prerequisites::cni),
    (Some(Activity::Provisioning), kubeadm::move_endpoint),
    (Some(Activity::AddonSync), kubeadm::addons),
    (Some(Activity::AddonSync), volumes::decide::step),
    (Some(Activity::Provisioning), cleanup::step),
    (Some(Activity::Provisioning), restore::decide::start_history),
    (Some(Activity::Provisioning), provision::step),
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
    run(&context)
}

/// Plans the minimum that keeps a guest running while its spec is invalid.
pub fn plan_for_invalid_spec(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    let mut context = Context::new(desired, observed, previous, now);
    context.signals.invalid = true;
    if is_unaccepted(previous) {
        return revoke_only(&context);
    }
    run(&context)
}

/// Plans only what turns traffic away from the machines on failed hosts.
pub fn plan_failover(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    let (context, mut plan) = (
        Context::new(desired, observed, previous, now),
        PlanBuilder::default(),
    );
    if context.runs(Activity::HostDrain) {
        failover::step(&context, &mut plan);
    }
    if context.runs(Activity::LoadBalancers) {
        load_balancers::decide::avoid_dead(&context, &mut plan);
    }
    plan.inner
}

/// Nothing else may follow a spec that its class has not accepted.
fn revoke_only(context: &Context<'_>) -> Plan {
    let mut plan = PlanBuilder::default();
    for (activity, step) in STEPS {
        let runs = *activity == Some(Activity::Revocation) && context.runs(Activity::Revocation);
        if runs && step(context, &mut plan) == Flow::Stop {
            break;
        }
    }
    plan.requeue_at(context.in_seconds(10), "class admission");
    plan.inner
}

fn run(context: &Context<'_>) -> Plan {
    let mut plan = PlanBuilder::default();
    for (activity, step) in STEPS {
        if activity.is_none_or(|activity| context.runs(activity))
            && step(context, &mut plan) == Flow::Stop
        {
            break;
        }
    }
    restore::decide::report_phase(context, &mut plan);
    promotion::advise(context, &mut plan);
    // Guests are polled, not watched. Keep their status fresh even when the plan is blocked.
    if context.initialised && !context.desired.is_being_removed() {
        plan.requeue_at(context.in_seconds(60), "guest probe");
    }
    plan.inner
}

fn pause(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if context.mode() != Mode::Paused {
        return Flow::Next;
    }
    plan.block_on_user(
        Reason::PausedByUser,
        "Reconciliation is paused: set spec.paused to false to resume",
    );
    Flow::Next
}

fn delete(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    deletion::step(context, plan, restore::decide::undo_switch)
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
    if let Some(error) = candidate_error(context.desired, context.observed, context.previous) {
        plan.block_on_user(error.reason, error.message);
    } else {
        promotion::report_hold(context, plan);
    }
    let mut blockers = context.creation_blockers.values();
    if let Some(blocker) = blockers.find(|blocker| blocker.reason == Reason::VersionSkew) {
        plan.block_once(blocker.clone());
    }
    Flow::Next
}

fn report_closed_window(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let Some(message) = window::message(context) else {
        if let Some(message) = window::pause_message(context) {
            plan.block(Reason::AwaitingWindow, message);
        }
        return Flow::Next;
    };
    if let Ok(opening) = context.desired.calendar().opening(context.now) {
        plan.block(Reason::AwaitingWindow, message);
        plan.requeue_at(opening, "maintenance window");
    } else {
        // Unlike AwaitingWindow, this silences no alert.
        plan.block(Reason::InvalidWindow, message);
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
