//! Keeps on the CA Secret what must outlast the GuestCluster's status.

use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::{labels, names};
use serde_json::json;

use crate::action::{Action, Kind, VersionedRef};
use crate::context::Context;
use crate::decide::{Flow, PlanBuilder};
use crate::observed::Secret;

/// Copies a phase before its first action. Without the copy, a GuestCluster that takes the guest
/// back could start the old control plane beside the new one.
pub(super) fn copy_status(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    status: &RestoreStatus,
) -> Flow {
    let changes_machines = status.first_machine.is_some()
        || (status.phase != RestorePhase::Verifying && !status.phase.is_finished());
    annotate_ca(context, plan, labels::RESTORE_STATUS, |ca| {
        let is_stale = ca
            .restore
            .as_deref()
            .map_or(changes_machines, |copy| copy != status);
        is_stale.then(|| json!(status).to_string())
    })
}

/// A guest that starts empty with used CAs is another guest, whatever its labels say. Its backups
/// must not displace those of the data that it lacks.
pub(crate) fn start_history(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (identity, restore) = (&context.desired.identity, context.previous.restore.as_ref());
    let has_used_cas = identity.taken_back_by.is_some() || restore.is_some();
    if context.initialised || !has_used_cas || restore.is_some_and(|r| !r.phase.is_finished()) {
        return Flow::Next;
    }
    let id = restore.map_or(0, |restore| restore.request.id);
    let uid = format!("{}-{id}", identity.owner_uid());
    annotate_ca(context, plan, labels::HISTORY_UID, |ca| {
        (ca.history_uid.as_ref() != Some(&uid)).then_some(uid)
    })
}

fn annotate_ca(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    key: &'static str,
    change: impl FnOnce(&Secret) -> Option<String>,
) -> Flow {
    let name = names::secrets::ca(&context.desired.identity.name);
    let Some(ca) = context.observed.secrets.get(&name) else {
        return Flow::Next;
    };
    let Some(value) = change(ca) else {
        return Flow::Next;
    };
    plan.push(Action::Annotate {
        object: VersionedRef::new(Kind::Secret, &name, &ca.meta),
        annotations: [(key, value)].into(),
    });
    Flow::Stop
}
