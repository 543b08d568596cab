//! The Accepted, PlacementHealthy, LiveMigratable, CertificatesReady and EndpointReady conditions.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::Profile;

use super::{capacity, devices};
use crate::facts::machines::MachineView;
use crate::facts::migration::MIGRATION_TIMEOUT;
use crate::facts::preflight::{host_refusals, preflight_error, preflight_warning};
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, pluralize, unknown, yes};
use crate::facts::{endpoint, newer_settings, priority, quota, spread};
use crate::features::credentials;
use crate::manifests;
use crate::model::action::CaKind;
use crate::model::desired::Pool;
use crate::model::observed::{Migratable, Probe};
use crate::model::{address, gateway};

pub(super) fn accepted(facts: &Facts<'_>) -> Verdict {
    let settings = facts.status.newer_settings.as_deref();
    if let Some(message) = settings.and_then(|own| newer_settings::message(facts.desired, own)) {
        return no(Reason::SettingsMissing, message);
    }
    if let Some(error) = preflight_error(facts.desired, facts.observed, facts.status) {
        return no(error.reason, error.message);
    }
    if let Some(warning) = preflight_warning(facts.desired, facts.observed) {
        return yes(warning.reason, warning.message);
    }
    let infra = &facts.observed.infra;
    let settings = &facts.desired.settings;
    let pods_known = !infra.pod_cidrs.is_empty() || !settings.infra_pod_cidrs.is_empty();
    let services_known =
        !infra.service_cidrs.is_empty() || !settings.infra_service_cidrs.is_empty();
    if !(pods_known && services_known) {
        return yes(
            Reason::InfraRangesUnknown,
            "CIDR overlaps are not fully checked because the infrastructure cluster's CIDRs could \
             not be detected: set the chart values infra.podCIDRs and infra.serviceCIDRs",
        );
    }
    yes(Reason::Settled, "Preflight checks passed")
}

pub(super) fn placement(facts: &Facts<'_>) -> Verdict {
    let (status, reason, message) = host_spread(facts);
    match priority::warning(facts.observed) {
        Some(warning) => (status, reason, format!("{message}. {warning}")),
        None => (status, reason, message),
    }
}

fn host_spread(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = blocked_by(facts, &[Reason::TooFewHosts]) {
        return verdict;
    }
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for machine in facts
        .machines
        .values()
        .filter(|m| m.role == Role::ControlPlane)
    {
        if let Some(host) = machine.host() {
            hosts.entry(host).or_default().push(&machine.name);
        }
    }
    let lab = facts.desired.profile == Profile::Lab;
    let shared = hosts.iter().find(|(_, names)| names.len() > 1 && !lab);
    if let Some((host, names)) = shared {
        return blocked_by(facts, &[Reason::HostShared]).unwrap_or_else(|| {
            let machines = names.join(" and ");
            let message = format!(
                "Control-plane machines {machines} share host {host} and would fail together"
            );
            no(Reason::HostShared, message)
        });
    }
    if let Some(verdict) = capacity::tenant_cap_exceeded(facts) {
        return verdict;
    }
    if let Some(message) = unschedulable(facts) {
        return no(Reason::Unschedulable, message);
    }
    if hosts.is_empty() {
        return unknown(Reason::Pending, "No control-plane VM is scheduled yet");
    }
    if lab {
        return yes(
            Reason::LabProfile,
            lab_message(facts, hosts.keys().copied()),
        );
    }
    let zones = zones(facts, hosts.keys().copied());
    yes(
        Reason::Spread,
        format!(
            "{} on {}{zones}",
            pluralize(hosts.values().map(Vec::len).sum(), "control-plane machine"),
            pluralize(hosts.len(), "host")
        ),
    )
}

/// Describes a machine that the scheduler cannot place.
fn unschedulable(facts: &Facts<'_>) -> Option<String> {
    // A standby is created while the VM whose room it takes still shuts down.
    let is_room_freed =
        (facts.machines.values()).any(|m| m.is_leaving() && m.host().is_some() && !m.host_is_dead);
    let mut needed = (facts.machines.values()).filter(|m| !(is_room_freed && m.is_waiting()));
    needed.find_map(|m| {
        let reason = m.vmi.and_then(|vmi| vmi.unschedulable.as_ref())?;
        let device_hint = devices::missing_device_hint(facts, m);
        let device_hint = device_hint.map(|hint| format!("; {hint}"));
        let device_hint = device_hint.unwrap_or_default();
        let hint = cpu_manager_hint(facts, m).unwrap_or_default();
        Some(format!(
            "{} is unschedulable: {reason}{device_hint}{hint}",
            m.name
        ))
    })
}

/// The scheduler reports only that a node selector does not match.
fn cpu_manager_hint(facts: &Facts<'_>, machine: &MachineView<'_>) -> Option<&'static str> {
    let refusals = host_refusals(facts.desired.pool(&machine.pool)?, facts.observed);
    let is_missing = refusals
        .iter()
        .any(|(_, reason)| reason.is_missing_cpu_manager());
    is_missing.then_some("; for hosts without the CPU manager, set machine.dedicatedCPU: false")
}

/// Evaluates machines without devices. The message has no counts, which would change on every boot.
pub(super) fn live_migratable(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = address_not_kept(facts) {
        return verdict;
    }
    let reported = || {
        let has_devices =
            |m: &MachineView<'_>| facts.desired.pool(&m.pool).is_some_and(Pool::has_devices);
        let machines = facts.machines.values().filter(move |m| !has_devices(m));
        machines.filter_map(|machine| Some((machine, &machine.vmi?.migratable)))
    };
    let pinned = reported().find_map(|(machine, migratable)| match migratable {
        Migratable::No(reason) => Some((&machine.name, reason)),
        Migratable::Yes | Migratable::Unknown => None,
    });
    if let Some((name, reason)) = pinned {
        let binding = if facts.desired.settings.infra_keeps_vm_addresses
            && !facts.desired.is_masqueraded()
        {
            "a machine that is newer than the chart value infra.keepsVMAddresses (set spec.rolloutAfter)"
        } else {
            "binding Masquerade"
        };
        return no(
            Reason::NotMigratable,
            format!(
                "{name} cannot live-migrate ({reason}), so a host drain restarts it. Live \
                 migration needs {binding}, and accessMode ReadWriteMany on every disk"
            ),
        );
    }
    if reported().any(|(_, migratable)| *migratable == Migratable::Yes) {
        return bandwidth_too_low(facts)
            .or_else(|| quota_too_low(facts))
            .unwrap_or_else(|| yes(Reason::Migratable, migratable_message(facts)));
    }
    let message = "No VMI has reported whether it can live-migrate yet";
    unknown(Reason::Pending, message)
}

/// KubeVirt calls these machines migratable.
fn address_not_kept(facts: &Facts<'_>) -> Option<Verdict> {
    if let Some(change) = &facts.status.address_change {
        let message = format!(
            "The network gave {} the address {} instead of {} in a live migration, so a host drain restarts \
             machines. Correct the network or the chart value infra.keepsVMAddresses, then set spec.rolloutAfter",
            change.machine, change.to, change.from
        );
        return Some(no(Reason::AddressNotKept, message));
    }
    let mut vmis = facts.observed.vmis.values();
    (!facts.desired.settings.infra_keeps_vm_addresses
        && vmis.any(|vmi| vmi.pod_addresses.is_some()))
    .then(|| {
        no(
            Reason::NotMigratable,
            "The chart value infra.keepsVMAddresses is off, so a host drain restarts machines",
        )
    })
}

/// Reports a machine whose second launcher Pod would exceed a ResourceQuota.
fn quota_too_low(facts: &Facts<'_>) -> Option<Verdict> {
    let infra = &facts.observed.infra;
    // A migration in progress uses the spare quota itself.
    if infra.quotas.is_empty() || infra.allocations.len() > facts.observed.vmis.len() {
        return None;
    }
    facts.machines.iter().find_map(|(name, machine)| {
        let pool = facts
            .desired
            .pool(&machine.pool)
            .filter(|pool| !pool.has_devices())?;
        let cause = quota::migration_shortfall(infra, pool, name)?;
        let message = format!(
            "{name} cannot live-migrate ({cause}), so a host drain restarts it: raise the quota"
        );
        Some(no(Reason::NotMigratable, message))
    })
}

/// Reports a pool whose migrations would time out at the configured bandwidth.
fn bandwidth_too_low(facts: &Facts<'_>) -> Option<Verdict> {
    let bandwidth = facts.desired.migration_bandwidth.as_ref()?;
    let mut pools = facts.desired.pools.iter();
    let is_slow =
        |pool: &&Pool| !manifests::migrates_within(facts.desired, pool, MIGRATION_TIMEOUT);
    let pool = pools.find(is_slow)?;
    Some(no(
        Reason::NotMigratable,
        format!(
            "At {bandwidth}/s, live-migrating {} of memory in pool {} takes more than {} minutes, \
             so a host drain restarts its machines: raise \
             spec.maintenance.migration.bandwidthPerMigration",
            pool.machine.memory,
            pool.name,
            MIGRATION_TIMEOUT.as_mins()
        ),
    ))
}

fn migratable_message(facts: &Facts<'_>) -> String {
    let mut message = "Machines can live-migrate".to_owned();
    let is_limited = facts.desired.migration_bandwidth.is_some();
    if is_limited && facts.observed.migration_policies.is_none() {
        message.push_str(
            "; spec.maintenance.migration.bandwidthPerMigration has no effect until KubeVirt's \
             MigrationPolicy CRD is installed",
        );
    }
    message
}

/// Warns that a Lab guest is not highly available.
fn lab_message<'a>(facts: &Facts<'_>, control_plane: impl Iterator<Item = &'a str>) -> String {
    let machines = facts.machines.values().filter_map(MachineView::host);
    let count = machines.clone().count();
    let hosts: BTreeSet<&str> = machines.collect();
    format!(
        "Profile Lab is not highly available: the control plane goes down if {} fails; {} on {}",
        control_plane.collect::<Vec<_>>().join(" or "),
        pluralize(count, "machine"),
        hosts.into_iter().collect::<Vec<_>>().join(", ")
    )
}

fn zones<'a>(facts: &Facts<'_>, hosts: impl Iterator<Item = &'a str>) -> String {
    let named: BTreeSet<&str> = hosts.collect();
    if let Some(summary) = spread::summary(facts.desired, &facts.observed.infra.hosts, &named) {
        return summary;
    }
    let zones: BTreeSet<&String> = facts
        .observed
        .infra
        .hosts
        .iter()
        .filter(|host| named.contains(host.name.as_str()))
        .filter_map(|host| host.labels.get(labels::ZONE))
        .collect();
    if zones.is_empty() {
        String::new()
    } else {
        format!(" in {}", pluralize(zones.len(), "zone"))
    }
}

pub(super) fn certificates(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = blocked_by(facts, &[Reason::CertificateDamaged]) {
        return verdict;
    }
    // The plan of a paused or rejected guest ends before it checks the Secrets.
    if let Some((name, error)) = facts.observed.damaged_secrets.iter().next() {
        let message = format!("Secret {name} is invalid ({error}): restore it from a backup");
        return no(Reason::CertificateDamaged, message);
    }
    let cluster = &facts.desired.identity.name;
    let mut names: Vec<String> = CaKind::required(facts.desired)
        .map(|a| a.secret(cluster))
        .collect();
    names.push(names::secrets::kubeconfig(cluster));
    match names
        .iter()
        .find(|name| !facts.observed.secrets.contains_key(*name))
    {
        None => credentials::condition::problem(facts)
            .unwrap_or_else(|| yes(Reason::Settled, "All CA Secrets and the kubeconfig exist")),
        Some(name) => no(
            Reason::CertificatesPending,
            super::missing(facts, &format!("Secret {name}")),
        ),
    }
}

pub(super) fn endpoint_ready(facts: &Facts<'_>) -> Verdict {
    if let Some(blocker) = gateway::problem(facts.desired, facts.observed) {
        return no(blocker.reason, blocker.message);
    }
    let (Some(new), Some(current)) = (
        address::requested(facts.desired, facts.observed),
        facts.status.endpoint.as_deref(),
    ) else {
        return blocked_by(facts, &[Reason::EndpointPending]).unwrap_or_else(|| {
            no(
                Reason::EndpointPending,
                super::missing(facts, "The endpoint Service"),
            )
        });
    };
    if let Probe::Unreachable(reason) = &facts.observed.endpoint {
        return unknown(
            Reason::EndpointUnreachable,
            format!(
                "The guest API is up, but the operator cannot reach its endpoint {current} \
                 ({reason}): check the load balancer and firewall rules"
            ),
        );
    }
    let next = endpoint::server(&new);
    if next == current {
        return yes(Reason::Settled, format!("The API endpoint is {current}"));
    }
    let pending = endpoint::machines_missing_san(facts.observed, facts.machines, &new.0);
    yes(
        Reason::Outdated,
        format!(
            "The API endpoint is {current}. It changes to {next} once all API server certificates \
             have the SAN {}: waiting for {}",
            new.0,
            pending.join(", ")
        ),
    )
}
