//! Chooses the addresses at which a guest's API servers are dialled.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use guestcluster_api::names;
use guestcluster_bootstrap::API_SERVER_PORT;
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::address;
use guestcluster_planner::model::observed::{Observed, Vmi};
use guestcluster_runtime::store::NamespacedName;

use super::scope::{Reconcile, Scope};
use crate::error::Error;
use crate::guest::addresses::{
    base_client_key, control_plane_addresses, etcd_endpoints, is_control_plane,
};
use crate::guest::client_cache::ClientKey;
use crate::guest::host_monitor::Backend;
use crate::handoff::guest_metrics::Targets;

/// kubeadm includes this SAN in every API server certificate.
pub(super) const API_SERVER_SAN: &str = "kubernetes";

/// Returns the machines through which the operator watches their hosts.
pub(super) fn backends(observed: &Observed) -> Vec<Backend> {
    [members(observed), workers(observed)].concat()
}

/// Returns the API servers that Kubernetes considers ready.
pub(super) fn members(observed: &Observed) -> Vec<Backend> {
    let backend = |(name, address): (&String, &String)| {
        observed.vms.get(name).filter(|vm| vm.ready)?;
        Some(Backend {
            machine: name.clone(),
            host: observed.vmis.get(name)?.host.clone()?,
            address: SocketAddr::new(address.parse().ok()?, API_SERVER_PORT),
            is_worker: false,
        })
    };
    control_plane_addresses(observed)
        .filter_map(backend)
        .collect()
}

/// Returns the workers that Kubernetes considers ready. Isolation lets the operator reach the API's
/// port on every machine.
fn workers(observed: &Observed) -> Vec<Backend> {
    let worker = |(name, vmi): (&String, &Vmi)| {
        let vm = observed.vms.get(name)?;
        (vm.ready && !is_control_plane(&vm.meta) && !vmi.meta.deleting).then_some(())?;
        Some(Backend {
            machine: name.clone(),
            host: vmi.host.clone()?,
            address: SocketAddr::new(vmi.address.as_ref()?.parse().ok()?, API_SERVER_PORT),
            is_worker: true,
        })
    };
    observed.vmis.iter().filter_map(worker).collect()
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
    let (host, port) = address::published(scope.desired, observed)?;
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

/// Targets the running etcd members and the Ready Nodes of our machines.
pub(super) fn for_metrics(scope: &Scope<'_>, observed: &Observed) -> Option<Targets> {
    let members = etcd_endpoints(scope.key, observed);
    let nodes = observed
        .guest
        .known()
        .into_iter()
        .flat_map(|guest| &guest.nodes);
    let nodes = nodes.filter(|(name, node)| node.ready && observed.vms.contains_key(*name));
    (scope.is_initialised() && !members.is_empty()).then(|| Targets {
        members: members
            .into_iter()
            .map(|(name, member)| (name, member.key))
            .collect(),
        api: api_client_key(scope, observed),
        nodes: nodes.map(|(name, _)| name.clone()).collect(),
    })
}

/// Like [`api_client_key`], for a write.
pub(super) fn required_api_key(run: &Reconcile<'_>) -> Result<ClientKey, Error> {
    api_client_key(run.scope, run.observed)
        .ok_or_else(|| Error::Gone("the guest no longer has an endpoint".to_owned()))
}
