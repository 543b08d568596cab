//! Network-data with secondary NICs, as netplan and udev apply it.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::json;

use super::Vm;
use crate::env::TestEnv;
use crate::services::lan::{self, DHCP_ROUTER};
use crate::services::networks::{converged_spec, static_addresses};

/// Checks the NICs at the first boot and after a reset. kubeadm is held back, which saves minutes.
pub async fn secondary_nics(env: &TestEnv) -> Result<()> {
    lan::create(env).await?;
    connect_hosts(env).await?;
    let (_dhcp, vm) = (lan::serve_dhcp()?, Vm::new(env, "nics"));
    let mut spec = converged_spec(&lan::nics());
    spec["network"]["mtu"] = json!({ "machine": 1380 });
    spec["node"] = json!({ "preKubeadmCommands": ["sleep infinity"] });
    vm.apply(&spec).await?;
    vm.wait_for_console("preKubeadmCommands started").await?;
    let address = static_addresses(&vm.cluster)
        .await?
        .remove(&vm.machine)
        .context("status has no address")?;
    let script = format!(
        "{}
        ip route show default | grep -q enp1s0
        ip link show enp1s0 | grep -q 'mtu 1380'
        test $(grep -c {DHCP_ROUTER} /run/systemd/resolve/resolv.conf) = 0
        systemctl is-active systemd-networkd-wait-online",
        lan::check_script(&address)
    );
    vm.shell(&script).await?;
    vm.shell("keepalived --config-test; sync").await?;

    // The operator would replace a machine whose first boot was interrupted.
    vm.cluster.edit(&json!({ "paused": true })).await?;
    let reset = format!(
        "/apis/subresources.kubevirt.io/v1/namespaces/{}/virtualmachineinstances/{}/reset",
        vm.cluster.namespace, vm.machine
    );
    env.kubectl_with(&["replace", "--raw", &reset, "-f", "-"], "{}")
        .await?;
    vm.wait("second boot", || {
        vm.shell("systemctl is-failed guestcluster-restart")
    })
    .await?;
    vm.shell(&script).await?;
    vm.cluster.edit(&json!({ "paused": false })).await?;
    vm.cluster.delete().await
}

/// Extends the router's bridges to every host.
async fn connect_hosts(env: &TestEnv) -> Result<()> {
    for host in env.infra()?.status().await?.hosts {
        let (host, netns) = (&host.name, env.infra()?.host_netns(&host.name));
        let script = format!(
            "for network in static dhcp; do
                ip link show $network-{host} && continue
                nsenter --net={netns} ip link add br-$network up type bridge
                ip link add $network-{host} up master br-$network type veth peer name $network netns {netns}
                nsenter --net={netns} ip link set $network up master br-$network
            done"
        );
        env.run(Path::new("sh"), &["-ec", &script], "").await?;
    }
    Ok(())
}
