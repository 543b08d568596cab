//! Determines what prevents a new machine from being created or from joining.

use guestcluster_api::Reason;
use k8s_openapi::jiff::SignedDuration;

use super::machines::MachineView;
use super::networks::{allocation, checks};
use super::preflight::cdi_ignores_checksums;
use super::{Context, backup, baking, etcd, priority, rotation, spread};
use crate::manifests;
use crate::model::action::{Blocker, CaKind};
use crate::model::desired::Pool;
use crate::model::observed::Disk;

/// How long CDI may retry a new import before its error needs manual intervention.
const IMPORT_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(5);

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
        .or_else(|| image_blocker(context, pool))
        .or_else(|| backup::creation_blocker(context, pool))
}

fn user_data_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let error = context.observed.user_data_errors.get(&pool.name)?;
    Some(Blocker::for_user(
        Reason::UserDataInvalid,
        format!("Cannot render user-data for pool {}: {error}", pool.name),
    ))
}

/// Returns why the pool's root disks cannot be cloned yet.
fn image_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let name = clone_source(context, pool);
    let image = context.observed.disks.get(&name);
    if image.is_some_and(Disk::is_populated) {
        return None;
    }
    let baking = baking::blocker(context, pool);
    if baking.is_some() || !manifests::has_golden(context.desired, pool) {
        return baking;
    }
    if let (None, Some(release)) = (image, unverifying_cdi(context, pool)) {
        return Some(Blocker::for_user(
            Reason::CdiUnsupported,
            format!(
                "CDI {release} cannot verify spec.image.http.checksum: upgrade CDI to v1.65 or later, \
                 or use another image source"
            ),
        ));
    }
    let message = match image.and_then(|image| image.message.as_ref()) {
        Some(cause) => format!("DataVolume {name} is not imported: {cause}"),
        None => format!("DataVolume {name} is not imported yet"),
    };
    let failing = image.filter(|image| image.is_failing);
    let since = failing.and_then(|image| image.first_failure.or(image.meta.created));
    if since.is_some_and(|at| context.now.duration_since(at) > IMPORT_GRACE_PERIOD) {
        let message = format!("{message}. CDI keeps retrying: fix that, or correct the spec");
        return Some(Blocker::for_user(Reason::ImagePending, message));
    }
    Some(Blocker::wait(Reason::ImagePending, message))
}

/// Returns the PVC to clone for a pool. A running guest falls back on the common golden image that
/// the first release imported, because the source may no longer exist.
pub(crate) fn clone_source(context: &Context<'_>, pool: &Pool) -> String {
    let disks = &context.observed.disks;
    let is_populated = |name: &String| disks.get(name).is_some_and(Disk::is_populated);
    let own = manifests::golden_name_for(context.desired, pool);
    if is_populated(&own)
        || !context.initialised
        || pool.image.is_some()
        || context.desired.image.is_baked()
    {
        return own;
    }
    Some(manifests::golden_name(context.desired))
        .filter(is_populated)
        .unwrap_or(own)
}

/// Returns the CDI release if it would import `image.http` without verifying it.
pub(crate) fn unverifying_cdi<'a>(context: &Context<'a>, pool: &Pool) -> Option<&'a str> {
    let release = context.observed.infra.cdi.as_deref();
    release.filter(|release| {
        context.desired.image_of(pool).http.is_some() && cdi_ignores_checksums(release)
    })
}
