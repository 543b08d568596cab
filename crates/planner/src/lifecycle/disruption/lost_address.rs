//! Restarts a bridged machine that has lost its address in a live migration, whoever started that.
//!
//! The machine is cut off already, so this needs no drain, no quorum and no guest API.

use guestcluster_api::conditions::Reason;
use guestcluster_api::{labels, names};

use crate::facts::{Context, kept_address};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::{Action, Kind, VersionedRef};

const CAUSE: &str = "it lost its address in a live migration";

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    for machine in context
        .machines
        .values()
        .filter(|m| !m.is_unmanaged() && !m.is_leaving())
    {
        let (Some(vmi), Some(secret)) = (machine.vmi, machine.user_data) else {
            continue;
        };
        if let Some(record) = kept_address::missing_record(machine) {
            let name = names::user_data_secret(&machine.name);
            plan.push(Action::Annotate {
                object: VersionedRef::new(Kind::Secret, &name, &secret.meta),
                annotations: [(labels::BOOT_ADDRESS, record)].into(),
            });
        }
        if kept_address::is_lost(machine) && !machine.host_is_dead && vmi.pause.is_none() {
            // Status comes first, because the restart removes the evidence.
            // The condition is written with `addressChange`, which an outdated CRD would drop.
            let is_recorded = context
                .previous
                .conditions
                .iter()
                .any(|c| c.reason == Reason::AddressNotKept.as_str());
            if is_recorded && !plan.has_disruption() {
                plan.delete(Kind::Vmi, &machine.name, &vmi.meta, CAUSE);
            }
            plan.block(
                Reason::AddressNotKept,
                format!("Restarting {}: {CAUSE}", machine.name),
            );
            plan.requeue_at(context.in_seconds(1), "lost address");
            // The guest may still count it as healthy, and so allow another disruption.
            return Flow::Stop;
        }
    }
    Flow::Next
}
