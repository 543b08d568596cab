//! Small MTUs, and paths that silently drop large packets.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use serde_json::Value;

use super::ip::{batch, ip};
use super::{Network, RouterChange};
use crate::addresses::POD_CIDR;
use crate::build_command::run;
use crate::up::Infra;

impl Network {
    /// Sets a machine's MTU as cloud-init and DHCP would: from network-data, or else from the uplink.
    pub(crate) async fn set_machine_mtu(
        &self,
        netns: &str,
        network_data: Option<&str>,
    ) -> Result<()> {
        let data: Value = network_data
            .and_then(|text| serde_saphyr::from_str(text).ok())
            .unwrap_or_default();
        let uplink = ip(&["-n", &self.namespace(), "-json", "link", "show", "void0"]).await?;
        let uplink: Value = serde_json::from_str(&uplink)?;
        let limit = uplink[0]["mtu"].as_u64().context("the uplink has no MTU")?;
        let mtu = data["ethernets"]["eth0"]["mtu"]
            .as_u64()
            .map_or(limit, |mtu| mtu.min(limit));
        batch(netns, &format!("link set eth0 mtu {mtu}\n")).await
    }
}

/// Gives new machines this MTU.
pub fn lower(infra: &Infra, mtu: u16) -> Result<RouterChange> {
    RouterChange::apply(
        infra,
        &format!("ip link set void0 mtu {mtu}"),
        "ip link set void0 mtu 1500",
    )
}

/// Drops unfragmentable packets above `mtu` between Pods, without an ICMP error. Traffic from or to
/// `exempt` passes.
///
/// A route MTU is used because a length match would also drop TCP's GSO packets. Bridge netfilter is
/// turned off, or Service traffic would bypass the route.
pub fn black_hole(infra: &Infra, mtu: u16, exempt: &[Ipv4Addr]) -> Result<RouterChange> {
    const ICMP: &str = "OUTPUT -p icmp --icmp-type fragmentation-needed -j DROP";
    const BRIDGE: &str = "net.bridge.bridge-nf-call-iptables";
    let before = run(infra.command("sysctl").args(["-n", BRIDGE]))?;
    let exempt = exempt
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" ");
    let rules = |verb: &str| {
        format!(
            "for pod in {exempt}; do
                ip rule {verb} pref 100 from $pod lookup main
                ip rule {verb} pref 100 to $pod lookup main
            done
            ip route {verb} {POD_CIDR} dev br0 mtu lock {mtu} table 101
            ip rule {verb} pref 101 iif br0 lookup 101"
        )
    };
    RouterChange::apply(
        infra,
        &format!(
            "iptables -w -I {ICMP}; {}; sysctl -w {BRIDGE}=0",
            rules("add")
        ),
        &format!(
            "{}; iptables -w -D {ICMP}; sysctl -w {BRIDGE}={before}",
            rules("del")
        ),
    )
}
