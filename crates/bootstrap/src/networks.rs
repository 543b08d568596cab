//! Configures secondary NICs and Keepalived in a machine.

use guestcluster_api::spec::{SecondaryNetwork, Vip};
use serde_json::json;

use crate::cloud_config::File;
use crate::restore::KUBEADM_STEP;
use crate::{MachineConfig, Options};

const WAIT_SCRIPT: &str = "/usr/local/lib/guestcluster/wait-for-nics";
pub(crate) const KEEPALIVED_CONFIG: &str = "/etc/keepalived/keepalived.conf";
const CHECK_SCRIPT: &str = "/usr/local/lib/guestcluster/vip-check";

/// The package's own unit may have been started already, with another configuration.
const START_KEEPALIVED: &str = "\
step='the image lacks keepalived or curl, which a VIP needs'
command -v keepalived >/dev/null
command -v curl >/dev/null
step='starting Keepalived'
systemctl enable keepalived.service
systemctl restart keepalived.service

";

/// Returns the name of a secondary network's interface.
///
/// The prefix must sort before `enp1s0`. systemd-networkd uses the first file that matches, and the
/// primary NIC's pattern also matches the alternative names of the others.
pub fn interface_name(network: &str) -> String {
    format!("aux-{network}")
}

/// Renders the line that adds a NIC to the machine's network-data. Without `address`, it uses DHCP.
pub fn network_data_entry(network: &SecondaryNetwork, mac: &str, address: Option<&str>) -> String {
    let name = interface_name(&network.name);
    let mut entry = json!({ "match": { "macaddress": mac }, "set-name": name });
    if let Some(address) = address {
        entry["addresses"] = json!([address]);
    } else {
        entry["dhcp4"] = json!(true);
        // The Node's IP and all Service traffic depend on the pod network's default route. The metric
        // is for renderers that ignore `use-routes`.
        entry["dhcp4-overrides"] = json!({
            "use-routes": false,
            "route-metric": 2000,
            "use-dns": false,
            "use-hostname": false,
            "use-mtu": network.mtu.is_none(),
        });
    }
    if let Some(mtu) = network.mtu {
        entry["mtu"] = json!(mtu);
    }
    if !network.routes.is_empty() {
        entry["routes"] = json!(network.routes);
    }
    format!("  {name}: {entry}\n")
}

/// Adds the network steps to a bootstrap script, and returns the files that they need.
pub(crate) fn add_steps(
    bootstrap: &mut String,
    config: &MachineConfig,
    options: &Options,
) -> Vec<File> {
    if options.secondary_networks.is_empty() {
        return Vec::new();
    }
    let interfaces: Vec<_> = options
        .secondary_networks
        .iter()
        .map(|name| interface_name(name))
        .collect();
    let mut steps = format!("/bin/sh {WAIT_SCRIPT} {}\n", interfaces.join(" "));
    let mut files = vec![File::public(
        WAIT_SCRIPT,
        include_str!("scripts/wait-for-nics.sh"),
    )];
    if let Some(vip) = &options.vip {
        steps.push_str(START_KEEPALIVED);
        files.push(File::public(
            CHECK_SCRIPT,
            include_str!("scripts/vip-check.sh"),
        ));
        files.push(File::public(
            KEEPALIVED_CONFIG,
            &keepalived_config(vip, &config.name),
        ));
    }
    *bootstrap = bootstrap.replacen(KUBEADM_STEP, &(steps + KUBEADM_STEP), 1);
    files
}

fn keepalived_config(vip: &Vip, machine: &str) -> String {
    include_str!("units/keepalived.conf")
        .replace("CHECK_SCRIPT", CHECK_SCRIPT)
        .replace("NODE_NAME", machine)
        .replace("INTERFACE", &interface_name(&vip.network))
        .replace("ROUTER_ID", &vip.effective_router_id().to_string())
        .replace("ADDRESS", &vip.address.to_string())
}
