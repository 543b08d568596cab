//! The requested and the published address of a guest's API.

use guestcluster_api::names::{endpoint_service, secrets};
use guestcluster_api::spec::EndpointType;

use super::desired::Desired;
use super::gateway;
use super::observed::Observed;

/// Returns the endpoint that the spec asks for, once its address is known.
pub fn requested(desired: &Desired, observed: &Observed) -> Option<(String, u16)> {
    let settings = desired.endpoint();
    let service = observed
        .services
        .get(&endpoint_service(&desired.identity.name))?;
    let port = u16::try_from(settings.port).ok()?;
    let host = settings.host.clone();
    match settings.type_ {
        EndpointType::External => {
            // Only a preview gives this Service an address, in place of the Gateway's.
            let assumed = || service.load_balancer.first().cloned();
            let host = host.or_else(|| gateway::host(desired, observed));
            Some((host.or_else(assumed)?, port))
        }
        EndpointType::Vip => Some((
            host.unwrap_or(settings.vip.as_ref()?.address.to_string()),
            port,
        )),
        EndpointType::ClusterIp => Some((service.cluster_ip.clone()?, port)),
        EndpointType::NodePort => Some((host?, service.node_port?)),
        EndpointType::LoadBalancer => {
            let assigned = &service.load_balancer;
            // A load balancer may reorder its addresses. Keep the one in use, or every machine
            // would be replaced.
            let current = in_kubeconfig(desired, observed);
            let kept = current
                .iter()
                .map(|(host, _)| host)
                .find(|host| assigned.contains(host));
            match kept.or(assigned.first()) {
                Some(assigned) => Some((host.unwrap_or_else(|| assigned.clone()), port)),
                None => {
                    current.filter(|current| bypasses_load_balancer(desired, observed, current))
                }
            }
        }
    }
}

/// Returns whether this is the cluster IP or the node port from before the Service became a
/// LoadBalancer. It keeps both.
pub(crate) fn bypasses_load_balancer(
    desired: &Desired,
    observed: &Observed,
    (host, port): &(String, u16),
) -> bool {
    let service = observed
        .services
        .get(&endpoint_service(&desired.identity.name));
    desired.endpoint().type_ == EndpointType::LoadBalancer
        && service.is_some_and(|own| {
            own.cluster_ip.as_ref() == Some(host) || own.node_port == Some(*port)
        })
}

/// Returns the endpoint that the kubeconfig contains, or will contain.
pub fn published(desired: &Desired, observed: &Observed) -> Option<(String, u16)> {
    in_kubeconfig(desired, observed).or_else(|| requested(desired, observed))
}

/// Returns the endpoint in the kubeconfig.
pub(crate) fn in_kubeconfig(desired: &Desired, observed: &Observed) -> Option<(String, u16)> {
    let name = secrets::kubeconfig(&desired.identity.name);
    parse(observed.secrets.get(&name)?.server.as_ref()?)
}

pub(crate) fn parse(server: &str) -> Option<(String, u16)> {
    let (host, port) = server.rsplit_once(':')?;
    Some((host.to_owned(), port.parse().ok()?))
}

/// Normalises a SAN for comparison: DNS names in lower case, IP addresses as in RFC 5952.
pub fn canonical(name: &str) -> String {
    let address = name.parse::<std::net::IpAddr>();
    address.map_or_else(|_| name.to_ascii_lowercase(), |address| address.to_string())
}
