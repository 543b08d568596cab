//! Spreads a pool over failure domains, and enforces `maxPerHost` (ADR 21).
//!
//! A required spread assigns each machine to a domain when it is created. From then on that is a
//! node selector, which every capacity check already understands.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::{labels, names};
use guestcluster_capacity::Host;
use guestcluster_placement::{Requirements, Rollout, refusal};
use serde_json::json;

use super::machines::MachineView;
use super::{Context, capacity};
use crate::manifests::spread::required_key;
use crate::model::action::{Blocker, Object};
use crate::model::desired::{Desired, Pool};

/// A machine's failure domain, and whether a rollout is going to remove it.
pub(crate) type Member = (String, bool);

/// Returns the host label whose values `capacityScope: Zone` takes for zones.
pub(crate) fn zone_key(desired: &Desired) -> &str {
    let spread = desired.control_plane.placement.spread.as_ref();
    spread.map_or(labels::ZONE, |spread| &spread.topology_key)
}

/// Restricts a machine to its domain.
pub(crate) fn confine(requirements: &mut Requirements, domain: Option<&str>) {
    let label = domain.and_then(|domain| domain.split_once('='));
    requirements
        .node_selector
        .extend(label.map(|(key, value)| (key.to_owned(), value.to_owned())));
}

/// Restricts a VM to its domain.
pub(crate) fn confine_vm(vm: &mut Object, domain: Option<&str>) {
    if let Some((key, value)) = domain.and_then(|domain| domain.split_once('=')) {
        vm.body["metadata"]["annotations"][labels::FAILURE_DOMAIN] = json!(domain);
        vm.body["spec"]["template"]["spec"]["nodeSelector"][key] = json!(value);
    }
}

/// Returns the pool's domain that the host is in. A host that is down or cordoned still counts, or
/// an outage would skew the spread for good.
pub(crate) fn of_host(pool: &Pool, host: &Host) -> Option<String> {
    let key = required_key(pool)?;
    let value = host.labels.get(key)?;
    let mut healthy = Host {
        ready: true,
        unschedulable: false,
        ..host.clone()
    };
    healthy
        .taints
        .retain(|taint| !taint.key.starts_with("node.kubernetes.io/"));
    if let Some(schedulable) = healthy.labels.get_mut("kubevirt.io/schedulable") {
        "true".clone_into(schedulable);
    }
    refusal(&healthy, &pool.requirements)
        .is_none()
        .then(|| format!("{key}={value}"))
}

/// Returns a machine's domain: the assigned one, or else that of its host.
pub(crate) fn of_machine(
    pool: &Pool,
    hosts: &[Host],
    assigned: Option<&str>,
    host: Option<&str>,
) -> Option<String> {
    let key = required_key(pool)?;
    let assigned =
        assigned.filter(|domain| domain.split_once('=').is_some_and(|(own, _)| own == key));
    let current = || of_host(pool, hosts.iter().find(|known| Some(&*known.name) == host)?);
    assigned.map(str::to_owned).or_else(current)
}

/// Returns the hosts that the pool's next machine may get: those in the domains with the fewest
/// machines. A domain with an outdated one goes first, because that is removed next.
pub(crate) fn hosts_for_next(pool: &Pool, hosts: &[Host], members: &[Member]) -> Vec<Host> {
    if required_key(pool).is_none() {
        return hosts.to_vec();
    }
    let rank = |host: &Host| {
        let domain = of_host(pool, host)?;
        let own = || members.iter().filter(|(own, _)| *own == domain);
        Some((own().count(), !own().any(|(_, is_outdated)| *is_outdated)))
    };
    let ranked: Vec<_> = hosts
        .iter()
        .filter_map(|host| Some((rank(host)?, host)))
        .collect();
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    let chosen = ranked.iter().filter(|(rank, _)| Some(*rank) == best);
    chosen.map(|(_, host)| (*host).clone()).collect()
}

fn domain(context: &Context<'_>, pool: &Pool, machine: &MachineView<'_>) -> Option<String> {
    of_machine(
        pool,
        &context.observed.infra.hosts,
        machine.failure_domain(),
        machine.host(),
    )
}

fn members(context: &Context<'_>, pool: &Pool, except: &str) -> Vec<Member> {
    let machines = context
        .active_machines(&pool.name)
        .into_iter()
        .filter(|m| m.name != except);
    machines
        .filter_map(|m| Some((domain(context, pool, m)?, context.is_outdated(m))))
        .collect()
}

/// Counts those of the pool's machines in the domain of this one that are not about to be removed.
pub(crate) fn crowding(context: &Context<'_>, pool: &Pool, machine: &MachineView<'_>) -> usize {
    domain(context, pool, machine).map_or(0, |own| {
        let mut machines = context.active_machines(&pool.name);
        machines.retain(|m| {
            m.removal_reason().is_none() && domain(context, pool, m).as_ref() == Some(&own)
        });
        machines.len()
    })
}

/// Checks whether a new machine fits where the spread allows, or only in place of `leaving`.
pub(crate) fn fit(context: &Context<'_>, pool: &Pool, leaving: &str) -> Rollout {
    let hosts = &context.observed.infra.hosts;
    if required_key(pool).is_none() {
        return capacity::fit(context, pool, hosts, leaving);
    }
    let without = |except| {
        let hosts = hosts_for_next(pool, hosts, &members(context, pool, except));
        capacity::fit(context, pool, &hosts, leaving)
    };
    match (without(""), without(leaving)) {
        (surge @ Rollout::Surge { .. }, _) => surge,
        (Rollout::DeleteFirst { why, .. } | Rollout::Neither { why }, Rollout::Surge { host }) => {
            Rollout::DeleteFirst { host, why }
        }
        (_, in_place) => in_place,
    }
}

/// Chooses the domain of a new machine. `planned` has those of the plan's earlier machines.
pub(crate) fn assign(
    context: &Context<'_>,
    pool: &Pool,
    name: &str,
    planned: &[&str],
) -> Option<String> {
    required_key(pool)?;
    let mut members = members(context, pool, name);
    members.extend(planned.iter().map(|domain| ((*domain).to_owned(), false)));
    let hosts = hosts_for_next(pool, &context.observed.infra.hosts, &members);
    let mut domains = BTreeMap::<String, Vec<Host>>::new();
    for host in hosts {
        domains.entry(of_host(pool, &host)?).or_default().push(host);
    }
    let is_full = |hosts: &[Host]| {
        !matches!(
            capacity::fit_one(context, pool, hosts),
            Rollout::Surge { .. }
        )
    };
    domains
        .into_iter()
        .min_by_key(|(_, hosts)| is_full(hosts))
        .map(|(domain, _)| domain)
}

/// Returns why no machine can be assigned to a domain.
pub(crate) fn creation_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let (key, hosts) = (required_key(pool)?, &context.observed.infra.hosts);
    hosts.iter().all(|host| of_host(pool, host).is_none()).then(|| {
        let message = format!(
            "Pool {} requires a spread over {key}, but no eligible host has that label: label the \
             hosts, or change placement.spread",
            pool.name
        );
        Blocker::for_user(Reason::TooFewHosts, message)
    })
}

/// Describes the control plane's domains, such as `; example.com/rack: a (2), b (1)`.
pub(crate) fn summary(desired: &Desired, hosts: &[Host], used: &BTreeSet<&str>) -> Option<String> {
    let key = &desired
        .pool(names::CONTROL_PLANE_POOL)?
        .placement
        .spread
        .as_ref()?
        .topology_key;
    let mut counts = BTreeMap::<&str, usize>::new();
    for host in hosts.iter().filter(|host| used.contains(&*host.name)) {
        *counts
            .entry(host.labels.get(key).map_or("none", String::as_str))
            .or_default() += 1;
    }
    let counts = counts
        .iter()
        .map(|(value, count)| format!("{value} ({count})"));
    Some(format!(
        "; {key}: {}",
        counts.collect::<Vec<_>>().join(", ")
    ))
}
