//! The steps of a plan, in order.

mod addresses;
mod capacity;
mod cleanup;
mod deletion;
mod disruption;
pub mod endpoint;
mod join;
mod kubeadm;
mod migration_policy;
mod preflight;
mod prerequisites;
mod provision;
pub(crate) mod rollout;
mod storage;

use std::collections::BTreeMap;

use guestcluster_api::names;
use guestcluster_api::{GuestClusterStatus, Reason};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::action::{Action, Blocker, Plan, Requeue};
use crate::desired::Desired;
use crate::machines::MachineView;
use crate::observed::Observed;
use crate::ordinals::Ordinals;

pub(crate) use deletion::remaining_objects;
pub(crate) use disruption::{
    MIGRATION_LIMIT, REMEDIATION_RESET_AFTER, WAIT_SEPARATOR, remediations,
};
pub use preflight::{
    PreflightIssue, TESTED_KUBEVIRT, cdi_ignores_checksums, host_refusals, minor_release,
    preflight_error,
};
pub(crate) use preflight::{parse_version, preflight_warning};

/// Input shared by all steps.
pub(crate) struct Context<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    pub(crate) previous: &'a GuestClusterStatus,
    pub(crate) now: Timestamp,
    pub(crate) machines: BTreeMap<String, MachineView<'a>>,
}

/// Collects the output of the steps.
#[derive(Default)]
pub(crate) struct PlanBuilder {
    inner: Plan,
}

/// Whether later steps run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Next,
    Stop,
}

type Step = fn(&Context<'_>, &mut PlanBuilder) -> Flow;

/// Order matters:
/// - `pause` is first because it forbids all writes.
/// - `deletion` precedes everything that creates objects.
/// - `finalizer` precedes the first object, so that nothing leaks.
/// - `addresses` and `join` maintain existing machines and must not wait for what new ones need.
/// - `disruption` precedes `preflight` because host drains wait for it. It checks the pool's
///   replacement blocker instead.
/// - `preflight` guards all later steps.
/// - `images` precedes the endpoint, which may block, because an import takes minutes.
/// - `migration_policy` precedes the endpoint so that no machine migrates without it.
/// - `cleanup` precedes `provision` so that a failed machine is not counted as starting.
const STEPS: &[(&str, Step)] = &[
    ("pause", pause),
    ("deletion", deletion::step),
    ("finalizer", finalizer),
    ("addresses", addresses::step),
    ("joined", join::step),
    ("depart", disruption::step),
    ("acceptance", preflight::step),
    ("authorities", prerequisites::certificate_authorities),
    ("image", storage::images),
    ("policy", migration_policy::step),
    ("endpoint", prerequisites::endpoint),
    ("kubeconfig", prerequisites::kubeconfig),
    ("cni", prerequisites::cni),
    ("server", endpoint::step),
    ("addons", kubeadm::addons),
    ("replace", cleanup::step),
    ("machines", provision::step),
];

/// Steps that run even with an invalid spec, so that restarted machines stay reachable.
const INVALID_SPEC_STEPS: &[(&str, Step)] = &[("pause", pause), ("addresses", addresses::step)];

/// Plans the next reconcile of a guest cluster.
pub fn plan(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    run(STEPS, (desired, observed, previous), now)
}

/// Plans the minimum that keeps a guest running while its spec is invalid.
pub fn plan_for_invalid_spec(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Plan {
    run(INVALID_SPEC_STEPS, (desired, observed, previous), now)
}

fn run(
    steps: &[(&str, Step)],
    (desired, observed, previous): (&Desired, &Observed, &GuestClusterStatus),
    now: Timestamp,
) -> Plan {
    let machines = crate::machines::machines(desired, observed, previous, now);
    let context = Context {
        desired,
        observed,
        previous,
        now,
        machines,
    };
    let mut plan = PlanBuilder::default();
    for (_, step) in steps {
        if step(&context, &mut plan) == Flow::Stop {
            break;
        }
    }
    // Guests are polled, not watched. Keep their status fresh even when the plan is blocked.
    if context.initialised() && !desired.identity.deleting {
        plan.requeue_at(context.in_seconds(60), "guest probe");
    }
    plan.inner
}

impl PlanBuilder {
    pub(crate) fn push(&mut self, action: Action) {
        self.inner.actions.push(action);
    }

    pub(crate) fn has_disruption(&self) -> bool {
        self.inner.actions.iter().any(Action::disruptive)
    }

    /// Returns whether this plan bootstraps a machine of `pool`.
    pub(crate) fn starts_join(&self, pool: &str) -> bool {
        let starts =
            |action: &Action| matches!(action, Action::WriteUserData(data) if data.pool == pool);
        self.inner.actions.iter().any(starts)
    }

    /// Records the target size of a pool.
    pub(crate) fn size(&mut self, pool: &str, size: u32) {
        self.inner.sizes.insert(pool.to_owned(), size);
    }

    pub(crate) fn block(&mut self, reason: Reason, message: impl Into<String>) {
        let message = message.into();
        self.inner.holds.push(Blocker {
            reason,
            message,
            needs_person: false,
        });
    }

    /// Adds a blocker unless the plan already has it.
    pub(crate) fn block_once(&mut self, blocker: Blocker) {
        if !self.inner.holds.contains(&blocker) {
            self.inner.holds.push(blocker);
        }
    }

    pub(crate) fn block_on_user(&mut self, reason: Reason, message: impl Into<String>) {
        let message = message.into();
        self.inner.holds.push(Blocker {
            reason,
            message,
            needs_person: true,
        });
    }

    pub(crate) fn requeue_at(&mut self, at: Timestamp, cause: &'static str) {
        let requeue = std::mem::take(&mut self.inner.requeue);
        self.inner.requeue = requeue.sooner(Requeue::At(at, cause));
    }
}

impl Context<'_> {
    /// Whether `kubeadm init` has completed. From then on, machines only join.
    pub(crate) fn initialised(&self) -> bool {
        initialised(self.previous, &self.machines)
    }

    pub(crate) fn in_seconds(&self, seconds: i64) -> Timestamp {
        self.now + SignedDuration::from_secs(seconds)
    }

    /// The API endpoint in use, once known.
    pub(crate) fn endpoint(&self) -> Option<(String, u16)> {
        endpoint::in_use(self.desired, self.observed, self.previous, &self.machines)
    }

    pub(crate) fn ordinals(&self) -> Ordinals<'_> {
        Ordinals {
            cluster: &self.desired.identity.name,
            seen: self.observed,
            previous: self.previous,
            machines: &self.machines,
        }
    }
}

/// Returns whether status or a joined control-plane machine shows that `kubeadm init` completed.
pub(crate) fn initialised(
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
) -> bool {
    let has_joined = |m: &MachineView<'_>| {
        m.pool == names::CONTROL_PLANE_POOL && (m.has_joined() || m.is_bootstrapped())
    };
    previous.initialised || machines.values().any(has_joined)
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
