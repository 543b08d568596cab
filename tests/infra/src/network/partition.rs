//! Network partitions between pairs of machines.
//!
//! Rules match Pod IPs, which the router sees on both direct and Service traffic. A machine that
//! restarts with another IP is therefore no longer partitioned.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::{MutexGuard, PoisonError};

use anyhow::{Result, ensure};

use super::{Network, netns_exec};

/// An unordered pair of IPs, stored with the lower one first.
pub(super) type Pair = (Ipv4Addr, Ipv4Addr);

impl Network {
    /// Drops all traffic between two distinct IPs.
    pub async fn partition(&self, ip: Ipv4Addr, peer: Ipv4Addr) -> Result<()> {
        ensure!(ip != peer, "cannot partition a machine from itself");
        let pair = pair(ip, peer);
        // Insert first, so that concurrent callers add the rules only once.
        if !self.partitions().insert(pair) {
            return Ok(());
        }
        let written = self.write_rules("-I", pair).await;
        if written.is_err() {
            self.partitions().remove(&pair);
        }
        written
    }

    /// Undoes [`Network::partition`]. Idempotent.
    pub async fn heal(&self, ip: Ipv4Addr, peer: Ipv4Addr) -> Result<()> {
        let pair = pair(ip, peer);
        if self.partitions().remove(&pair) {
            self.write_rules("-D", pair).await?;
        }
        Ok(())
    }

    /// Heals all partitions of an IP, so that its next owner does not inherit them.
    pub async fn heal_all(&self, address: Ipv4Addr) -> Result<()> {
        for peer in self.partitioned_from(address) {
            self.heal(address, peer).await?;
        }
        Ok(())
    }

    /// Transfers a machine's partitions to its new IP.
    pub async fn move_partitions(&self, old: Ipv4Addr, new: Ipv4Addr) -> Result<()> {
        for peer in self.partitioned_from(old) {
            self.partition(new, peer).await?;
            self.heal(old, peer).await?;
        }
        Ok(())
    }

    /// Lists the IPs that `address` is partitioned from.
    pub fn partitioned_from(&self, address: Ipv4Addr) -> Vec<Ipv4Addr> {
        let peer = |&(ip, peer): &Pair| match address {
            _ if address == ip => Some(peer),
            _ if address == peer => Some(ip),
            _ => None,
        };
        self.partitions().iter().filter_map(peer).collect()
    }

    /// Uses the `mangle` table, which kube-proxy ignores and which precedes its ACCEPT rules.
    async fn write_rules(&self, change: &str, (ip, peer): Pair) -> Result<()> {
        let (ip, peer) = (ip.to_string(), peer.to_string());
        for (from, to) in [(&ip, &peer), (&peer, &ip)] {
            let rule = ["-s", from, "-d", to, "-j", "DROP"];
            let command = ["iptables", "-w", "-t", "mangle", change, "FORWARD"];
            netns_exec(&self.namespace(), &[&command[..], &rule].concat()).await?;
        }
        Ok(())
    }

    fn partitions(&self) -> MutexGuard<'_, BTreeSet<Pair>> {
        self.partitions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn pair(ip: Ipv4Addr, peer: Ipv4Addr) -> Pair {
    (ip.min(peer), ip.max(peer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_symmetric() {
        let network = Network::open("test").unwrap();
        let [a, b, c] = [1, 2, 3].map(|last| Ipv4Addr::new(10, 244, 0, last));
        network.partitions().insert(pair(b, a));
        assert_eq!(network.partitioned_from(a), [b]);
        assert_eq!(network.partitioned_from(b), [a]);
        assert_eq!(network.partitioned_from(c), [] as [std::net::Ipv4Addr; 0]);
    }

    #[tokio::test]
    async fn rejects_partition_from_self() {
        let network = Network::open("test").unwrap();
        let address = Ipv4Addr::new(10, 244, 0, 1);
        assert!(network.partition(address, address).await.is_err());
    }
}
