//! Determines which machines must leave their host, for a KubeVirt eviction or a HostMaintenance.

use guestcluster_api::Reason;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;

use super::{live_migration, quorum};
use crate::decide::{Context, PlanBuilder, rollout};
use crate::disruption::DisruptionReason;
use crate::machines::MachineView;

/// Returns whether the machine's eviction is requested and allowed.
///
/// KubeVirt evictions are honoured regardless of capacity, because a user asked for them
/// explicitly, for example with `kubectl drain`.
pub(super) fn must_leave_host(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    is_marked_for_eviction(machine)
        || (maintenance_policy(context, machine).is_some()
            && eviction_blocker(context, machine).is_none())
}

fn is_marked_for_eviction(machine: &MachineView<'_>) -> bool {
    machine.instance.is_some_and(|i| i.evicted_from.is_some())
}

/// Returns the capacity policy of the HostMaintenance on the machine's host.
fn maintenance_policy(context: &Context<'_>, machine: &MachineView<'_>) -> Option<CapacityPolicy> {
    let draining = &context.observed.infra.emptied;
    draining.get(machine.host()?).copied()
}

/// Returns why the machine must stay on a draining host: it fits nowhere else, and the policy
/// allows no downtime.
fn eviction_blocker(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let allows_downtime = match maintenance_policy(context, machine)? {
        CapacityPolicy::Enforce => false,
        CapacityPolicy::Warn => {
            machine.role == Role::ControlPlane
                && quorum::allows(context, machine, DisruptionReason::Evicted)
        }
        CapacityPolicy::Ignore => true,
    };
    // A migrating machine has a target host already, which its own Pod may have filled.
    if allows_downtime || live_migration::is_migrating(context, machine) {
        return None;
    }
    // A machine that is already stopping cannot be kept.
    let is_live = machine.instance.is_some_and(|i| !i.meta.deleting);
    rollout::no_other_host(context, machine).filter(|_| is_live)
}

/// Reports machines that cannot leave a draining host.
pub(super) fn report_blocked_evictions(context: &Context<'_>, plan: &mut PlanBuilder) {
    for machine in context
        .machines
        .values()
        .filter(|m| !is_marked_for_eviction(m))
    {
        let Some(reason) = eviction_blocker(context, machine) else {
            continue;
        };
        let host = machine.host().unwrap_or_default();
        plan.block(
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
