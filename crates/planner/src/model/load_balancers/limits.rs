//! Limits on what a guest's LoadBalancer Services take from the infrastructure cluster.

use guestcluster_api::labels;

use super::guest_service::GuestService;

/// Each one becomes packet filter rules on every host.
const MAX_SOURCE_RANGES: usize = 200;
/// Copied annotations are stored in the infrastructure's etcd, and cached by all who watch Services.
const MAX_ANNOTATION_BYTES: usize = 16 << 10;

/// What the administrator allows each guest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of mirrors.
    pub max_per_guest: usize,
    /// Maximum number of ports of all mirrors together. Each takes a node port.
    pub max_ports_per_guest: usize,
    /// Annotation keys that are copied to mirrors. A trailing `*` matches any suffix.
    pub annotations: Vec<String>,
    /// Mirrors never have the traffic policy `Local`, which some load balancers cannot serve.
    pub force_cluster_traffic_policy: bool,
    /// Whether the default class uses the hosts' own addresses. `None` leaves that to detection.
    pub on_hosts: Option<bool>,
    /// Further ports that no load balancer may take on those addresses.
    pub reserved_host_ports: Vec<u16>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_per_guest: 10,
            max_ports_per_guest: 50,
            annotations: Vec::new(),
            force_cluster_traffic_policy: false,
            on_hosts: None,
            reserved_host_ports: Vec::new(),
        }
    }
}

impl Limits {
    pub(crate) fn allows(&self, key: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix),
            None => key == pattern,
        };
        key.split('/').next() != Some(labels::GROUP) && self.annotations.iter().any(matches)
    }

    /// Returns the limit that the Service exceeds, and what to do. The guest's mirrors have `used`
    /// ports. The `held` ones belong to this Service, which may always keep as many.
    pub(crate) fn excess(
        &self,
        service: &GuestService,
        held: usize,
        used: usize,
    ) -> Option<String> {
        let (ports, max_ports) = (service.ports.len(), self.max_ports_per_guest);
        let (others, ranges) = (used.saturating_sub(held), service.source_ranges.len());
        let annotations = service.annotations.iter();
        let bytes: usize = annotations
            .map(|(key, value)| key.len() + value.len())
            .sum();
        if ports > held && others + ports > max_ports {
            Some(format!(
                "This Service has {ports} ports and the guest's other load balancers have {others}, \
                 but the guest's limit is {max_ports}: remove ports, or ask the administrator to \
                 raise loadBalancers.maxPortsPerGuest"
            ))
        } else if ranges > MAX_SOURCE_RANGES {
            Some(format!(
                "This Service has {ranges} source ranges, but the limit is {MAX_SOURCE_RANGES}: \
                 merge them into larger CIDRs"
            ))
        } else if bytes > MAX_ANNOTATION_BYTES {
            Some(format!(
                "The annotations to copy have {bytes} bytes, but the limit is \
                 {MAX_ANNOTATION_BYTES}: remove some"
            ))
        } else {
            None
        }
    }
}
