//! Determines what prevents a new machine from being created or from joining.

use guestcluster_api::Reason;

use super::machines::MachineView;
use super::networks::{allocation, checks};
use super::{Context, backup, etcd, priority, rotation, spread};
use crate::model::action::{Blocker, CaKind};
use crate::model::desired::Pool;

/// Returns why a new machine could not join. Checked before a machine is removed ahead of its
/// replacement.
pub(crate) fn replacement(context: &Context<'_>, pool: &str) -> Option<String> {
    let observed = context.observed;
    for ca in CaKind::required(context.desired) {
        let name = ca.secret(&context.desired.identity.name);
        if !observed.secrets.contains_key(&name) {
            return Some(format!("Secret {name} is missing"));
        }
        if observed.damaged_secrets.contains_key(&name) {
            return Some(format!("Secret {name} is invalid"));
        }
    }
    if context.endpoint.is_none() {
        return Some("the endpoint has no address".to_owned());
    }
    // Without workers, only the operator's route may be broken, but a wrong guess costs a member.
    if observed.is_endpoint_down() {
        return Some("the endpoint is unreachable".to_owned());
    }
    // A replacement would be rejected too, unless this machine is new and waits for quota that a
    // removal would free.
    let is_rejected = |m: &&MachineView<'_>| {
        m.pod_rejection().is_some() && m.joined_before() && !context.is_outdated(m)
    };
    if let Some(machine) = context.active_machines(pool).into_iter().find(is_rejected) {
        return Some(machine.state());
    }
    let blocker = context
        .creation_blockers
        .get(pool)
        .cloned()
        .or_else(|| context.images().unreadable(context.desired.pool(pool)?))
        .or_else(|| allocation::replacement_shortfall(context, context.desired.pool(pool)?))
        .map(|blocker| blocker.message);
    blocker.or_else(|| priority::missing_class(&observed.infra, context.desired.pool(pool)?))
}

/// Returns why no machine can be created in the pool.
pub(super) fn creation(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    user_data_blocker(context, pool)
        .or_else(|| rotation::creation_blocker(context))
        .or_else(|| spread::creation_blocker(context, pool))
        .or_else(|| etcd::creation_blocker(context, pool))
        .or_else(|| checks::check_pool(context, pool).err())
        .or_else(|| context.images().blocker(pool))
        .or_else(|| backup::creation_blocker(context, pool))
}

fn user_data_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let error = context.observed.user_data_errors.get(&pool.name)?;
    Some(Blocker::for_user(
        Reason::UserDataInvalid,
        format!("Cannot render user-data for pool {}: {error}", pool.name),
    ))
}
