//! The infrastructure network: one namespace with a bridge that routes between machines, Pods,
//! Services and hosts.
//!
//! The API server, kube-proxy, probes and the operator all run inside the namespace `gc-<name>`. It
//! is isolated from the host's network, so several infrastructures can run side by side.
//!
//! - 10.244.0.0/16: machines and Pods, a /32 per veth; the router is 10.244.0.1 on `br0`
//! - 10.0.2.0/24: the link between each Pod and its masqueraded machine
//! - 10.244.N.0/24: the Pods of real host N instead
//! - 10.78.0.0/24: kubelet IPs, on `lo` for fake hosts
//! - 10.79.0.0/24: load balancer IPs; local to the router and translated by kube-proxy, or announced by real hosts
//! - 10.96.0.0/16: ClusterIPs, translated by kube-proxy

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};

use crate::addresses::{self, EXTERNAL_CLIENT, LOAD_BALANCER_CIDR, MAX_HOSTS, ROUTER};
use crate::cache::to_hex;
pub use change::RouterChange;
use ip::{batch, ip};
pub use masquerade::{Binding, MASQUERADE_IP, Port};
use partition::Pair;
use pool::IpPool;

mod change;
mod ip;
mod masquerade;
pub mod mtu;
mod partition;
mod pool;
mod secondary;

/// The network of one local infrastructure.
#[derive(Debug)]
pub struct Network {
    name: String,
    pool: Mutex<IpPool>,
    partitions: Mutex<BTreeSet<Pair>>,
    /// Pod IP of each masqueraded machine, by network namespace.
    masqueraded: Mutex<BTreeMap<String, Ipv4Addr>>,
    load_balancer_down: tokio::sync::Mutex<bool>,
}

impl Network {
    /// Creates the namespace `gc-<name>` with the bridge and an IP for each host. Requires root.
    ///
    /// # Errors
    /// Fails if the name is invalid, the namespace exists, or `ip`, `iptables` or `sysctl` fails.
    pub async fn create(name: &str, hosts: u8) -> Result<Self> {
        validate_name(name)?;
        ensure!(
            hosts <= MAX_HOSTS,
            "at most {MAX_HOSTS} hosts are supported, got {hosts}"
        );
        let network = Self {
            name: name.to_owned(),
            pool: Mutex::default(),
            partitions: Mutex::default(),
            masqueraded: Mutex::default(),
            load_balancer_down: tokio::sync::Mutex::default(),
        };
        let namespace = network.namespace();
        ip(&["netns", "add", &namespace]).await?;
        batch(&namespace, &router_script(hosts)).await?;
        for setting in ROUTER_SYSCTLS {
            netns_exec(&namespace, &["sysctl", "-q", "-w", setting]).await?;
        }
        // Reject unroutable traffic, or clients wait 30 s for a TCP timeout, as CoreDNS does before
        // the guest's kube-proxy has synced. TCP needs a reset, because it retries after an ICMP
        // error.
        for action in [
            &["-p", "tcp", "-j", "REJECT", "--reject-with", "tcp-reset"][..],
            &["-j", "REJECT"],
        ] {
            let rule = [
                "iptables", "-w", "-A", "FORWARD", "-i", "br0", "-o", "void0",
            ];
            netns_exec(&namespace, &[&rule, action].concat()).await?;
        }
        Ok(network)
    }

    /// Opens a network that another process created. Only that process may allocate IPs.
    pub fn open(name: &str) -> Result<Self> {
        validate_name(name)?;
        Ok(Self {
            name: name.to_owned(),
            pool: Mutex::default(),
            partitions: Mutex::default(),
            masqueraded: Mutex::default(),
            load_balancer_down: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the infrastructure's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of the router's network namespace.
    pub fn namespace(&self) -> String {
        format!("gc-{}", self.name)
    }

    /// Returns the network namespace name for the machine or Pod `id`.
    ///
    /// Infrastructure names contain no dots, so this cannot collide with another infrastructure.
    pub fn netns_for(&self, id: &str) -> String {
        format!("gc-{}.{id}", self.name)
    }

    /// Allocates an IP for a machine or Pod, avoiding recently used ones. Fails if the pool is
    /// exhausted.
    pub fn allocate_ip(&self) -> Result<Ipv4Addr> {
        self.pool()
            .allocate()
            .context("every address of 10.244.0.0/16 is in use")
    }

    /// Releases an IP. It is reused only after the pool wraps around.
    pub fn release_ip(&self, address: Ipv4Addr) {
        self.pool().release(address);
    }

    /// Creates the namespace `netns` and connects its `eth0` to the bridge with a /32.
    ///
    /// Hairpin mode lets a machine reach itself through a Service.
    ///
    /// # Errors
    /// Fails if the namespace exists or `ip` fails. Partial changes are undone.
    pub async fn attach(&self, netns: &str, address: Ipv4Addr, mac: Option<&str>) -> Result<()> {
        ip(&["netns", "add", netns]).await?;
        let result = self.connect(netns, address, mac).await;
        if result.is_err() {
            // Report the original error. The final cleanup removes any leftovers.
            let _ = self.detach(netns).await;
        }
        result.with_context(|| format!("cannot attach {netns} with address {address}"))
    }

    async fn connect(&self, netns: &str, address: Ipv4Addr, mac: Option<&str>) -> Result<()> {
        let port = port_name(netns);
        let script = format!(
            "link add {port} type veth peer name eth0 netns {netns}\n{}",
            bridge_port_script(&port)
        );
        batch(&self.namespace(), &script).await?;
        batch(netns, &eth0_script(address, mac)).await
    }

    /// Adds a fake host beside real ones. Its machines get their MTU, and addresses outside their Pod CIDRs.
    pub(crate) async fn add_fake_host(&self, host: Ipv4Addr, mtu: u16) -> Result<()> {
        self.pool().continue_at(Ipv4Addr::new(10, 244, 128, 1));
        let script = format!("addr add {host}/32 dev lo\nlink set void0 mtu {mtu}\n");
        batch(&self.namespace(), &script).await
    }

    /// Routes a real host's IP and Pods to it.
    pub(crate) async fn route_to_host(&self, host: Ipv4Addr) -> Result<()> {
        let pods = addresses::host_pods(host);
        let script =
            format!("route add {host} dev br0 src {ROUTER}\nroute add {pods} via {host}\n");
        batch(&self.namespace(), &script).await
    }

    /// Makes the router an ordinary client of load balancer IPs, which it finds on the bridge.
    pub(crate) async fn resolve_load_balancers_by_arp(&self) -> Result<()> {
        let script = format!(
            "addr add {EXTERNAL_CLIENT}/32 dev lo
route del local {LOAD_BALANCER_CIDR} dev lo
route add {LOAD_BALANCER_CIDR} dev br0 src {EXTERNAL_CLIENT}\n"
        );
        batch(&self.namespace(), &script).await?;
        // The router's own kube-proxy neither translates nor filters untracked packets.
        for chain in ["PREROUTING", "OUTPUT"] {
            for side in ["-s", "-d"] {
                let rule = format!(
                    "iptables -w -t raw -A {chain} {side} {LOAD_BALANCER_CIDR} -j CT --notrack"
                );
                netns_exec(&self.namespace(), &rule.split(' ').collect::<Vec<_>>()).await?;
            }
        }
        Ok(())
    }

    /// Removes `netns`, its bridge port and, with masquerade, its Pod's namespace. Idempotent.
    pub async fn detach(&self, netns: &str) -> Result<()> {
        self.detach_pod(netns).await?;
        self.remove_netns(netns).await
    }

    /// Drops all traffic of `netns`.
    ///
    /// The link stays up, as with a broken switch; the guest would notice and react to a link going
    /// down.
    pub async fn disconnect(&self, netns: &str) -> Result<()> {
        let port = port_name(&self.bridged_netns(netns));
        batch(&self.namespace(), &format!("link set {port} nomaster\n")).await
    }

    /// Undoes [`Network::disconnect`].
    pub async fn reconnect(&self, netns: &str) -> Result<()> {
        let port = port_name(&self.bridged_netns(netns));
        batch(&self.namespace(), &bridge_port_script(&port)).await
    }

    /// Drops or restores all traffic to load balancer IPs, from machines and local processes.
    ///
    /// The `mangle` table runs before kube-proxy's DNAT, so established connections are affected
    /// too.
    pub async fn set_load_balancer(&self, up: bool) -> Result<()> {
        let mut is_down = self.load_balancer_down.lock().await;
        if *is_down != up {
            return Ok(());
        }
        let change = if up { "-D" } else { "-I" };
        for chain in ["PREROUTING", "OUTPUT"] {
            let command = ["iptables", "-w", "-t", "mangle", change, chain];
            let rule = ["-d", LOAD_BALANCER_CIDR, "-j", "DROP"];
            netns_exec(&self.namespace(), &[&command[..], &rule].concat()).await?;
        }
        *is_down = !up;
        Ok(())
    }

    /// Removes all network namespaces of this infrastructure. Idempotent.
    pub async fn destroy(&self) -> Result<()> {
        remove_namespaces(&self.name).await.map(drop)
    }

    fn pool(&self) -> MutexGuard<'_, IpPool> {
        // A panic cannot leave the pool inconsistent.
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the namespaces `gc-<name>` and `gc-<name>.*`, and describes what was removed.
pub(crate) async fn remove_namespaces(name: &str) -> Result<Vec<String>> {
    validate_name(name)?;
    let mut removed = Vec::new();
    for namespace in namespaces().await? {
        if belongs_to(name, &namespace) {
            ip(&["netns", "del", &namespace]).await?;
            removed.push(format!("network namespace {namespace}"));
        }
    }
    Ok(removed)
}

/// Lists the processes in this infrastructure's network namespaces.
pub(crate) async fn pids(name: &str) -> Result<Vec<i32>> {
    let mut pids = Vec::new();
    for namespace in namespaces()
        .await?
        .iter()
        .filter(|namespace| belongs_to(name, namespace))
    {
        let listed = ip(&["netns", "pids", namespace]).await?;
        pids.extend(
            listed
                .split_whitespace()
                .filter_map(|pid| pid.parse::<i32>().ok()),
        );
    }
    Ok(pids)
}

/// Rejects names that are unsafe as file names or could match another infrastructure.
pub(crate) fn validate_name(name: &str) -> Result<()> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty() || name.len() > 40 || !name.chars().all(allowed) {
        bail!("infrastructure name {name:?}: use 1 to 40 of a-z, 0-9 and '-'");
    }
    Ok(())
}

fn belongs_to(name: &str, namespace: &str) -> bool {
    namespace
        .strip_prefix("gc-")
        .and_then(|rest| rest.strip_prefix(name))
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

async fn namespaces() -> Result<Vec<String>> {
    let listed = ip(&["netns", "list"]).await?;
    // A line is `name` or `name (id: 3)`.
    Ok(listed
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .collect())
}

async fn netns_exec(namespace: &str, argv: &[&str]) -> Result<String> {
    ip(&[&["netns", "exec", namespace], argv].concat()).await
}

/// Hashes the namespace name, because interface names are limited to 15 bytes.
fn port_name(netns: &str) -> String {
    let digest = to_hex(&Sha256::digest(netns.as_bytes()));
    format!("p{}", &digest[..12])
}

const ROUTER_SYSCTLS: [&str; 6] = [
    "net.ipv4.ip_forward=1",
    "net.ipv4.conf.all.send_redirects=0",
    "net.ipv4.conf.br0.send_redirects=0",
    "net.ipv4.conf.all.rp_filter=0",
    "net.ipv4.conf.default.rp_filter=0",
    "net.ipv4.conf.br0.rp_filter=0",
];

/// Builds the `ip` batch script for the router.
///
/// The bridge MAC is fixed, or it would change with the ports and leave stale ARP entries in
/// machines. The default route leads to an unconnected veth pair, because some components require
/// one.
fn router_script(hosts: u8) -> String {
    let hosts: Vec<String> = (1..=hosts)
        .map(|host| format!("addr add {}/32 dev lo", addresses::kubelet(host)))
        .collect();
    format!(
        "link set lo up
link add br0 address 02:67:63:00:00:01 type bridge
addr add {ROUTER}/16 dev br0
link set br0 up
link add void0 type veth peer name void1
link set void0 up
link set void1 up
addr add 10.99.0.1/30 dev void0
route add default via 10.99.0.2 dev void0 src {ROUTER}
route add local {LOAD_BALANCER_CIDR} dev lo src {ROUTER}
{}
",
        hosts.join("\n")
    )
}

fn bridge_port_script(port: &str) -> String {
    format!("link set {port} master br0 up\nlink set {port} type bridge_slave hairpin on\n")
}

fn eth0_script(address: Ipv4Addr, mac: Option<&str>) -> String {
    let mac = mac.map_or_default(|mac| format!("link set eth0 address {mac}\n"));
    format!(
        "link set lo up
{mac}addr add {address}/32 dev eth0
link set eth0 up
route add {ROUTER} dev eth0 scope link
route add default via {ROUTER} src {address}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_ip_is_not_reused_immediately() {
        let network = Network::open("test").unwrap();
        let first = network.allocate_ip().unwrap();
        network.release_ip(first);
        assert_ne!(network.allocate_ip().unwrap(), first);
    }

    #[test]
    fn matches_only_own_namespaces() {
        assert!(belongs_to("infra", "gc-infra"));
        assert!(belongs_to("infra", "gc-infra.default.cp-0"));
        assert!(!belongs_to("infra", "gc-infra-2"));
        assert!(!belongs_to("infra", "gc-infra-2.default.cp-0"));
        assert!(!belongs_to("infra", "infra"));
        assert!(!belongs_to("infra", "gc-inf"));
    }

    #[test]
    fn rejects_unsafe_names() {
        for name in ["", "a.b", "../x", "A", "a b", &"x".repeat(41)] {
            assert!(validate_name(name).is_err(), "{name:?}");
        }
        assert!(validate_name("infra-2").is_ok());
    }

    #[test]
    fn port_names_are_short_and_unique() {
        let (a, b) = (
            port_name("gc-infra.default.cp-0"),
            port_name("gc-infra.default.cp-1"),
        );
        assert!(a.len() <= 15 && a != b);
    }
}
