//! Connects a machine's secondary NICs, as Multus and the bridge CNI plugin would.
//!
//! The bridges belong to the site: a test creates them in the router's namespace.

use anyhow::Result;

use super::ip::{batch, ip};
use super::{Network, port_name};
use crate::machine::SecondaryNic;

impl Network {
    /// Adds the NICs to `netns`, down and without addresses.
    pub(crate) async fn attach_secondary(&self, netns: &str, nics: &[SecondaryNic]) -> Result<()> {
        for nic in nics {
            let (router, port) = (self.namespace(), port(netns, nic));
            // The previous boot's namespace is destroyed asynchronously.
            let _ = ip(&["-n", &router, "link", "del", &port]).await;
            let SecondaryNic { link, mac, .. } = nic;
            batch(
                &router,
                &format!(
                    "link add {port} type veth peer name {link} address {mac} netns {netns}\n"
                ),
            )
            .await?;
        }
        self.set_secondary_connected(netns, nics, true).await
    }

    /// Adds the NICs to their bridges or removes them. Their links stay up.
    pub(crate) async fn set_secondary_connected(
        &self,
        netns: &str,
        nics: &[SecondaryNic],
        connected: bool,
    ) -> Result<()> {
        for nic in nics {
            let master = if connected {
                &format!("master {}", nic.bridge)
            } else {
                "nomaster"
            };
            batch(
                &self.namespace(),
                &format!("link set {} {master} up\n", port(netns, nic)),
            )
            .await?;
        }
        Ok(())
    }
}

fn port(netns: &str, nic: &SecondaryNic) -> String {
    port_name(&format!("{netns}/{}", nic.link))
}
