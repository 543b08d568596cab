//! IP addresses used in the network namespace of the local infrastructure.
//!
//! None is visible outside that namespace, so several infrastructures can run side by side.

use std::net::Ipv4Addr;

/// Pod CIDR, which includes the VMs. This and the Service CIDR match the defaults of kind and
/// kubeadm, so guests that work here do not overlap there.
pub const POD_CIDR: &str = "10.244.0.0/16";
/// IP of the bridge: the default gateway of every Pod, and the API server's address.
pub const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);
/// ClusterIPs of the infrastructure cluster.
pub const SERVICE_CIDR: &str = "10.96.0.0/16";
/// ClusterIP of the `kubernetes` Service.
pub const KUBERNETES_SERVICE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);
/// The port of the API server, on the router and on loopback.
pub const API_PORT: u16 = 6443;
/// The port on which every host's kubelet serves logs.
pub const KUBELET_PORT: u16 = 10250;
/// Maximum number of hosts that can be given an IP.
pub const MAX_HOSTS: u8 = 250;

/// CIDR of load balancer IPs.
pub const LOAD_BALANCER_CIDR: &str = "10.79.0.0/24";

/// The address from which the router reaches the load balancers of real hosts. Like a user's, it is outside
/// the Pod CIDR, for which kube-proxy ignores `externalTrafficPolicy`.
pub const EXTERNAL_CLIENT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

/// Returns the kubelet IP of host number `host` (1-based).
pub fn kubelet(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 78, 0, host)
}

/// Returns load balancer IP number `index` (1-based).
pub fn load_balancer(index: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 79, 0, index)
}

/// Returns the Pod CIDR of the real host with this kubelet IP.
pub fn host_pods(kubelet: Ipv4Addr) -> String {
    format!("10.244.{}.0/24", kubelet.octets()[3])
}
