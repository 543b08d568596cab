//! Handles machines adopted from Cluster API.
//!
//! The operator never restarts them: the etcd member would get a Pod IP that its peers do not know,
//! and a container disk would be reset. Instead of moving, an adopted machine is replaced like an
//! outdated one, with surge if a host fits.

use guestcluster_api::Reason;
use guestcluster_api::labels::Role;

use super::{colocation, eviction, quorum};
use crate::decide::{Context, PlanBuilder};
use crate::disruption::DisruptionReason;
use crate::machines::{MachineView, Phase};

/// Returns whether an adopted machine must be replaced because it has to move or has restarted.
pub(in crate::decide) fn is_displaced(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let must_move = || {
        eviction::must_leave_host(context, machine) || colocation::must_separate(context, machine)
    };
    machine.adopted && (machine.is_restarted() || must_move())
}

/// Reports an adopted etcd member that cannot recover and that quorum depends on.
pub(in crate::decide) fn report_lost_member(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) {
    let cause = match machine.phase() {
        Phase::Leaving | Phase::Ready => return,
        _ if machine.is_lost() => "was deleted with its disk",
        _ if machine.is_restarted() => "restarted and lost its IP",
        _ => return,
    };
    if machine.role == Role::Worker || quorum::allows(context, machine, DisruptionReason::Lost) {
        return;
    }
    plan.block_on_user(
        Reason::Lost,
        format!(
            "Adopted machine {} {cause}, so its etcd member cannot recover. Replacing it requires \
             quorum: recover the other members, or restore etcd from a snapshot",
            machine.name
        ),
    );
}
