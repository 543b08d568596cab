//! Determines what the guest must have become before the next revision is promoted (ADR 32).

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;

use super::machines::MachineView;
use super::{Context, preflight, rotation};
use crate::model::action::Blocker;
use crate::model::desired::Desired;
use crate::model::revision::staged::Staged;
use crate::model::revision::steps::BEFORE_ETCD_3_6;
use crate::model::version::{minor_release, parse_version};

/// How many minors a kubelet or kube-proxy may be older than an API server.
const MAX_SKEW: u64 = 3;
const MAX_LISTED: usize = 5;

/// Returns why the machine could not work beside those of the candidate.
fn lag(context: &Context<'_>, machine: &MachineView<'_>) -> Option<(Reason, String)> {
    let (running, next) = (
        &context.desired.source.spec,
        &context.desired.candidate()?.source.spec,
    );
    if machine.is_leaving() && machine.is_lost() {
        return None;
    }
    if let Some(version) = too_old(context, machine) {
        return Some((
            Reason::VersionSkew,
            format!("{version} is too old for {}", next.version),
        ));
    }
    let (begins, is_current) = (
        |own: Staged| own.begins(running, next),
        context.matches_template(machine),
    );
    let cause = if machine.role == Role::ControlPlane
        && (begins(Staged::Encryption) || begins(Staged::Issuer))
        && !(is_current == Some(true) && machine.is_bootstrapped())
    {
        "every API server must run this step first"
    } else if begins(Staged::Kubelets)
        && is_current == Some(false)
        && !machine.user_data.is_some_and(|own| own.signed_kubelet)
    {
        "its kubelet has no certificate of the guest's CA"
    } else {
        return None;
    };
    Some((Reason::StepBlocked, cause.to_owned()))
}

/// Returns the machine's version, if the candidate's minor is too far from it.
fn too_old<'a>(context: &Context<'_>, machine: &MachineView<'a>) -> Option<&'a String> {
    let running = parse_version(&context.desired.version)?;
    let next = parse_version(&context.desired.candidate()?.version)
        .filter(|next| next.minor > running.minor)?;
    let kubelet = machine
        .node
        .map(|node| &node.kubelet_version)
        .or_else(|| machine.previous?.version.as_ref());
    let api_server = machine.user_data.and_then(|own| own.version.as_ref());
    kubelet.into_iter().chain(api_server).find(|version| {
        parse_version(version).is_some_and(|own| match machine.role {
            Role::Worker => own.minor + MAX_SKEW < next.minor,
            Role::ControlPlane => {
                own.minor < running.minor || (own < BEFORE_ETCD_3_6 && running >= BEFORE_ETCD_3_6)
            }
        })
    })
}

/// Returns whether the candidate waits for the rollout of this pool.
pub(super) fn needs_rollout(context: &Context<'_>, pool: &str) -> bool {
    let mut machines = context.active_machines(pool).into_iter();
    machines.any(|machine| lag(context, machine).is_some())
}

/// Returns whether it waits for a machine that is about to be replaced.
pub(crate) fn awaits_rollout(context: &Context<'_>) -> bool {
    let mut machines = context.machines.values();
    machines.any(|machine| context.is_outdated(machine) && lag(context, machine).is_some())
}

/// Returns what keeps the candidate from being promoted, apart from its window, images and backup.
pub(crate) fn hold(context: &Context<'_>) -> Option<Blocker> {
    let next = context.desired.candidate()?;
    let lagging = context.machines.values().filter_map(|machine| {
        let (reason, cause) = lag(context, machine)?;
        let (name, pool) = (&machine.name, context.desired.pool(&machine.pool));
        let obstacle = if machine.is_leaving() {
            None
        } else if machine.is_unmanaged() || machine.is_held_by_user() {
            Some("It is stopped, paused or unmanaged")
        } else if context.is_deferred(machine) && pool.is_some_and(|pool| pool.is_paused) {
            Some("The rollout of its pool is paused")
        } else {
            (reason == Reason::VersionSkew && context.matches_template(machine) == Some(true))
                .then_some("Its image has an older Kubernetes than the running revision")
        };
        let message = format!("The next step waits for {name}, because {cause}");
        Some(match obstacle {
            Some(obstacle) => Blocker::for_user(reason, format!("{message}. {obstacle}")),
            None => Blocker::wait(Reason::Outdated, message),
        })
    });
    let wait = |cause| Blocker::wait(Reason::Outdated, format!("The next step waits for {cause}"));
    refused_pods(context)
        .or_else(|| lagging.min_by_key(|blocker| !blocker.needs_intervention))
        .or_else(|| other_cause(context, next).map(wait))
}

fn other_cause(context: &Context<'_>, next: &Desired) -> Option<&'static str> {
    let is_upgrade = minor_release(&next.version) > minor_release(&context.desired.version);
    let addons = context
        .initialised_guest()
        .and_then(|guest| parse_version(guest.addons.as_ref()?.rsplit(':').next()?));
    let is_proxy_old = addons
        .zip(parse_version(&next.version))
        .is_some_and(|(own, next)| own.minor + MAX_SKEW < next.minor);
    let is_rotating = context.keys.other.is_some() || rotation::is_torn(context, context.keys);
    if is_upgrade && preflight::skew_of(&next.version, context.observed, context.previous).is_some()
    {
        Some("the last machine of the earlier version to be gone")
    } else if is_upgrade && is_proxy_old {
        Some("the upgrade of kube-proxy")
    } else {
        (is_rotating && next.control_plane.encrypts() && !context.desired.control_plane.encrypts())
            .then_some("the end of the rotation")
    }
}

/// Returns whether the candidate brings Pod Security's `baseline` level to the namespaces without a label.
pub fn enforces_pod_security(desired: &Desired) -> bool {
    desired.candidate().is_some_and(|next| {
        let flags = &next.control_plane.api_server.extra_args;
        next.security.hardened
            && !desired.security.hardened
            && !flags.contains_key("admission-control-config-file")
    })
}

/// The rollout would evict such Pods, and they could not come back.
fn refused_pods(context: &Context<'_>) -> Option<Blocker> {
    if !enforces_pod_security(context.desired) {
        return None;
    }
    let unknown = |cause: &str| {
        Some(Blocker::wait(
            Reason::Outdated,
            format!("Hardening waits for Pod Security to check the guest's workloads{cause}"),
        ))
    };
    let refused = match &context.observed.security.refused_pods {
        None => return unknown(""),
        Some(Err(error)) => return unknown(&format!(": {error}")),
        Some(Ok(refused)) => refused,
    };
    let listed = refused.chunks(MAX_LISTED).next()?;
    let more = Some(refused.len() - listed.len()).filter(|more| *more > 0);
    let message = format!(
        "Hardening would refuse these workloads: {}{}. Change or delete them, or give their namespaces the label \
         pod-security.kubernetes.io/enforce=privileged",
        listed.join("; "),
        more.map_or_default(|more| format!("; and {more} more"))
    );
    Some(Blocker::for_user(Reason::StepBlocked, message))
}
