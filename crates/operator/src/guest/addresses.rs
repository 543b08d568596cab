//! Finds the addresses of a guest's control-plane machines and etcd members.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::observed::{Meta, Observed};
use guestcluster_runtime::store::NamespacedName;

use super::client_cache::ClientKey;
use super::etcd::{CLIENT_PORT, MemberEndpoint};

const ETCD_TIMEOUT: Duration = Duration::from_millis(2500);
/// A joining member is unresponsive for seconds, which must not stall the reconcile.
const UNREADY_ETCD_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) fn is_control_plane(meta: &Meta) -> bool {
    meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL)
}

/// Returns the Service IP of each running control-plane machine, or its Pod IP if it is adopted or
/// its Service was deleted. Skips a machine with a stale EndpointSlice: the probe would time out
/// and delay the update. A machine that waits for its turn serves nothing.
pub(crate) fn control_plane_addresses(
    observed: &Observed,
) -> impl Iterator<Item = (&String, &String)> {
    let services = observed.services.iter();
    let via_service = services.filter_map(move |(name, service)| {
        let vmi = observed.vmis.get(name)?;
        let own = observed.slices.get(name).map(|slice| &slice.addresses);
        let routed = own.or(service.selected.as_ref())?;
        let is_routed = routed.contains(vmi.address.as_ref()?);
        let is_reachable = vmi.phase == "Running" && is_routed && !observed.is_waiting(name);
        let address = service.cluster_ip.as_ref()?;
        (is_reachable && is_control_plane(&service.meta)).then_some((name, address))
    });
    let direct = observed.vmis.iter().filter(move |(name, vmi)| {
        let meta = &vmi.meta;
        let lacks_service = meta.adopted || !observed.services.contains_key(*name);
        lacks_service && is_control_plane(meta) && vmi.phase == "Running"
    });
    via_service.chain(direct.filter_map(|(name, vmi)| Some((name, vmi.address.as_ref()?))))
}

/// Returns the etcd member endpoints by machine.
pub(crate) fn etcd_endpoints(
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
        let is_adopted = observed.vmis.get(name).is_some_and(|i| i.meta.adopted);
        let by_name = !is_adopted && !observed.services.contains_key(name);
        let member = MemberEndpoint {
            key: ClientKey {
                url,
                server_name: by_name.then(|| name.clone()),
                ..target.clone()
            },
            timeout: if is_ready && !observed.unreachable.contains(name) {
                ETCD_TIMEOUT
            } else {
                UNREADY_ETCD_TIMEOUT
            },
        };
        (name.clone(), member)
    });
    members.collect()
}

/// Returns the running etcd members and their URLs, those of ready VMs first.
pub(crate) fn etcd_urls(key: &NamespacedName, observed: &Observed) -> Vec<(String, String)> {
    let members = etcd_endpoints(key, observed).into_iter();
    let mut urls: Vec<_> = members.map(|(name, m)| (name, m.key.url)).collect();
    urls.sort_by_key(|(machine, _)| !observed.vms.get(machine).is_some_and(|vm| vm.ready));
    urls
}

/// Returns a key for this CA with an empty URL.
pub(crate) fn base_client_key(
    key: &NamespacedName,
    observed: &Observed,
    ca: CaKind,
) -> Option<ClientKey> {
    let secret = observed.secrets.get(&ca.secret(&key.name))?;
    Some(ClientKey {
        cluster: key.clone(),
        ca,
        secret_version: secret.meta.resource_version.clone(),
        url: String::new(),
        server_name: None,
    })
}

#[cfg(test)]
mod tests;
