//! Resolves the guest's API endpoint.
//!
//! The endpoint's host is changed in three phases, and the old host works throughout:
//!
//! 1. Control-plane machines are replaced by machines with both hosts as SANs.
//! 2. The kubeconfig, CNI, kube-proxy and joins switch to the new host.
//! 3. Workers that still use the old host are rolled out.
//!
//! The kubeconfig Secret records the endpoint in use, so the switch is a single write.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::status::GuestClusterStatus;

use super::Context;
use super::machines::MachineView;
use crate::model::action::Blocker;
use crate::model::address::{canonical, in_kubeconfig, parse, requested};
use crate::model::cidr::Cidr;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Returns the endpoint in use: the requested one once it is a SAN on every control-plane machine,
/// and the previous one until then.
pub(crate) fn in_use(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
) -> Option<(String, u16)> {
    let new = requested(desired, observed)?;
    let from_status = || parse(previous.endpoint.as_ref()?);
    let published = in_kubeconfig(desired, observed).or_else(from_status);
    match published.map(|old| before_restore(observed, previous, machines, &old.0).unwrap_or(old)) {
        Some(old) if old != new && !machines_missing_san(observed, machines, &new.0).is_empty() => {
            Some(old)
        }
        _ => Some(new),
    }
}

/// Returns whether the endpoint may be that of a cancelled restore, as no certificate has been read.
pub(crate) fn is_unconfirmed(context: &Context<'_>) -> bool {
    let is_read = |name| context.observed.certificates.contains_key(name);
    context.initialised
        && is_restore_undone(context.previous)
        && !context.machines.keys().any(is_read)
}

pub(crate) fn awaited_certificate(endpoint: &(String, u16)) -> Blocker {
    let message = format!(
        "Waiting to read an API server's certificate before using the endpoint {}",
        server(endpoint)
    );
    Blocker::wait(Reason::Outdated, message)
}

/// A new request hides how the restore before it ended.
fn is_restore_undone(status: &GuestClusterStatus) -> bool {
    use RestorePhase::{Cancelled, Failed, Verifying};
    let phase = status.restore.as_ref().map(|restore| restore.phase);
    matches!(phase, Some(Cancelled | Failed | Verifying))
}

/// A restore changes the host at once. The machines that come back if it is cancelled do not know it.
fn before_restore(
    observed: &Observed,
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
    host: &str,
) -> Option<(String, u16)> {
    let is_undone = is_restore_undone(previous);
    let lacks_host = |m: &&MachineView<'_>| {
        let certificate = observed.certificates.get(&m.name);
        is_undone && !m.is_leaving() && certificate.is_some_and(|own| !has_san(&own.names, host))
    };
    parse(
        machines
            .values()
            .find(lacks_host)?
            .user_data?
            .server
            .as_ref()?,
    )
}

/// Returns the control-plane machines whose certificate lacks `host` or is unknown.
pub(crate) fn machines_missing_san<'m>(
    observed: &Observed,
    machines: &'m BTreeMap<String, MachineView<'_>>,
    host: &str,
) -> Vec<&'m str> {
    let is_covered = |machine: &str| {
        let certificate = observed.certificates.get(machine);
        certificate.is_some_and(|certificate| has_san(&certificate.names, host))
    };
    let control_planes = machines
        .values()
        .filter(|m| m.role == Role::ControlPlane && !m.is_leaving());
    control_planes
        .map(|m| m.name.as_str())
        .filter(|name| !is_covered(name))
        .collect()
}

/// Returns the first required SAN that the machine's certificate lacks.
pub(crate) fn missing_san(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let certificate = context.observed.certificates.get(&machine.name)?;
    let host = requested(context.desired, context.observed).map(|(host, _)| host);
    let sans = &context.desired.endpoint().cert_sans;
    let mut required = sans.iter().chain(&host);
    required
        .find(|name| !has_san(&certificate.names, name))
        .cloned()
}

/// Returns the endpoint that a worker was bootstrapped with, if it is no longer in use.
pub(crate) fn stale_server<'m>(
    context: &Context<'_>,
    machine: &'m MachineView<'_>,
) -> Option<&'m str> {
    // Control-plane components use their local API server.
    let configured = machine.user_data.filter(|_| machine.role == Role::Worker)?;
    let configured = configured.server.as_deref()?;
    let current = server(context.endpoint.as_ref()?);
    (configured != current).then_some(configured)
}

/// Returns the extra SANs for new certificates: those in the spec, and every host that a machine
/// still uses.
pub(crate) fn cert_sans(context: &Context<'_>, endpoint: &(String, u16)) -> Vec<String> {
    let configured = context.machines.values().filter_map(|m| m.user_data);
    let configured = configured.filter_map(|secret| parse(secret.server.as_ref()?));
    let mut hosts: BTreeSet<String> = configured.map(|(host, _)| host).collect();
    hosts.extend(requested(context.desired, context.observed).map(|(host, _)| host));
    hosts.remove(&endpoint.0);
    let mut names = context.desired.endpoint().cert_sans.clone();
    hosts.retain(|host| !names.contains(host));
    names.extend(hosts);
    names
}

/// Returns the spec with the machines' IPs added to `sourceRanges`: kubelets and flannel use the
/// endpoint too. This exposes nothing new, because Pods can reach the Service's ClusterIP anyway.
pub(crate) fn with_machine_source_ranges<'a>(
    desired: &'a Desired,
    observed: &Observed,
) -> Cow<'a, Desired> {
    let mut ranges = desired.endpoint().source_ranges.clone().unwrap_or_default();
    if ranges.is_empty() {
        return Cow::Borrowed(desired);
    }
    let mut cidrs = observed.infra.pod_cidrs.clone();
    cidrs.extend(&desired.settings.infra_pod_cidrs);
    // A CNI with its own IPAM may assign addresses outside the known CIDRs.
    for address in observed.vmis.values().flat_map(|vmi| &vmi.address) {
        cidrs.extend(format!("{address}/32").parse::<Cidr>());
    }
    for cidr in Cidr::aggregate(cidrs).iter().map(Cidr::to_string) {
        if !ranges.contains(&cidr) {
            ranges.push(cidr);
        }
    }
    let mut desired = desired.clone();
    desired.control_plane.endpoint.source_ranges = Some(ranges);
    Cow::Owned(desired)
}

/// Formats an endpoint as `host:port`.
pub fn server((host, port): &(String, u16)) -> String {
    format!("{host}:{port}")
}

fn has_san(names: &BTreeSet<String>, name: &str) -> bool {
    names.contains(&canonical(name))
}
