//! Renders the mirrors of the LoadBalancer Services that are within the limits.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use serde_json::json;

use crate::manifests;
use crate::model::action::{Action, Kind, Object};
use crate::model::desired::Desired;
use crate::model::digest::{RENDER, digest};
use crate::model::load_balancers::fixed_address;
use crate::model::load_balancers::guest_service::{GuestService, ServiceStatus};
use crate::model::observed::{Observed, Service};
use crate::model::site::load_balancing::REQUESTED_ADDRESS;

/// Ends the digest of a mirror that is marked as having a fixed address.
const FIXED: &str = "-fixed";

/// Returns the existing mirrors by name.
pub fn mirrors(observed: &Observed) -> impl Iterator<Item = (&String, &Service)> {
    observed
        .services
        .iter()
        .filter(|(_, service)| service.mirrored_ports.is_some())
}

/// Returns the protocols and machine ports that the existing mirrors forward to.
pub fn published_ports(observed: &Observed) -> BTreeSet<(String, u16)> {
    let services = observed.services.values();
    services
        .flat_map(|service| service.mirrored_ports.iter().flatten())
        .cloned()
        .collect()
}

/// A guest Service with its mirror's manifest, or the reason why it gets none.
pub(crate) struct Admission<'a> {
    pub(crate) service: &'a GuestService,
    pub(crate) mirror: Result<Object, String>,
    /// The existing mirror that stays as it is, because the Service's new settings are refused.
    pub(crate) kept: Option<&'a String>,
    /// The address that it asks for, if the guest may.
    fixed: Option<&'a String>,
    /// Why it cannot have that address. An existing mirror keeps its own, and gets the other settings.
    refusal: Option<String>,
}

/// Decides which of the known guest Services get a mirror. No limit displaces an existing one.
pub(crate) fn admit<'a>(desired: &Desired, observed: &'a Observed) -> Vec<Admission<'a>> {
    let limits = &desired.settings.load_balancers;
    let max = limits.max_per_guest;
    let mut count = mirrors(observed).count();
    let mut ports: usize = mirrors(observed).map(|(_, live)| port_count(live)).sum();
    let known = observed.guest_services.known();
    let services = known.filter(|_| desired.load_balancers.is_enabled());
    let admit = |service: &'a GuestService| {
        let name = mirror_name(desired, service);
        let live = observed.services.get_key_value(&name);
        let (is_new, mut kept) = (live.is_none(), None);
        if is_new && service.has_foreign_address {
            return None;
        }
        let refusal = address_refusal(desired, observed, service, &name);
        let obstacle = obstacle(observed, service, &name).or(refusal.clone().filter(|_| is_new));
        let mirror = if let Some(obstacle) = obstacle {
            Err(obstacle)
        } else if let Some(unmet) = unmet_request(desired, service, is_new) {
            kept = live.map(|(name, _)| name);
            Err(unmet)
        } else if is_new && count >= max {
            Err(format!(
                "The guest has reached its limit of {max} load balancers: delete one, or ask the \
                 administrator to raise loadBalancers.maxPerGuest"
            ))
        } else {
            let granted = fixed(desired, service).filter(|_| refusal.is_none());
            let address = granted.or_else(|| refusal.as_ref().and(held_address(live?.1)));
            let mut manifest = manifest(desired, &name, service, address);
            let held = live.map_or(0, |(_, live)| port_count(live));
            let applied = live.and_then(|(_, live)| live.manifest_digest.as_deref());
            let applied = applied.unwrap_or_default();
            let is_unchanged =
                manifest.body["metadata"]["annotations"][RENDER] == applied.trim_end_matches(FIXED);
            // A mirror that keeps its address must stay in that address's pool.
            if let Some(address) = address.filter(|_| granted.is_some() || applied.ends_with(FIXED))
            {
                mark_fixed(&mut manifest, address);
            }
            let excess = limits
                .excess(service, held, ports)
                .or_else(|| host_port_conflict(observed, &manifest))
                .filter(|_| !is_unchanged);
            if let Some(excess) = excess {
                kept = live.map(|(name, _)| name);
                Err(excess)
            } else {
                count += usize::from(is_new);
                ports += service.ports.len().saturating_sub(held);
                Ok(manifest)
            }
        };
        Some(Admission {
            service,
            mirror,
            kept,
            fixed: fixed(desired, service),
            refusal,
        })
    };
    services.into_iter().flatten().filter_map(admit).collect()
}

/// A Service that asks for a pool or an address must not get a default one, which may be public.
fn unmet_request(desired: &Desired, service: &GuestService, is_new: bool) -> Option<String> {
    if let Some(key) = &service.unmet {
        return Some(format!(
            "The annotation {key} is not allowed, and a default address may be public: remove it, or \
             ask the administrator to add it to loadBalancers.allowedAnnotations"
        ));
    }
    (is_new && service.address.as_ref() != fixed(desired, service)).then(|| {
        "spec.loadBalancerIP is not allowed, and a default address may be public: remove it, or set \
         spec.loadBalancers.fixedAddresses of the GuestCluster"
            .to_owned()
    })
}

fn host_port_conflict(observed: &Observed, mirror: &Object) -> Option<String> {
    let live = observed.services.get(&mirror.name);
    let held = live.map_or(&[][..], |live| &live.exposed_ports);
    let conflict = observed.infra.load_balancing.conflict(&mirror.body, held)?;
    Some(format!("{conflict}: give this Service another port"))
}

fn mirror_name(desired: &Desired, service: &GuestService) -> String {
    format!("{}-lb-{}", desired.identity.name, service.id.digest())
}

fn mark_fixed(mirror: &mut Object, address: &str) {
    let metadata = &mut mirror.body["metadata"];
    metadata["labels"][labels::FIXED_ADDRESS] = json!("true");
    let annotations = &mut metadata["annotations"];
    // kube-vip copies `loadBalancerIP` here once, and ignores later changes of that field.
    annotations[REQUESTED_ADDRESS] = json!(address);
    let digest = annotations[RENDER].as_str().unwrap_or_default();
    annotations[RENDER] = json!(format!("{digest}{FIXED}"));
}

fn obstacle(observed: &Observed, service: &GuestService, name: &str) -> Option<String> {
    if let Some(port) = service.ports.iter().find(|p| p.node_port.is_none()) {
        return Some(format!(
            "Port {} has no nodePort: set allocateLoadBalancerNodePorts: true",
            port.port
        ));
    }
    let owner = observed.name_conflicts.get(name)?;
    Some(format!(
        "The infrastructure Service name {name} is taken by {owner}: rename this Service"
    ))
}

fn fixed<'a>(desired: &Desired, service: &'a GuestService) -> Option<&'a String> {
    service
        .address
        .as_ref()
        .filter(|_| desired.load_balancers.fixed_addresses)
}

/// A load balancer releases a Service's address before it finds that the new one is in use.
fn address_refusal(
    desired: &Desired,
    observed: &Observed,
    service: &GuestService,
    mirror: &str,
) -> Option<String> {
    let address = fixed(desired, service)?;
    let has_it = |live: &Service| live.load_balancer.contains(address);
    let allowed = observed.infra.load_balancer_addresses.as_deref();
    let refusal = fixed_address::refusal(address, allowed);
    if refusal.is_some() || observed.services.get(mirror).is_some_and(has_it) {
        return refusal;
    }
    if !observed.services.values().any(has_it) {
        return fixed_address::foreign_holder(observed, address);
    }
    (is_exchanged(desired, observed, mirror, address) != Some(true)).then(|| {
        format!("Another Service of this guest has the address {address}: give that one another spec.loadBalancerIP, or recreate it")
    })
}

/// Returns whether the mirror must ask for an address that is still held. In a ring of Services that
/// each want the next one's address, none can wait for the others.
fn is_exchanged<'a>(
    desired: &Desired,
    observed: &'a Observed,
    mirror: &str,
    mut address: &'a String,
) -> Option<bool> {
    let (own, services) = (
        observed.services.get(mirror)?,
        observed.guest_services.known()?,
    );
    let ports = mirrors(observed).map(|(_, live)| port_count(live)).sum();
    for _ in mirrors(observed) {
        let Some((name, live)) = observed
            .services
            .iter()
            .find(|(_, live)| live.load_balancer.contains(address))
        else {
            // The ring is open, so only a mirror that has nothing to lose goes on.
            return Some(held_address(own).is_none());
        };
        if name == mirror {
            return Some(true);
        }
        let holder = services
            .iter()
            .find(|service| mirror_name(desired, service) == *name)?;
        address = fixed(desired, holder).filter(|next| *next != address)?;
        let refusal =
            fixed_address::refusal(address, observed.infra.load_balancer_addresses.as_deref());
        let excess = desired
            .settings
            .load_balancers
            .excess(holder, port_count(live), ports);
        if refusal
            .or(excess)
            .or(obstacle(observed, holder, name))
            .is_some()
        {
            break;
        }
    }
    Some(false)
}

fn held_address(mirror: &Service) -> Option<&String> {
    mirror
        .load_balancer
        .iter()
        .find(|address| address.parse::<std::net::Ipv4Addr>().is_ok())
}

fn port_count(mirror: &Service) -> usize {
    mirror.mirrored_ports.as_ref().map_or(0, Vec::len)
}

/// Returns the manifests of the mirrors that must exist.
pub(crate) fn manifests(desired: &Desired, observed: &Observed) -> impl Iterator<Item = Object> {
    admit(desired, observed)
        .into_iter()
        .filter_map(|admission| admission.mirror.ok())
}

/// Returns whether this manifest is the one that was last applied.
pub(crate) fn is_applied(manifest: &Object, live: &Service) -> bool {
    manifest.body["metadata"]["annotations"][RENDER].as_str() == live.manifest_digest.as_deref()
}

fn pending(observed: &Observed, mirror: &str) -> String {
    let hint = if observed.infra.load_balancing.only_on_request {
        ". Only Services that ask for one have one here: set spec.loadBalancerIP, and \
         spec.loadBalancers.fixedAddresses of the GuestCluster"
    } else {
        ""
    };
    format!("Waiting for the infrastructure Service {mirror} to get an address{hint}")
}

impl Admission<'_> {
    /// Returns the status that the guest Service must have, and its reason.
    pub(crate) fn status(&self, observed: &Observed) -> (Reason, ServiceStatus) {
        let name = self.mirror.as_ref().ok().map(|mirror| &mirror.name);
        let live = name
            .or(self.kept)
            .and_then(|name| observed.services.get(name));
        let addresses = live.map_or_default(|live| live.load_balancer.clone());
        let (reason, mut message) = match &self.mirror {
            Err(refusal) if self.kept.is_some() => (
                Reason::LoadBalancerRefused,
                format!("{refusal}. The load balancer keeps its previous settings"),
            ),
            Err(refusal) => (Reason::LoadBalancerRefused, refusal.clone()),
            Ok(mirror) => {
                let rejection = observed.rejections.get(&Action::Apply(mirror.clone()).id());
                let is_current = live.is_some_and(|live| is_applied(mirror, live));
                let name = &mirror.name;
                match rejection.filter(|_| !is_current) {
                    Some(error) => (Reason::WriteRejected, error.clone()),
                    None if self.refusal.is_some() => (
                        Reason::LoadBalancerRefused,
                        self.refusal.clone().unwrap_or_default(),
                    ),
                    None if self.fixed.is_some_and(|fixed| !addresses.contains(fixed)) => (
                        Reason::LoadBalancerPending,
                        format!(
                            "Waiting for the infrastructure Service {name} to get spec.loadBalancerIP, which must be free"
                        ),
                    ),
                    None if addresses.is_empty() => {
                        (Reason::LoadBalancerPending, pending(observed, name))
                    }
                    None => (
                        Reason::Available,
                        format!("Mirrored to the infrastructure Service {name}"),
                    ),
                }
            }
        };
        let mut ignored = self.service.ignored.clone();
        if self.service.address.as_ref() != self.fixed {
            ignored.insert(0, "spec.loadBalancerIP".to_owned());
        }
        if !ignored.is_empty() {
            message = format!("{message}. Not copied: {}", ignored.join(", "));
        }
        (
            reason,
            ServiceStatus {
                addresses,
                reason: reason.as_str().to_owned(),
                message,
            },
        )
    }
}

/// Besides an allowed address, copies nothing with which a tenant could claim an address or a port of the infrastructure.
fn manifest(
    desired: &Desired,
    name: &str,
    service: &GuestService,
    address: Option<&String>,
) -> Object {
    let ports = service.ports.iter().map(|port| {
        json!({
            "name": port.name.as_deref().unwrap_or("default"),
            "protocol": port.protocol.as_deref().unwrap_or("TCP"),
            "port": port.port,
            "targetPort": port.node_port,
        })
    });
    let is_local = service.local_nodes.is_some()
        && !desired.settings.load_balancers.force_cluster_traffic_policy;
    let mut spec = json!({
        "type": "LoadBalancer",
        "selector": { labels::CLUSTER_UID: desired.identity.uid, service.backend_label(): "true" },
        "ports": ports.collect::<Vec<_>>(),
        "externalTrafficPolicy": if is_local { "Local" } else { "Cluster" },
    });
    if !service.source_ranges.is_empty() {
        spec["loadBalancerSourceRanges"] = json!(service.source_ranges);
    }
    if let Some(config) = &service.session_affinity {
        spec["sessionAffinity"] = json!("ClientIP");
        spec["sessionAffinityConfig"] = json!(config);
    }
    if let Some(address) = address {
        spec["loadBalancerIP"] = json!(address);
    }
    if let Some(class) = &desired.endpoint().load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    let mut annotations = json!(service.annotations);
    annotations[labels::GUEST_SERVICE] = json!(service.id.to_string());
    annotations[RENDER] = json!(digest(&json!([spec, annotations]).to_string(), 16));
    let mut metadata = manifests::metadata(desired, name, &manifests::cluster_labels(desired));
    metadata["labels"][labels::MIRROR] = json!("true");
    metadata["annotations"] = annotations;
    manifests::object(Kind::Service, &metadata, &spec)
}
