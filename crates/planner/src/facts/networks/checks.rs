//! Checks that a pool's secondary networks are allowed and can work.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{ADDRESS_RANGE, ALLOWED_NAMESPACES, Role};
use guestcluster_api::names;
use guestcluster_api::spec::{Addressing, SecondaryNetwork, Vip};
use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use kube::ResourceExt;
use serde_json::Value;

use super::range::AddressRange;
use crate::facts::Context;
use crate::model::action::Blocker;
use crate::model::cidr::Cidr;
use crate::model::desired::Pool;
use crate::model::observed::Probe;

/// CNI plugins whose interfaces cannot be bridged to a VM.
const UNSUPPORTED_PLUGINS: [&str; 3] = ["macvlan", "ipvlan", "sriov"];

/// Fails if no machine of the pool can be created.
pub(crate) fn check_pool(context: &Context<'_>, pool: &Pool) -> Result<(), Blocker> {
    for network in &pool.machine.networks {
        let range = usable_range(context, network)?;
        check_routing(context, network, range).map_err(|cause| {
            unavailable(format!(
                "Network {} of pool {}: {cause}",
                network.name, pool.name
            ))
        })?;
    }
    if let Some(name) = &context.desired.network.machine.pod_traffic_network {
        let network = required(pool, name, "spec.network.machine.podTrafficNetwork")?;
        // flanneld reads the interface's address only when it starts.
        if network.addressing != Addressing::Static {
            return Err(unavailable(format!(
                "Network {name} of pool {} carries Pod traffic: set addressing: Static",
                pool.name
            )));
        }
    }
    if let Some(vip) = &context.desired.endpoint().vip {
        let network = required(pool, &vip.network, "spec.controlPlane.endpoint.vip")?;
        if network.routes.iter().any(|route| route.via == vip.address) {
            return Err(unavailable(format!(
                "The VIP {} is also a gateway in pool {}: correct the route, or recreate the cluster with another vip.address",
                vip.address, pool.name
            )));
        }
        if pool.role == Role::ControlPlane {
            check_vip(context, vip, usable_range(context, network)?)?;
        }
    }
    Ok(())
}

/// Checks a network's attachment, and returns its address range if it has one.
pub(super) fn usable_range(
    context: &Context<'_>,
    network: &SecondaryNetwork,
) -> Result<Option<AddressRange>, Blocker> {
    let namespace = &context.desired.identity.namespace;
    let name = network.qualified_attachment(namespace);
    let fail = |cause: &str| unavailable(format!("NetworkAttachmentDefinition {name} {cause}"));
    let wait = |cause: &str| Blocker {
        needs_intervention: false,
        ..fail(cause)
    };
    let attachment = match context.observed.networks.attachments.get(&name) {
        Some(Probe::Known(Some(attachment))) if is_allowed(attachment, namespace) => attachment,
        // One message for both, so that status reveals no names in other namespaces.
        Some(Probe::Known(_)) => {
            return Err(fail(&format!(
                "does not exist or is not shared: create it, or add {namespace} to its annotation {ALLOWED_NAMESPACES}"
            )));
        }
        Some(Probe::Unreachable(error)) => return Err(wait(&format!("cannot be read: {error}"))),
        Some(Probe::NotProbed) | None => return Err(wait("has not been read yet")),
    };
    let config: Value = serde_json::from_str(&attachment.spec.config).unwrap_or_default();
    let plugin = config.pointer("/plugins/0").unwrap_or(&config);
    if let Some(type_) = plugin["type"]
        .as_str()
        .filter(|type_| UNSUPPORTED_PLUGINS.contains(type_))
    {
        return Err(fail(&format!(
            "uses {type_}, which does not work with bridge binding: use a bridge or OVS network"
        )));
    }
    let is_static = network.addressing == Addressing::Static;
    if is_static && plugin["ipam"]["type"].is_string() {
        return Err(fail("has its own IPAM: remove it, or use addressing: DHCP"));
    }
    let annotation = attachment.annotations().get(ADDRESS_RANGE);
    let range = annotation.and_then(|text| AddressRange::parse(text));
    if range.is_none() && (is_static || annotation.is_some()) {
        return Err(fail(&format!(
            "has no valid annotation {ADDRESS_RANGE}: set it to host addresses of one subnet, such as \
             192.0.2.10-192.0.2.99/24"
        )));
    }
    Ok(range)
}

/// KubeVirt would attach a VM to a network in any namespace.
fn is_allowed(attachment: &NetworkAttachmentDefinition, namespace: &str) -> bool {
    let allowed = attachment
        .annotations()
        .get(ALLOWED_NAMESPACES)
        .map_or("", String::as_str);
    attachment.metadata.namespace.as_deref() == Some(namespace)
        || allowed
            .split(',')
            .any(|entry| [namespace, "*"].contains(&entry.trim()))
}

fn required<'a>(pool: &'a Pool, name: &str, field: &str) -> Result<&'a SecondaryNetwork, Blocker> {
    let found = pool
        .machine
        .networks
        .iter()
        .find(|network| network.name == name);
    found.ok_or_else(|| {
        unavailable(format!(
            "Pool {} lacks the network {name}, which {field} refers to: add it to machine.networks",
            pool.name
        ))
    })
}

fn check_routing(
    context: &Context<'_>,
    network: &SecondaryNetwork,
    range: Option<AddressRange>,
) -> Result<(), String> {
    if let Some(range) = range {
        check_overlap(context, &range.subnet.to_string())?;
        let mut gateways = network.routes.iter().map(|route| route.via);
        if let Some(via) = gateways.find(|via| !range.is_on_link(*via) || range.contains(*via)) {
            return Err(format!(
                "the gateway {via} must be in {}, outside the address range",
                range.subnet
            ));
        }
    }
    network
        .routes
        .iter()
        .try_for_each(|route| check_overlap(context, &route.to))
}

/// A route on a secondary NIC would take traffic away from the default route.
fn check_overlap(context: &Context<'_>, cidr: &str) -> Result<(), String> {
    let (desired, infra) = (context.desired, &context.observed.infra);
    let cidr = cidr.parse::<Cidr>().map_err(|error| error.to_string())?;
    let mut used = [&desired.pod_cidr, &desired.service_cidr]
        .into_iter()
        .chain(&infra.pod_cidrs)
        .chain(&infra.service_cidrs)
        .chain(&desired.settings.infra_pod_cidrs)
        .chain(&desired.settings.infra_service_cidrs);
    match used.find(|other| other.overlaps(cidr)) {
        Some(other) => Err(format!(
            "{cidr} overlaps the Pod or Service CIDR {other}: use other addresses"
        )),
        None => Ok(()),
    }
}

fn check_vip(context: &Context<'_>, vip: &Vip, range: Option<AddressRange>) -> Result<(), Blocker> {
    let address = vip.address;
    check_overlap(context, &format!("{address}/32"))
        .map_err(|cause| unavailable(format!("The VIP {cause}")))?;
    // Once the VIP is claimed, the range may grow over it.
    let misfit = range.filter(|range| {
        !range.is_on_link(address) || (range.contains(address) && !context.initialised)
    });
    if let Some(range) = misfit {
        return Err(unavailable(format!(
            "The VIP {address} must be in {}, outside the address range: recreate the cluster with another vip.address",
            range.subnet
        )));
    }
    vip_conflict(context).map_or(Ok(()), Err)
}

/// Reports that another guest claimed the VIP or its router ID first.
pub(crate) fn vip_conflict(context: &Context<'_>) -> Option<Blocker> {
    let (desired, claims) = (context.desired, &context.observed.networks.claims);
    let vip = desired.endpoint().vip.as_ref()?;
    let networks = &desired.pool(names::CONTROL_PLANE_POOL)?.machine.networks;
    let network = networks
        .iter()
        .find(|network| network.name == vip.network)?;
    let (attachment, id) = (
        network.qualified_attachment(&desired.identity.namespace),
        vip.effective_router_id(),
    );
    let own = claims
        .iter()
        .filter(|claim| claim.cluster_uid == desired.identity.uid);
    let rank = own.map(|claim| claim.pending).min();
    let mut earlier = claims
        .iter()
        .filter(|claim| rank.is_none_or(|rank| claim.pending < rank));
    earlier.find_map(|claim| {
        let (what, field) = if claim.record.addresses().any(|ip| ip == vip.address) {
            (format!("the address {}", vip.address), "address")
        } else if claim.record.virtual_router() == Some((attachment.as_str(), id)) {
            (format!("VRRP router ID {id} on {attachment}"), "routerID")
        } else {
            return None;
        };
        Some(unavailable(format!(
            "Another guest uses {what}: recreate this cluster with another vip.{field}"
        )))
    })
}

fn unavailable(message: String) -> Blocker {
    Blocker::for_user(Reason::NetworkUnavailable, message)
}
