//! KubeVirt's masquerade binding.
//!
//! Every machine has the same internal IP. A separate namespace acts as its Pod: it holds the Pod
//! IP and NATs to the machine over a second veth pair. A migration moves the Pod's end of that pair
//! to the target Pod's namespace.

use std::net::Ipv4Addr;
use std::sync::{MutexGuard, PoisonError};

use anyhow::{Context, Result};

use super::ip::{batch, ip};
use super::{Network, namespaces, netns_exec, port_name};

/// Internal IP of every masqueraded machine.
pub const MASQUERADE_IP: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
/// The Pod's IP on the internal link.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 1);
/// Identical in every Pod, so that ARP entries stay valid after a migration.
const GATEWAY_MAC: &str = "02:67:63:00:00:02";
/// The Pod's end of the veth pair to the machine.
const INNER_LINK: &str = "vm0";

/// A port that is forwarded to a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Port {
    /// UDP instead of TCP.
    pub udp: bool,
    /// Port number.
    pub number: u16,
}

/// How a machine is bound to the network of its Pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Binding {
    /// The machine takes the Pod's IP.
    Bridge,
    /// The machine is behind NAT. The listed ports are forwarded, or all if the list is empty.
    Masquerade(Vec<Port>),
}

impl Network {
    /// Creates the namespace `netns` for a machine behind the Pod IP `address`.
    ///
    /// # Errors
    /// Fails if a namespace exists, or `ip` or `iptables` fails. Partial changes are undone.
    pub async fn attach_masqueraded(
        &self,
        netns: &str,
        address: Ipv4Addr,
        ports: &[Port],
        mac: &str,
    ) -> Result<()> {
        ip(&["netns", "add", netns]).await?;
        self.masqueraded().insert(netns.to_owned(), address);
        let result = self.connect_masqueraded(netns, address, ports, mac).await;
        if result.is_err() {
            // Report the original error.
            let _ = self.detach(netns).await;
        }
        result.with_context(|| format!("cannot attach {netns} behind address {address}"))
    }

    async fn connect_masqueraded(
        &self,
        netns: &str,
        address: Ipv4Addr,
        ports: &[Port],
        mac: &str,
    ) -> Result<()> {
        let pod_netns = self.create_pod(address, ports).await?;
        let veth = format!("link add {INNER_LINK} type veth peer name eth0 netns {netns}\n");
        batch(&pod_netns, &veth).await?;
        batch(&pod_netns, &gateway_script()).await?;
        batch(netns, &machine_script(mac)).await
    }

    /// Moves a machine behind another Pod IP. Its internal IP stays; connections to the old Pod IP
    /// are lost.
    ///
    /// # Errors
    /// Fails if the machine is not masqueraded, or `ip` or `iptables` fails. Until the veth has
    /// moved, it stays in the source Pod.
    pub async fn migrate(&self, netns: &str, to: Ipv4Addr, ports: &[Port]) -> Result<()> {
        let from = self.masqueraded().get(netns).copied();
        let from = from.with_context(|| format!("{netns} does not use masquerade binding"))?;
        let created = self.create_pod(to, ports).await;
        let moved = match &created {
            Ok(pod_netns) => {
                let source = self.pod_namespace(from);
                batch(
                    &source,
                    &format!("link set {INNER_LINK} netns {pod_netns}\n"),
                )
                .await
            }
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        if let Err(error) = moved {
            let _ = self.remove_netns(&self.pod_namespace(to)).await;
            return Err(error.context(format!("cannot move {netns} behind {to}")));
        }
        self.masqueraded().insert(netns.to_owned(), to);
        batch(&self.pod_namespace(to), &gateway_script()).await?;
        self.remove_netns(&self.pod_namespace(from)).await
    }

    /// Creates a Pod's namespace and NAT rules, without the veth to the machine.
    async fn create_pod(&self, address: Ipv4Addr, ports: &[Port]) -> Result<String> {
        let pod_netns = self.pod_namespace(address);
        self.attach(&pod_netns, address, None).await?;
        for setting in [
            "net.ipv4.ip_forward=1",
            "net.ipv4.conf.all.send_redirects=0",
        ] {
            netns_exec(&pod_netns, &["sysctl", "-q", "-w", setting]).await?;
        }
        for rule in nat_rules(address, ports) {
            let args: Vec<&str> = rule.split(' ').collect();
            netns_exec(
                &pod_netns,
                &[&["iptables", "-w", "-t", "nat", "-A"], &args[..]].concat(),
            )
            .await?;
        }
        Ok(pod_netns)
    }

    /// Returns the namespace that connects `netns` to the bridge: itself, or its Pod's.
    pub(super) fn bridged_netns(&self, netns: &str) -> String {
        let pod = self.masqueraded().get(netns).copied();
        pod.map_or_else(|| netns.to_owned(), |address| self.pod_namespace(address))
    }

    /// Removes the Pod namespace of a masqueraded machine.
    pub(super) async fn detach_pod(&self, netns: &str) -> Result<()> {
        let pod = self.masqueraded().remove(netns);
        match pod {
            Some(address) => self.remove_netns(&self.pod_namespace(address)).await,
            None => Ok(()),
        }
    }

    /// Removes a namespace and its bridge port, if they exist.
    pub(super) async fn remove_netns(&self, netns: &str) -> Result<()> {
        // Namespaces are destroyed asynchronously. Delete the port now, so that a restarted machine
        // can reuse its name.
        let _ = ip(&["-n", &self.namespace(), "link", "del", &port_name(netns)]).await;
        if !namespaces().await?.iter().any(|name| name == netns) {
            return Ok(());
        }
        ip(&["netns", "del", netns]).await.map(drop)
    }

    fn pod_namespace(&self, address: Ipv4Addr) -> String {
        self.netns_for(&format!("pod-{address}"))
    }

    fn masqueraded(&self) -> MutexGuard<'_, std::collections::BTreeMap<String, Ipv4Addr>> {
        self.masqueraded
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Builds a Pod's NAT rules.
///
/// As in KubeVirt, only traffic from `eth0` is forwarded, with its source IP intact. A machine that
/// dials its own Pod IP reaches the Pod.
fn nat_rules(address: Ipv4Addr, ports: &[Port]) -> Vec<String> {
    let incoming = format!("PREROUTING -i eth0 -d {address}");
    let forward = format!("-j DNAT --to-destination {MASQUERADE_IP}");
    let mut rules = vec![format!(
        "POSTROUTING -o eth0 -s {MASQUERADE_IP} -j MASQUERADE"
    )];
    if ports.is_empty() {
        rules.push(format!("{incoming} {forward}"));
    }
    rules.extend(ports.iter().map(|port| {
        let protocol = if port.udp { "udp" } else { "tcp" };
        format!("{incoming} -p {protocol} --dport {} {forward}", port.number)
    }));
    rules
}

fn gateway_script() -> String {
    format!(
        "link set {INNER_LINK} address {GATEWAY_MAC}
addr add {GATEWAY}/24 dev {INNER_LINK}
link set {INNER_LINK} up
"
    )
}

fn machine_script(mac: &str) -> String {
    format!(
        "link set lo up
link set eth0 address {mac}
addr add {MASQUERADE_IP}/24 dev eth0
link set eth0 up
route add default via {GATEWAY} src {MASQUERADE_IP}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 12);

    #[test]
    fn forwards_all_ports_by_default() {
        let rules = nat_rules(POD, &[]);
        assert!(rules.contains(
            &"PREROUTING -i eth0 -d 10.244.0.12 -j DNAT --to-destination 10.0.2.2".to_owned()
        ));
    }

    #[test]
    fn forwards_only_listed_ports() {
        let port = |udp, number| Port { udp, number };
        let rules = nat_rules(POD, &[port(false, 6443), port(true, 53)]);
        let forwarded: Vec<_> = rules.iter().filter(|rule| rule.contains("DNAT")).collect();
        assert_eq!(forwarded.len(), 2);
        assert!(forwarded[0].contains("-p tcp --dport 6443"));
        assert!(forwarded[1].contains("-p udp --dport 53"));
    }

    #[test]
    fn masqueraded_machine_is_bridged_through_pod() {
        let network = Network::open("test").unwrap();
        let netns = network.netns_for("a.b");
        assert_eq!(network.bridged_netns(&netns), netns);
        network.masqueraded().insert(netns.clone(), POD);
        assert_eq!(network.bridged_netns(&netns), "gc-test.pod-10.244.0.12");
    }
}
