//! Chooses each pool's rollout strategy: create replacements first (surge), or delete outdated
//! machines first.

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_capacity::Host;
use guestcluster_placement::{Rollout, reasons};

use super::{Context, capacity, disruption, endpoint, host_refusals, parse_version, prerequisites};
use crate::desired::Pool;
use crate::machines::MachineView;
use crate::{render, scheduling};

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

/// Returns the machines of a pool that are not being removed.
pub(crate) fn active_machines<'c, 'a>(
    context: &'c Context<'a>,
    pool: &str,
) -> Vec<&'c MachineView<'a>> {
    let machines = context.machines.values();
    machines
        .filter(|m| m.pool == pool && !m.is_leaving())
        .collect()
}

/// Why a machine is outdated.
enum Cause {
    /// Its template hash differs from the spec's.
    Template,
    /// It was created before `spec.rolloutAfter`.
    Requested,
    /// Less than a third of its certificates' lifetime remains.
    Expiring,
    /// Its certificate lacks this SAN.
    MissingSan(String),
    /// It uses this previous endpoint.
    StaleEndpoint(String),
    /// It was adopted, and has to move or has restarted.
    Displaced,
}

impl Cause {
    /// What is said of it beside `outdated`.
    fn note(&self) -> String {
        match self {
            Self::Template => String::new(),
            Self::Requested => " (created before spec.rolloutAfter)".to_owned(),
            Self::Expiring => " (certificates end soon)".to_owned(),
            Self::MissingSan(name) => format!(" (certificates do not vouch for {name})"),
            Self::StaleEndpoint(server) => format!(" (they look for the guest API at {server})"),
            Self::Displaced => {
                " (adopted, they are replaced where others would start elsewhere)".to_owned()
            }
        }
    }
}

pub(crate) fn is_outdated(context: &Context<'_>, pool: &Pool, machine: &MachineView<'_>) -> bool {
    cause(context, pool, machine).is_some()
}

fn cause(context: &Context<'_>, pool: &Pool, machine: &MachineView<'_>) -> Option<Cause> {
    if machine.is_unmanaged() {
        return None;
    }
    let hash = machine.vm.and_then(|vm| vm.template_hash.as_ref());
    if hash.is_some_and(|hash| *hash != render::template_hash(context.desired, pool)) {
        return Some(Cause::Template);
    }
    if predates_rollout_after(context, machine) {
        return Some(Cause::Requested);
    }
    if is_expiring(context, machine) {
        return Some(Cause::Expiring);
    }
    let missing_san = endpoint::missing_san(context, machine).map(Cause::MissingSan);
    let stale = || endpoint::stale_server(context, machine);
    missing_san
        .or_else(|| stale().map(|server| Cause::StaleEndpoint(server.to_owned())))
        .or_else(|| disruption::is_displaced(context, machine).then_some(Cause::Displaced))
}

/// A VM can be recreated on its old disk, so the machine dates from its user-data.
fn predates_rollout_after(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let (Some(after), Some(vm)) = (context.desired.rollout_after, machine.vm) else {
        return false;
    };
    let created = machine
        .user_data
        .map_or(vm.meta.created, |secret| secret.meta.created);
    after <= context.now && created.is_some_and(|created| created < after)
}

/// Certificates are renewed by replacing the machine. The threshold is based on the replacement's
/// lifetime, so that no setting causes an endless rollout.
fn is_expiring(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let certificate = context.observed.certificates.get(&machine.name);
    certificate.is_some_and(|certificate| {
        certificate.ends.duration_since(context.now) < context.desired.certificate_life / 3
    })
}

/// Returns the rollout state of a pool.
pub(crate) fn target(context: &Context<'_>, pool: &Pool) -> Target {
    let machines = active_machines(context, &pool.name);
    let causes = machines.iter().filter_map(|m| cause(context, pool, m));
    let causes: Vec<Cause> = causes.collect();
    let outdated = causes.len();
    let steady = Target {
        replicas: usize::try_from(pool.replicas).unwrap_or(usize::MAX),
        max_unavailable: usize::try_from(pool.max_unavailable).unwrap_or(usize::MAX),
        ..Target::default()
    };
    let Some(first) = causes.first() else {
        return steady;
    };
    let summary = format!(
        "{outdated} of {} machines of pool {}{}",
        machines.len(),
        pool.name,
        first.note()
    );
    if pool.role == Role::Worker && is_control_plane_outdated(context) {
        let message = format!("{summary} are outdated: the control plane is replaced first");
        return Target {
            message: Some(message),
            ..steady
        };
    }
    let replacing = Target { outdated, ..steady };
    let target = choose_strategy(context, (pool, &machines), (replacing, &summary));
    let blocker = target
        .deletes_first
        .then(|| prerequisites::replacement_blocker(context, &pool.name));
    match blocker.flatten() {
        None => target,
        Some(reason) => Target {
            deletes_first: false,
            message: Some(format!(
                "{summary} are outdated and stay until others could join in their place: {reason}"
            )),
            ..target
        },
    }
}

/// Surges if an extra machine fits, and otherwise deletes first if the pool tolerates it.
fn choose_strategy(
    context: &Context<'_>,
    (pool, machines): (&Pool, &[&MachineView<'_>]),
    (target, summary): (Target, &str),
) -> Target {
    let limit = usize::try_from(pool.max_surge).unwrap_or(usize::MAX);
    let limit = limit.min(target.outdated);
    let excess = machines.len().saturating_sub(target.replicas);
    if excess > 0 && limit > 0 {
        return surge(pool, &target, (excess.min(limit), summary));
    }
    // The free host is needed for a missing machine, and the pool is already short.
    if machines.len() < attainable_size(context, pool, machines.len()) {
        return after_missing(pool, &target, summary);
    }
    let fits = replacement_fit(context, pool, machines);
    if !matches!((&fits, limit), (Rollout::Surge { .. }, 1..)) {
        return delete_first(pool, (target, limit), (&fits, summary, None));
    }
    match capacity::surge_blocker(context, pool) {
        None => surge(pool, &target, (limit, summary)),
        Some(reason) => delete_first(pool, (target, limit), (&fits, summary, Some(reason))),
    }
}

fn surge(pool: &Pool, target: &Target, (surge, summary): (usize, &str)) -> Target {
    Target {
        surge,
        deletes_first: pool.role == Role::Worker && target.max_unavailable > 0,
        message: Some(format!(
            "{summary} are outdated: each is replaced after its successor has joined (surge)"
        )),
        ..target.clone()
    }
}

fn after_missing(pool: &Pool, target: &Target, summary: &str) -> Target {
    Target {
        deletes_first: pool.role == Role::Worker && target.max_unavailable > 0,
        message: Some(format!(
            "{summary} are outdated: a machine that is missing comes first"
        )),
        ..target.clone()
    }
}

/// Returns how many replicas the eligible hosts can run, but never fewer than exist. The control
/// plane stays odd, as four members tolerate no more failures than three.
pub(super) fn attainable_size(context: &Context<'_>, pool: &Pool, existing: usize) -> usize {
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

fn delete_first(
    pool: &Pool,
    (target, limit): (Target, usize),
    (fits, summary, refusal): (&Rollout, &str, Option<String>),
) -> Target {
    let reason = if limit == 0 {
        "maxSurge is 0".to_owned()
    } else {
        refusal.unwrap_or_else(|| fits.to_string())
    };
    let advice = match (pool.role, fits) {
        (_, Rollout::Neither { .. }) => Some("add a host"),
        (Role::ControlPlane, _) if target.replicas < 2 => Some(
            "a single control-plane machine cannot go before its successor: add a host for a while",
        ),
        (Role::Worker, _) if target.max_unavailable == 0 => {
            Some("rollout.maxUnavailable is 0: set it to 1, or add a host")
        }
        _ => None,
    };
    let message = match advice {
        None => {
            format!(
                "{summary} are outdated: each goes before its successor comes (delete-first): {reason}"
            )
        }
        Some(advice) => format!("{summary} are outdated and are not replaced: {reason}; {advice}"),
    };
    Target {
        deletes_first: advice.is_none(),
        is_stuck: advice.is_some() && !matches!(fits, Rollout::Neither { .. }),
        message: Some(message),
        ..target
    }
}

/// Checks whether a replacement fits next to an outdated machine, or only in its place.
fn replacement_fit(context: &Context<'_>, pool: &Pool, machines: &[&MachineView<'_>]) -> Rollout {
    let old = machines.iter().find(|m| is_outdated(context, pool, m));
    let leaving = old.map_or("", |machine| machine.name.as_str());
    fit(
        context,
        (pool, machines),
        (&context.observed.infra.hosts, leaving),
    )
}

/// Returns why the machine fits on no other host, or `None` if it fits.
pub(super) fn no_other_host(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    match fit_elsewhere(context, machine)? {
        Rollout::Surge { .. } | Rollout::DeleteFirst { .. } => None,
        Rollout::Neither { why: reason } => Some(reasons(&reason)),
    }
}

/// Returns whether the machine fits on another host while it still occupies its own.
pub(super) fn has_migration_target(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    matches!(fit_elsewhere(context, machine), Some(Rollout::Surge { .. }))
}

fn fit_elsewhere(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Rollout> {
    let (own, pool) = (machine.host()?, context.desired.pool(&machine.pool)?);
    let hosts = context.observed.infra.hosts.iter();
    let others: Vec<Host> = hosts.filter(|host| host.name != own).cloned().collect();
    let machines = active_machines(context, &pool.name);
    Some(fit(context, (pool, &machines), (&others, &machine.name)))
}

/// Checks whether an extra machine fits on `hosts`, or only in place of `leaving`.
pub(super) fn fit(
    context: &Context<'_>,
    (pool, machines): (&Pool, &[&MachineView<'_>]),
    (hosts, leaving): (&[Host], &str),
) -> Rollout {
    let names: Vec<&str> = machines.iter().map(|m| m.name.as_str()).collect();
    scheduling::fit(
        context.desired,
        context.observed,
        (pool, &names),
        (hosts, leaving),
    )
}

/// Returns the lowest control-plane version if it is below `spec.version`. No worker can be created
/// until then, as a kubelet must not be newer than any API server. Up-to-date machines are ignored,
/// because their image may contain an older kubelet.
pub(super) fn old_control_plane_version<'a>(context: &Context<'a>) -> Option<&'a str> {
    let pool = context.desired.pool(names::CONTROL_PLANE_POOL)?;
    let current = render::template_hash(context.desired, pool);
    let is_old = |machine: &&MachineView<'_>| {
        let hash = machine.vm.and_then(|vm| vm.template_hash.as_ref());
        hash != Some(&current)
    };
    let version = |machine: &MachineView<'a>| {
        let reported = machine.node.map(|node| node.kubelet_version.as_str());
        reported.or_else(|| machine.previous?.version.as_deref())
    };
    let machines = active_machines(context, &pool.name)
        .into_iter()
        .filter(is_old);
    let lowest = machines
        .filter_map(version)
        .min_by_key(|version| parse_version(version));
    lowest.filter(|version| parse_version(version) < parse_version(&context.desired.version))
}

/// Workers are rolled out after the control plane. Machines that only need to move do not count.
fn is_control_plane_outdated(context: &Context<'_>) -> bool {
    let is_old = |pool: &Pool, machine: &MachineView<'_>| {
        let cause = cause(context, pool, machine);
        cause.is_some_and(|cause| !matches!(cause, Cause::Displaced))
    };
    let pools = &context.desired.pools;
    let mut control_planes = pools.iter().filter(|p| p.role == Role::ControlPlane);
    let is_outdated = control_planes.any(|pool| {
        let machines = active_machines(context, &pool.name);
        machines.iter().any(|m| is_old(pool, m))
    });
    is_outdated || old_control_plane_version(context).is_some()
}
