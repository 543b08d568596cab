//! Evicts, remediates, restarts, replaces and scales down machines that have joined.
//!
//! Invariants:
//! 1. At most one control-plane machine is selected, and as many workers as their availability budget
//!    allows. A plan takes only one of them down.
//! 2. Status records a removal before it starts. It can be cancelled until the etcd member is
//!    removed or the VM is deleted.
//! 3. A control-plane machine is disrupted only if the guest and etcd are reachable and quorum
//!    holds without it. The order is: drain, leave the endpoint, transfer leadership, remove the
//!    member (if permanent), delete the VMI or VM.
//! 4. Stopped and unmanaged machines are never selected. Paused VMs and a single control-plane
//!    machine are never remediated.
//! 5. A VM on an unreachable host may still be running, so workers wait for fencing. Control-plane
//!    machines are replaced if another host fits, since a removed etcd member is harmless.
//! 6. A machine that only changes hosts is live-migrated if possible, which needs no guest API.
//! 7. Adopted machines are replaced instead of moved.
//! 8. A HostMaintenance evicts a machine that fits nowhere else only if its policy allows it.
//! 9. A forced drain needs neither the guest API nor a Node drain, but still needs quorum.
//! 10. A [local PV](crate::facts::local_volumes) holds up a planned removal, and never a host drain.
//! 11. Rebalancing restarts no machine, and an update of KubeVirt none outside the maintenance window.

mod colocation;
mod drain;
pub(crate) mod forced;
mod latency;
mod live_migration;
mod load_balancers;
pub(crate) mod lost_address;
mod remediation;
mod restart;
mod selection;
mod sequence;
mod traffic;
mod workers;

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;

use super::{Flow, PlanBuilder};
use crate::facts::local_volumes::{self, Hold};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::scheduling::OUT_OF_SERVICE;
use crate::facts::{Context, eviction};
use crate::model::action::{Action, Blocker};
use crate::model::disruption::DisruptionReason;
use crate::model::observed::Launcher;
use crate::model::restore;
use crate::model::site::eviction::Eviction;

pub(crate) use remediation::{
    REMEDIATION_RESET_AFTER, backoff_elapsed, remediations, report_lost_member, will_replace,
};

/// A machine selected for disruption.
#[derive(Clone, Copy, Debug)]
struct Disruption<'c, 'a> {
    machine: &'c MachineView<'a>,
    reason: DisruptionReason,
}

impl Disruption<'_, '_> {
    /// Returns a short phrase for messages.
    fn description(self, context: &Context<'_>) -> &'static str {
        let requests = &context.desired.source.requests.restart;
        let is_requested =
            requests.get(&self.machine.name) == self.machine.vmi.map(|vmi| &vmi.meta.uid);
        match (self.reason, eviction::of(context, self.machine)) {
            (DisruptionReason::Evicted, Some(Eviction::Update)) => "KubeVirt update",
            (DisruptionReason::Evicted, Some(Eviction::Rebalancing)) => "rebalancing",
            (DisruptionReason::Restart, _) if !is_requested => "unhealthy, and holds a local PV",
            _ => self.reason.description(),
        }
    }

    /// Returns whether a local PV keeps the removal from beginning, and reports that.
    fn is_held(self, context: &Context<'_>, plan: &mut PlanBuilder) -> bool {
        let Self { machine, reason } = self;
        let blocker = local_volumes::hold(context, machine, reason);
        let Some(Hold { cause, limit: None }) = blocker else {
            return false;
        };
        let action = reason.message(&machine.name, self.description(context));
        let message = format!("{action}: waiting for {cause}");
        for reason in [reason.reason(), Reason::DrainBlocked] {
            plan.block_once(Blocker::wait(reason, &message));
        }
        true
    }
}

/// Why a step is not complete yet.
pub(crate) enum Wait {
    /// An action of this plan must take effect first.
    Acting,
    /// An external event, described as "…".
    For(String),
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let machines = context.machines.values();
    let leaving = machines.filter(|m| m.is_leaving() || may_have_left_etcd(context, m));
    let mut removals: BTreeMap<_, _> = leaving
        .filter_map(|m| Some((m.name.clone(), m.removal_reason()?)))
        .collect();
    let mut selected = Vec::new();
    for role in [Role::ControlPlane, Role::Worker] {
        let disruptions = match role {
            Role::ControlPlane => Vec::from_iter(selection::next_member(context, plan)),
            Role::Worker => workers::select(context, plan),
        };
        for disruption in disruptions {
            if !disruption.reason.is_temporary() {
                removals.insert(disruption.machine.name.clone(), disruption.reason);
            }
            sequence::advance(context, plan, disruption);
            selected.push(&disruption.machine.name);
        }
    }
    plan.inner.removals = Some(removals);
    report_lost_quorum(context, plan);
    report_unreachable_hosts(context, plan);
    report_blocked_evictions(context, plan);
    report_unmanaged(context, plan);
    remediation::report_waiting(context, plan);
    for machine in context.machines.values() {
        let is_selected = selected.contains(&&machine.name);
        let is_removed = machine.is_leaving() || machine.phase() == Phase::Failed;
        // If no other API server is ready, this one may be the only one that can serve.
        let stays_out =
            may_have_left_etcd(context, machine) && traffic::has_other_backend(context, machine);
        if !is_selected && !is_removed && !stays_out && !machine.is_unmanaged() {
            return_to_service(context, plan, machine);
        }
    }
    Flow::Next
}

/// Only etcd can tell whether a removal may still be cancelled. A stopped machine is let go, as etcd
/// may be stopped with it.
fn may_have_left_etcd(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    machine.role == Role::ControlPlane
        && machine.removal_reason().is_some()
        && machine.was_member()
        && !machine.is_stopped()
        && context.observed.etcd.known().is_none()
}

/// Returns the next machine of `role` that a rollout or scale-down removes.
pub(crate) fn next_removal<'c, 'a>(
    context: &'c Context<'a>,
    role: Role,
) -> Option<(&'c MachineView<'a>, DisruptionReason)> {
    let plan = &mut PlanBuilder::default();
    let next = match role {
        Role::ControlPlane => selection::next_planned_member(context, plan),
        Role::Worker => workers::next_planned(context, plan),
    };
    next.map(|next| (next.machine, next.reason))
}

/// Returns the next machine that a scale-down of `pool` removes.
pub(crate) fn next_surplus<'c, 'a>(
    context: &'c Context<'a>,
    pool: &str,
) -> Option<&'c MachineView<'a>> {
    let next = selection::next_planned(context, pool, None)?;
    (next.reason == DisruptionReason::Surplus).then_some(next.machine)
}

/// Describes the removals that wait for another pool or for a local PV.
pub(crate) fn held_removals(context: &Context<'_>) -> impl Iterator<Item = String> {
    let mut plan = PlanBuilder::default();
    selection::next_planned_member(context, &mut plan);
    workers::next_planned(context, &mut plan);
    let mut blockers = plan.inner.blockers;
    blockers.dedup_by(|one, other| one.message == other.message);
    blockers.into_iter().map(|blocker| blocker.message)
}

/// Returns the machines of `role` that may be disrupted.
fn disruptable<'c, 'a>(
    context: &'c Context<'a>,
    role: Role,
) -> impl Iterator<Item = &'c MachineView<'a>> {
    let machines = context.machines.values();
    machines.filter(move |m| m.role == role && is_disruptable(m))
}

/// Machines that failed to bootstrap are removed by `cleanup`. Handling them here too would flap
/// their endpoint label.
fn is_disruptable(machine: &MachineView<'_>) -> bool {
    !machine.is_leaving() && !machine.is_unmanaged() && machine.phase() != Phase::Failed
}

/// Returns whether the machine's disruption is already in progress.
pub(crate) fn has_started(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let launcher = machine.vmi.and_then(|i| i.launcher.as_ref());
    machine.is_drained()
        || launcher.is_some_and(|pod| pod.out_since.is_some())
        || context.is_migrating(machine)
}

/// Removes a failed machine from the endpoint and from etcd leadership. Returns whether it has
/// stopped serving. The last serving machine is kept.
pub(super) fn ensure_withdrawn(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let launcher = machine.vmi.and_then(|i| i.launcher.as_ref());
    let is_out = |pod: &Launcher| !pod.serving || machine.vm.is_none_or(|vm| !vm.ready);
    traffic::withdraw(context, plan, machine).is_ok() && launcher.is_none_or(is_out)
}

/// Plans the drain of a machine being removed. Returns whether the drain is complete.
pub(super) fn ensure_drained(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let reason = machine.removal_reason().unwrap_or(DisruptionReason::Lost);
    !machine.joined_before() || drain::step(context, plan, machine, reason).is_ok()
}

/// Reverts the preparations for a disruption that was cancelled or has finished.
fn return_to_service(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    live_migration::cancel(context, plan, machine);
    traffic::add_to_endpoint(context, plan, machine);
    let is_evicting = eviction::must_leave_host(context, machine);
    let guest = context.observed.guest.known();
    if let (Some(node), Some(_), false) = (machine.node, guest, is_evicting)
        && node.drained_since.is_some()
        && machine.is_up()
    {
        plan.push(Action::SetDrain {
            node: machine.name.clone(),
            uid: node.uid.clone(),
            since: None,
        });
    }
}

fn report_lost_quorum(context: &Context<'_>, plan: &mut PlanBuilder) {
    if context.observed.quorum_lost {
        plan.block_on_user(
            Reason::QuorumLost,
            format!(
                "etcd has lost quorum, so no machine is changed. Recover the hosts of the missing \
                 members. If their disks are lost, do not restart the surviving member, and run {}",
                restore::command(context.desired)
            ),
        );
    }
}

/// Reports machines on unreachable hosts, and how to fence those hosts.
fn report_unreachable_hosts(context: &Context<'_>, plan: &mut PlanBuilder) {
    let mut hosts: BTreeMap<&str, Vec<&MachineView<'_>>> = BTreeMap::new();
    for machine in context.machines.values().filter(|m| m.host_is_dead) {
        let host = machine.host().unwrap_or_default();
        hosts.entry(host).or_default().push(machine);
    }
    for (host, machines) in hosts {
        let mut all = context.observed.infra.hosts.iter();
        let is_fenced =
            all.any(|h| h.name == host && h.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE));
        let advice = if is_fenced {
            "The host is fenced, and its VMs restart elsewhere once Kubernetes releases them"
                .to_owned()
        } else {
            format!(
                "Its VMs may still be running. An administrator must recover the host or, if it is \
                 certainly powered off, fence it: `kubectl taint node {host} \
                 {OUT_OF_SERVICE}=nodeshutdown:NoExecute`"
            )
        };
        let names: Vec<&str> = machines.iter().map(|m| m.name.as_str()).collect();
        let waiting = machines.iter().filter(|m| m.waits_for_host);
        let waiting: Vec<&str> = waiting.map(|m| m.name.as_str()).collect();
        let unplaceable = if waiting.is_empty() {
            String::new()
        } else {
            let waiting = waiting.join(", ");
            format!(". No other host fits {waiting}: recover this host or add one")
        };
        let names = names.join(", ");
        let message =
            format!("Host {host} is unreachable, which affects {names}. {advice}{unplaceable}");
        plan.block(Reason::AwaitingFence, message);
    }
}

fn report_unmanaged(context: &Context<'_>, plan: &mut PlanBuilder) {
    for machine in context.machines.values().filter(|m| m.is_unmanaged()) {
        if context.desired.asks_to_replace(&machine.name) {
            plan.block(
                Reason::Outdated,
                format!("{} is not replaced while it is unmanaged", machine.name),
            );
        }
        plan.block_eviction(
            &machine.name,
            Reason::HandedOver,
            format!(
                "{0} is unmanaged. To let the operator manage it again, ask an administrator to run `kubectl annotate vm \
                 {0} -n {1} {2}-`",
                machine.name,
                context.desired.identity.namespace,
                guestcluster_api::labels::UNMANAGED
            ),
        );
    }
}

/// Reports machines that stay on a host which they are asked to leave.
fn report_blocked_evictions(context: &Context<'_>, plan: &mut PlanBuilder) {
    for machine in context.machines.values() {
        if let Some(message) = eviction::refusal(context, machine) {
            plan.block(Reason::EvictionDeclined, message);
        }
        let Some(reason) = eviction::blocker(context, machine) else {
            continue;
        };
        let host = machine.host().unwrap_or_default();
        plan.block_eviction(
            &machine.name,
            Reason::NoOtherHost,
            format!(
                "{} cannot be evicted from {host} because it fits on no other host ({reason}). \
                 Uncordon or add a host, or set capacityPolicy: Ignore on the HostMaintenance",
                machine.name
            ),
        );
        plan.requeue_at(context.in_seconds(10), "host capacity");
    }
}
