//! Decides when the backups of a guest start a new history.

use crate::facts::Context;
use crate::lifecycle::{Flow, PlanBuilder, record};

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
    record::write(context, plan, Some(uid))
}
