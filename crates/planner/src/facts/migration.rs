//! Determines whether a machine can change hosts without a restart.

use guestcluster_placement::Rollout;
use k8s_openapi::jiff::SignedDuration;

use super::machines::MachineView;
use super::{Context, capacity, kept_address, quota};
use crate::manifests;
use crate::model::desired::Pool;
use crate::model::observed::{Migratable, Progress};

/// Time after which a migration is abandoned for a restart. KubeVirt's own timeouts are 5 minutes
/// for an unschedulable target, 15 for a pending one, and by default 150 seconds per GiB.
pub(crate) const MIGRATION_TIMEOUT: SignedDuration = SignedDuration::from_mins(20);

/// Returns whether the machine's live migration is under way, or can start.
pub(super) fn avoids_restart(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    match context.migration(machine) {
        Some(migration) => migration.progress != Progress::Failed,
        None => !machine.adopted && pool_if_possible(context, machine).is_some(),
    }
}

/// Returns the machine's pool if a live migration stands a chance.
pub(crate) fn pool_if_possible<'a>(
    context: &Context<'a>,
    machine: &MachineView<'_>,
) -> Option<&'a Pool> {
    let (vmi, pool) = (machine.live_vmi()?, context.desired.pool(&machine.pool)?);
    let is_possible = vmi.migratable == Migratable::Yes
        && vmi.pause.is_none()
        && !vmi.launcher.as_ref()?.migration_ruled_out
        && !pool.has_devices()
        && manifests::migrates_within(context.desired, pool, MIGRATION_TIMEOUT)
        && (vmi.pod_addresses.is_none() || keeps_address(context, machine))
        && quota::migration_shortfall(&context.observed.infra, pool, &machine.name).is_none()
        && matches!(
            capacity::fit_elsewhere(context, machine)?,
            Rollout::Surge { .. }
        );
    is_possible.then_some(pool)
}

fn keeps_address(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    // Without a record, a lost address would go unnoticed.
    let gets_record =
        kept_address::missing_record(machine).is_some() && machine.user_data.is_some();
    context.desired.settings.infra_keeps_vm_addresses
        && kept_address::recorded_change(context.desired, context.previous, context.now).is_none()
        && (kept_address::at_boot(machine).is_some() || gets_record)
}
