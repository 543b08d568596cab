//! Chooses the addresses at which a guest's API servers and etcd members are dialled.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_bootstrap::API_SERVER_PORT;
use guestcluster_planner::action::CaKind;
use guestcluster_planner::decide::endpoint;
use guestcluster_planner::observed::{Meta, Observed};
use guestcluster_shell::NamespacedName;

use super::scope::{Reconcile, Scope};
use crate::error::Error;
use crate::guest::client_cache::ClientKey;
use crate::guest::etcd::{CLIENT_PORT, MemberEndpoint};
use crate::guest::host_monitor::Backend;

/// kubeadm includes this SAN in every API server certificate.
pub(super) const API_SERVER_SAN: &str = "kubernetes";

const ETCD_TIMEOUT: Duration = Duration::from_millis(2500);
/// A joining member is unresponsive for seconds, which must not stall the reconcile.
const UNREADY_ETCD_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn is_control_plane(meta: &Meta) -> bool {
    meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL)
}

/// Returns the Service IP of each running control-plane machine, or its Pod IP if it is adopted or
/// its Service was deleted. Skips a machine with a stale EndpointSlice: the probe would time out
/// and delay the update. A machine that waits for its turn serves nothing.
pub(super) fn control_plane_addresses(
    observed: &Observed,
) -> impl Iterator<Item = (&String, &String)> {
    let services = observed.services.iter();
    let via_service = services.filter_map(move |(name, service)| {
        let vmi = observed.instances.get(name)?;
        let own = observed.slices.get(name).map(|slice| &slice.addresses);
        let routed = own.or(service.selected.as_ref())?;
        let is_routed = routed.contains(vmi.address.as_ref()?);
        let is_reachable = vmi.phase == "Running" && is_routed && !observed.is_waiting(name);
        let address = service.cluster_ip.as_ref()?;
        (is_reachable && is_control_plane(&service.meta)).then_some((name, address))
    });
    let direct = observed.instances.iter().filter(move |(name, vmi)| {
        let meta = &vmi.meta;
        let lacks_service = meta.adopted || !observed.services.contains_key(*name);
        lacks_service && is_control_plane(meta) && vmi.phase == "Running"
    });
    via_service.chain(direct.filter_map(|(name, vmi)| Some((name, vmi.address.as_ref()?))))
}

/// Returns the API servers that Kubernetes considers ready.
pub(super) fn backends(observed: &Observed) -> Vec<Backend> {
    let backend = |(name, address): (&String, &String)| {
        observed.vms.get(name).filter(|vm| vm.ready)?;
        Some(Backend {
            machine: name.clone(),
            host: observed.instances.get(name)?.host.clone()?,
            address: SocketAddr::new(address.parse().ok()?, API_SERVER_PORT),
        })
    };
    control_plane_addresses(observed)
        .filter_map(backend)
        .collect()
}

/// Targets the endpoint Service's ClusterIP. Falls back to a running machine if the Service is
/// missing (during adoption), has no ready endpoints, or may route to a failed host.
pub(super) fn api_client_key(scope: &Scope<'_>, observed: &Observed) -> Option<ClientKey> {
    let cluster = &*scope.key.name;
    let service = observed.services.get(&names::endpoint_service(cluster));
    let port = scope.desired.endpoint().port;
    let is_direct =
        observed.serving.is_empty() || service.is_none() || !observed.unreachable.is_empty();
    let machine = control_plane_addresses(observed).min_by_key(|(name, _)| {
        let is_ready = observed.vms.get(*name).is_some_and(|vm| vm.ready);
        (observed.unreachable.contains(*name), !is_ready)
    });
    let (address, port) = match machine.filter(|_| is_direct) {
        Some((_, address)) => (address, i32::from(API_SERVER_PORT)),
        None => (service?.cluster_ip.as_ref()?, port),
    };
    base_client_key(scope.key, observed, CaKind::Kubernetes).map(|target| ClientKey {
        url: format!("https://{address}:{port}"),
        server_name: Some(API_SERVER_SAN.to_owned()),
        ..target
    })
}

/// Targets the external endpoint, unless it is the ClusterIP or has no backends.
pub(super) fn external_client_key(scope: &Scope<'_>, observed: &Observed) -> Option<ClientKey> {
    // The operator is not attached to the network of a VIP.
    if scope.desired.endpoint().vip.is_some() {
        return None;
    }
    let service = names::endpoint_service(&scope.key.name);
    let cluster_ip = observed.services.get(&service)?.cluster_ip.as_ref()?;
    let (host, port) = endpoint::published(scope.desired, observed)?;
    let differs = host != *cluster_ip && !observed.serving.is_empty();
    let target = base_client_key(scope.key, observed, CaKind::Kubernetes).filter(|_| differs)?;
    Some(ClientKey {
        url: format!("https://{host}:{port}"),
        ..target
    })
}

/// Targets the API server of each control-plane machine.
pub(super) fn machine_client_keys(
    key: &NamespacedName,
    observed: &Observed,
) -> BTreeMap<String, ClientKey> {
    let Some(target) = base_client_key(key, observed, CaKind::Kubernetes) else {
        return BTreeMap::new();
    };
    let targets = control_plane_addresses(observed).map(|(name, address)| {
        let url = format!("https://{address}:{API_SERVER_PORT}");
        let target = ClientKey {
            url,
            ..target.clone()
        };
        (name.clone(), target)
    });
    targets.collect()
}

/// Returns the etcd member endpoints by machine.
pub(super) fn etcd_endpoints(
    key: &NamespacedName,
    observed: &Observed,
) -> BTreeMap<String, MemberEndpoint> {
    let Some(target) = base_client_key(key, observed, CaKind::Etcd) else {
        return BTreeMap::new();
    };
    let members = control_plane_addresses(observed).map(|(name, address)| {
        let is_ready = observed.vms.get(name).is_some_and(|vm| vm.ready);
        let url = format!("https://{address}:{CLIENT_PORT}");
        // An adopted member's SAN is its Pod IP. Ours have the Service IP and the machine name.
        let is_adopted = observed.instances.get(name).is_some_and(|i| i.meta.adopted);
        let by_name = !is_adopted && !observed.services.contains_key(name);
        let member = MemberEndpoint {
            door: ClientKey {
                url,
                server_name: by_name.then(|| name.clone()),
                ..target.clone()
            },
            patience: if is_ready && !observed.unreachable.contains(name) {
                ETCD_TIMEOUT
            } else {
                UNREADY_ETCD_TIMEOUT
            },
        };
        (name.clone(), member)
    });
    members.collect()
}

/// Returns a key for this CA with an empty URL.
fn base_client_key(key: &NamespacedName, observed: &Observed, ca: CaKind) -> Option<ClientKey> {
    let secret = observed.secrets.get(&ca.secret(&key.name))?;
    Some(ClientKey {
        cluster: key.clone(),
        authority: ca,
        secret_version: secret.meta.resource_version.clone(),
        url: String::new(),
        server_name: None,
    })
}

/// Like [`api_client_key`], for a write.
pub(super) fn required_api_key(run: &Reconcile<'_>) -> Result<ClientKey, Error> {
    api_client_key(run.scope, run.observed)
        .ok_or_else(|| Error::Gone("the guest no longer has an endpoint".to_owned()))
}

#[cfg(test)]
mod tests;
