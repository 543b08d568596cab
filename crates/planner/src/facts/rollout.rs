//! Chooses each pool's rollout strategy: create replacements first (surge), or delete outdated
//! machines first.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_placement::Rollout;

use super::baking::has_lost_source;
use super::machines::MachineView;
use super::preflight::host_refusals;
use super::{Context, blockers, capacity, endpoint, eviction, quota, removal, rotation, spread};
use crate::manifests;
use crate::model::baking;
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;
use crate::model::version::parse_version;

/// The rollout state of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    /// Desired replicas.
    pub(crate) replicas: usize,
    /// Extra machines allowed during the rollout.
    pub(crate) surge: usize,
    /// Machines to replace now.
    pub(crate) outdated: usize,
    /// Whether a machine may be removed before its replacement exists.
    pub(crate) deletes_first: bool,
    /// Replicas that may be unavailable.
    pub(crate) max_unavailable: usize,
    /// Progress message for conditions.
    pub(crate) message: Option<String>,
    /// Whether manual intervention is needed.
    pub(crate) is_stuck: bool,
}

/// Why a machine is outdated.
pub(crate) enum Cause {
    /// Its template hash differs from the spec's.
    Template,
    /// It was created before `spec.rolloutAfter`.
    Requested,
    /// Its class asks for a fresher image.
    OldImage,
    /// Less than a third of its certificates' lifetime remains.
    Expiring,
    /// Its certificate lacks this SAN.
    MissingSan(String),
    /// `certSANs` or `certificateValidityPeriod` was edited.
    CertificateSettings,
    /// It uses this previous endpoint.
    StaleEndpoint(String),
    /// It has the keys of another step of a rotation.
    Rotation,
    /// It was adopted, and has to move or has restarted.
    Displaced,
    /// Its root disk can never be filled.
    LostImage,
    /// A user asked for its replacement.
    Replace,
}

impl Cause {
    /// Returns a short phrase for messages.
    pub(crate) fn description(&self) -> String {
        match self {
            Self::Template => "spec changed".to_owned(),
            Self::Requested => "created before spec.rolloutAfter".to_owned(),
            Self::OldImage => "its class refreshes the node image".to_owned(),
            Self::CertificateSettings => "certificate settings changed".to_owned(),
            Self::Rotation => "CAs and keys are rotated".to_owned(),
            Self::LostImage => "its node image was deleted before it was cloned".to_owned(),
            Self::Replace => "requested".to_owned(),
            Self::Expiring => "certificates expire soon".to_owned(),
            Self::MissingSan(name) => format!("certificate lacks SAN {name}"),
            Self::StaleEndpoint(server) => format!("still using endpoint {server}"),
            Self::Displaced => DisruptionReason::Displaced.description().to_owned(),
        }
    }
}

pub(super) fn outdated_machines(context: &Context<'_>) -> BTreeMap<String, Cause> {
    let entry = |m: &MachineView<'_>| Some((m.name.clone(), cause(context, m)?));
    context.machines.values().filter_map(entry).collect()
}

fn cause(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Cause> {
    if machine.is_unmanaged() {
        return None;
    }
    if context.desired.asks_to_replace(&machine.name) {
        return Some(Cause::Replace);
    }
    if context.matches_template(machine) == Some(false) {
        return Some(Cause::Template);
    }
    if !machine.joined_before()
        && machine
            .root_disk
            .is_some_and(|disk| has_lost_source(context.desired, context.observed, disk))
    {
        return Some(Cause::LostImage);
    }
    if predates_rollout_after(context, machine) {
        let is_own = context.desired.own_rollout_after() == context.desired.rollout_after;
        return Some(if is_own {
            Cause::Requested
        } else {
            Cause::OldImage
        });
    }
    if rotation::is_outdated(context, machine) {
        return Some(Cause::Rotation);
    }
    if is_expiring(context, machine) {
        return Some(Cause::Expiring);
    }
    let missing_san = endpoint::missing_san(context, machine).map(Cause::MissingSan);
    let stale = || endpoint::stale_server(context, machine);
    missing_san
        .or_else(|| stale().map(|server| Cause::StaleEndpoint(server.to_owned())))
        .or_else(|| {
            has_old_certificate_settings(context, machine).then_some(Cause::CertificateSettings)
        })
        .or_else(|| eviction::is_displaced(context, machine).then_some(Cause::Displaced))
}

fn has_old_certificate_settings(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let recorded = machine
        .previous
        .and_then(|p| p.certificate_settings.as_ref());
    recorded.is_some_and(|digest| *digest != manifests::certificate_digest(context.desired))
}

/// A machine is as old as the baked image of its disk.
fn predates_rollout_after(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let image = machine.root_disk.and_then(|disk| disk.node_image.as_ref());
    // An image refresh has nothing new for a pool with an image of its own.
    let after = image
        .and(context.desired.rollout_after)
        .or_else(|| context.desired.own_rollout_after());
    let Some(after) = machine.vm.and(after) else {
        return false;
    };
    let is_older = machine.created().is_some_and(|created| created < after)
        || image.is_some_and(|name| baking::predates(name, Some(after), context.now));
    after <= context.now && is_older && !context.awaits_fresh_image
}

/// Certificates are renewed by replacing the machine. The threshold is based on the replacement's
/// lifetime, so that no setting causes an endless rollout.
fn is_expiring(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let certificate = context.observed.certificates.get(&machine.name);
    certificate.is_some_and(|certificate| {
        certificate.not_after.duration_since(context.now) < context.desired.certificate_validity / 3
    })
}

/// Returns whether the pool's rollout waits for the candidate, which would replace each machine a
/// second time. Renewals, an earlier upgrade and what the candidate itself waits for go on.
fn awaits_candidate(context: &Context<'_>, pool: &Pool) -> bool {
    let can_wait = |m: &MachineView<'_>| {
        context.outdated.get(&m.name).is_none_or(|cause| {
            matches!(cause, Cause::Template | Cause::Requested | Cause::OldImage)
                && !is_expiring(context, m)
                && !super::window::cannot_wait(context, m)
        })
    };
    let mut machines = context.active_machines(&pool.name).into_iter();
    // Outside the window, only what cannot wait is outdated.
    let is_open = context.desired.calendar().wait(context.now).is_none();
    context.desired.candidate().is_some()
        && is_open
        && context.old_control_plane_version.is_none()
        && machines.all(can_wait)
        && !super::steps::needs_rollout(context, &pool.name)
}

/// Returns the rollout state of a pool.
pub(super) fn target(context: &Context<'_>, pool: &Pool) -> Target {
    let mut target = Target {
        replicas: usize::try_from(pool.replicas).unwrap_or(usize::MAX),
        max_unavailable: usize::try_from(pool.max_unavailable).unwrap_or(usize::MAX),
        ..Target::default()
    };
    let mut outdated = context.members(&pool.name);
    let total = outdated.len();
    outdated.retain(|machine| context.is_outdated(machine));
    let Some(first) = outdated.first() else {
        return target;
    };
    let holds = outdated.iter().map(|m| {
        context
            .signals
            .hold(removal::activity(context, m, DisruptionReason::Outdated))
    });
    let mut progress = if let Some(cause) = holds.min().flatten() {
        format!("waiting, because {cause}")
    } else if awaits_candidate(context, pool) {
        let is_step = context
            .previous
            .revision
            .iter()
            .any(|own| !own.steps.is_empty());
        format!(
            "waiting for a later {}",
            if is_step { "step" } else { "edit" }
        )
    } else if pool.role == Role::Worker && is_control_plane_outdated(context) {
        "waiting for the control-plane rollout".to_owned()
    } else if let Some(&begun) = context.deferred.finishing.get(&pool.name) {
        target.surge = begun.min(total.saturating_sub(target.replicas));
        target.outdated = target.surge.min(outdated.len());
        "finishing the replacements that began in the maintenance window".to_owned()
    } else if let Some(member) = moving_member(context, pool).filter(|_| total == target.replicas) {
        format!("waiting for {member} to move to another host")
    } else {
        target.outdated = outdated.len();
        choose_strategy(context, pool, first, &mut target)
    };
    if target.deletes_first
        && let Some(blocker) = blockers::replacement(context, &pool.name)
    {
        target.deletes_first = false;
        progress = format!("waiting until a replacement can join: {blocker}");
    }
    target.message = Some(format!(
        "{} of {total} machines in pool {} are outdated ({}): {progress}",
        outdated.len(),
        pool.name,
        context.outdated[&first.name].description()
    ));
    target
}

/// A surge machine could take the only host that an evicted member can go to. That member would stay
/// down, and the rollout would wait for it.
fn moving_member<'c>(context: &'c Context<'_>, pool: &Pool) -> Option<&'c str> {
    context
        .initialised_guest()
        .filter(|_| pool.role == Role::ControlPlane && pool.replicas > 1)?;
    let moves = |m: &&MachineView<'_>| {
        let is_between_hosts = m.is_drained() && m.host().is_none() && m.lack_of_room().is_none();
        (eviction::must_leave_host(context, m) || is_between_hosts)
            && m.joined_before()
            && m.removal_reason().is_none()
            && !(m.adopted || m.host_is_dead || m.is_unmanaged() || m.is_held_by_user())
    };
    Some(&context.members(&pool.name).into_iter().find(moves)?.name)
}

/// Surges if an extra machine fits, and otherwise deletes first if the pool tolerates it. Updates
/// `target` and describes the choice.
fn choose_strategy(
    context: &Context<'_>,
    pool: &Pool,
    outdated: &MachineView<'_>,
    target: &mut Target,
) -> String {
    const SURGE: &str = "creating replacements first (surge)";
    let existing = context.members(&pool.name).len();
    let max_surge = usize::try_from(pool.max_surge).unwrap_or(usize::MAX);
    let max_surge = max_surge.min(target.outdated);
    target.deletes_first = pool.role == Role::Worker && target.max_unavailable > 0;
    target.surge = existing.saturating_sub(target.replicas).min(max_surge);
    if target.surge > 0 {
        target.surge += usize::from(target.surge < max_surge && may_refill(context, pool));
        return SURGE.to_owned();
    }
    // The free host is needed for a missing machine, and the pool is already short.
    if existing < attainable_size(context, pool, existing) {
        return "waiting for a missing machine to be created".to_owned();
    }
    let fit = spread::fit(context, pool, &outdated.name);
    let admitted = quota::surge(context, pool, max_surge);
    let exceeded = admitted.clone().err();
    if exceeded.is_some() && quota::is_being_released(context) {
        return "waiting for a removed machine to free its ResourceQuota".to_owned();
    }
    if matches!(fit, Rollout::Neither { .. }) && drains_during_shutdown(context, pool) {
        return "waiting for a removed machine to free its host".to_owned();
    }
    let too_large = quota::replacement_shortfall(&context.observed.infra, pool, &outdated.name);
    if let Some(cause) = too_large {
        (target.deletes_first, target.is_stuck) = (false, true);
        return format!("the rollout is blocked because {cause}. Raise the quota");
    }
    let lacks_only_quota = exceeded.is_some() && matches!(fit, Rollout::Surge { .. });
    let surge_blocker = match &fit {
        _ if max_surge == 0 => Some("maxSurge is 0".to_owned()),
        Rollout::Surge { .. } => exceeded.or_else(|| capacity::surge_blocker(context, pool)),
        Rollout::DeleteFirst { .. } | Rollout::Neither { .. } => Some(fit.to_string()),
    };
    let Some(cause) = surge_blocker else {
        target.surge = admitted.unwrap_or_default();
        return SURGE.to_owned();
    };
    let fits_in_place = !matches!(fit, Rollout::Neither { .. });
    let advice = match pool.role {
        _ if !fits_in_place => "Add a host",
        Role::ControlPlane if target.replicas < 2 && lacks_only_quota => "Raise the quota",
        Role::Worker if target.max_unavailable == 0 && lacks_only_quota => {
            "Set rollout.maxUnavailable to 1, or raise the quota"
        }
        Role::ControlPlane if target.replicas < 2 => {
            "A single control-plane machine needs surge: add a host temporarily"
        }
        Role::Worker if target.max_unavailable == 0 => {
            "Set rollout.maxUnavailable to 1, or add a host"
        }
        Role::ControlPlane | Role::Worker => {
            target.deletes_first = true;
            return format!("deleting each before replacing it (delete-first), because {cause}");
        }
    };
    target.deletes_first = false;
    target.is_stuck = fits_in_place;
    format!("the rollout is blocked because {cause}. {advice}")
}

/// On full hosts, nothing fits until a removed machine has stopped. That must not cancel other drains.
fn drains_during_shutdown(context: &Context<'_>, pool: &Pool) -> bool {
    let mut members = context.members(&pool.name).into_iter();
    pool.max_unavailable > 1
        && quota::is_being_released(context)
        && members.any(|m| m.is_drained() && m.removal_reason().is_some())
}

/// Parallel drains free several places at once, for which there is only one standby.
fn may_refill(context: &Context<'_>, pool: &Pool) -> bool {
    pool.max_unavailable > 1
        && manifests::spread::required_key(pool).is_none()
        && super::standby::has_spare_room(context, pool)
}

/// Returns how many replicas the eligible hosts can run, but never fewer than exist. The control
/// plane stays odd, as four members tolerate no more failures than three.
pub(crate) fn attainable_size(context: &Context<'_>, pool: &Pool, existing: usize) -> usize {
    let replicas = usize::try_from(pool.replicas).unwrap_or(usize::MAX);
    if pool.role == Role::Worker || existing >= replicas {
        return replicas;
    }
    let hosts = context.observed.infra.hosts.len();
    let eligible = hosts - host_refusals(pool, context.observed).len();
    if eligible >= replicas {
        return replicas;
    }
    let odd = eligible.saturating_sub((eligible + 1) % 2);
    odd.max(existing)
}

/// Returns the lowest control-plane version if it is below `spec.version`. No worker can be created
/// until then, as a kubelet must not be newer than any API server. Up-to-date machines are ignored,
/// because their image may contain an older kubelet.
pub(crate) fn old_control_plane_version<'a>(context: &Context<'a>) -> Option<&'a str> {
    let version = |machine: &MachineView<'a>| {
        let reported = machine.node.map(|node| node.kubelet_version.as_str());
        reported.or_else(|| machine.previous?.version.as_deref())
    };
    let lowest = context
        .active_machines(names::CONTROL_PLANE_POOL)
        .into_iter()
        .filter(|machine| context.matches_template(machine) != Some(true))
        .filter_map(version)
        .min_by_key(|version| parse_version(version));
    lowest.filter(|version| parse_version(version) < parse_version(&context.desired.version))
}

/// Workers are rolled out after the control plane. Machines that only need to move, or that a user
/// has singled out, do not count.
pub(super) fn is_control_plane_outdated(context: &Context<'_>) -> bool {
    let machines = context.active_machines(names::CONTROL_PLANE_POOL);
    let mut causes = machines
        .iter()
        .filter_map(|m| context.outdated.get(&m.name));
    causes.any(|cause| !matches!(cause, Cause::Displaced | Cause::Replace))
        || context.old_control_plane_version.is_some()
}
