//! Evicts machines once a HostMaintenance's `forceAfterSeconds` has elapsed.
//!
//! Nothing here uses the guest's API, where a tenant can refuse or undo every step of a drain. A
//! plan that takes a machine down ends here, so it holds no other disruption.

use guestcluster_api::labels::Role;
use guestcluster_api::operations::Activity;
use k8s_openapi::jiff::SignedDuration;

use super::{
    Wait, has_started, live_migration, report_blocked_evictions, selection, sequence, traffic,
};
use crate::facts::machines::MachineView;
use crate::facts::{Context, eviction, kept_address, quorum};
use crate::lifecycle::{Flow, PlanBuilder, addresses};
use crate::model::action::{Action, Kind};
use crate::model::disruption::DisruptionReason;

const CAUSE: &str = "forced host drain";
/// After this long, the etcd probe is known to describe a machine's current VMI.
const PROBE_SETTLE_TIME: SignedDuration = SignedDuration::from_mins(2);

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if context.observed.infra.forced.is_empty() {
        return Flow::Next;
    }
    let mut machines: Vec<_> = context
        .machines
        .values()
        .filter(|m| must_move(context, m))
        .collect();
    machines.sort_by_key(|machine| (machine.role, !has_started(context, machine)));
    if !machines.is_empty() {
        plan.requeue_at(context.in_seconds(2), "forced eviction");
    }
    if let Some(machine) = machines.iter().find(|m| check(context, m).is_ok()) {
        update_slices(context, plan);
        let progress = traffic::withdraw(context, plan, machine);
        if let (Ok(()), Some(vmi)) = (&progress, machine.vmi) {
            plan.delete(Kind::Vmi, &machine.name, &vmi.meta, CAUSE);
        }
        report(plan, machine, progress);
        return Flow::Stop;
    }
    // Later steps do this for a guest that is not paused.
    if !context.runs(Activity::Routing) {
        update_slices(context, plan);
        for machine in machines {
            if machine.member.is_some() && !context.is_migrating(machine) {
                traffic::add_to_endpoint(context, plan, machine);
            }
            report(plan, machine, check(context, machine));
        }
        report_blocked_evictions(context, plan);
    }
    Flow::Next
}

fn must_move(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    // An invalid spec may lack the pool, without which the address cannot follow the member.
    let can_rejoin = machine.role == Role::Worker || context.desired.pool(&machine.pool).is_some();
    eviction::is_forced(context, machine)
        && can_rejoin
        && !machine.is_leaving()
        && !machine.is_unmanaged()
        && !machine.host_is_dead
        && selection::is_evicted(context, machine)
}

fn check(context: &Context<'_>, machine: &MachineView<'_>) -> Result<(), Wait> {
    if (context.is_migrating(machine) && !context.is_queued(machine))
        || live_migration::is_on_two_hosts(context, machine)
    {
        return Err(Wait::For("the live migration to finish".to_owned()));
    }
    if let Some(blocker) = quorum_blocker(context, machine) {
        return Err(Wait::For(blocker.to_owned()));
    }
    sequence::wait_for_other_disruptions(context, machine)
}

/// Asks etcd alone, because Node readiness is under the tenant's control.
pub(super) fn quorum_blocker(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Option<&'static str> {
    let control_plane = || {
        context
            .machines
            .values()
            .filter(|m| m.role == Role::ControlPlane)
    };
    if machine.role == Role::Worker {
        return None;
    }
    // A member does not respond while it is defragmented.
    if context.observed.etcd_maintenance.running {
        return Some("etcd maintenance to finish");
    }
    let Some(mut etcd) = context.observed.etcd.known().cloned() else {
        // A single member has downtime in any drain.
        let is_alone = control_plane().count() == 1 && context.desired.control_plane_size() == 1;
        return (!is_alone).then_some("etcd to become reachable");
    };
    if etcd.members.iter().any(|member| member.learner) {
        return Some("an etcd learner to be promoted");
    }
    for member in &mut etcd.members {
        let mut running = control_plane().filter(|m| keeps_running(m));
        member.healthy &= running.any(|m| m.member.is_some_and(|own| own.id == member.id));
    }
    let holds = etcd.members.len() == 1 || quorum::holds_without(&etcd, machine.member?, true);
    (!holds).then_some("enough healthy etcd members to keep quorum without it")
}

/// Cross-checks the etcd probe, which may predate a shutdown or a removal.
fn keeps_running(machine: &MachineView<'_>) -> bool {
    let is_settled = machine.vm.is_some_and(|vm| vm.ready) || machine.boot_age > PROBE_SETTLE_TIME;
    machine.live_vmi().is_some_and(|vmi| vmi.phase == "Running")
        && is_settled
        && !machine.host_is_dead
        && !machine.is_stopped()
        && !kept_address::is_lost(machine)
        && machine.pause().is_none()
        && machine.removal_reason().is_none()
}

/// A restarted etcd member rejoins only once its address Service points to the new VMI.
fn update_slices(context: &Context<'_>, plan: &mut PlanBuilder) {
    let mut all = PlanBuilder::default();
    addresses::step(context, &mut all);
    for action in all.inner.actions {
        if matches!(&action, Action::Apply(object) if object.kind == Kind::EndpointSlice) {
            plan.push(action);
        }
    }
}

fn report(plan: &mut PlanBuilder, machine: &MachineView<'_>, progress: Result<(), Wait>) {
    let reason = DisruptionReason::Evicted;
    let mut message = reason.message(&machine.name, CAUSE);
    let waiting = match progress {
        Ok(()) | Err(Wait::Acting) => None,
        Err(Wait::For(detail)) => Some(format!("waiting for {detail}")),
    };
    if let Some(waiting) = &waiting {
        message = format!("{message}: {waiting}");
    }
    plan.report_eviction(&machine.name, waiting.as_deref());
    plan.block(reason.reason(), message);
}
