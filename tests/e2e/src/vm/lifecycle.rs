//! Creates, restarts and deletes the guest.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;

use super::{Vm, node, workload};
use crate::cluster::is_ready;
use crate::env::TestEnv;

const MAC: &str = "cat /sys/class/net/enp1s0/address";

/// A GuestCluster applied with kubectl becomes Ready.
pub async fn create(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    vm.apply(&node::settings(env).await?).await?;
    for line in [
        "Linux version",
        "kubeadm init started",
        "bootstrap succeeded",
    ] {
        vm.wait_for_console(line).await?;
    }
    wait_until_ready(&vm).await
}

/// After a restart in a new Pod, the same machine is Ready again with the data on all three disks.
pub async fn restart_with_new_mac_and_ip(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    let (old_mac, (_, old_ip)) = (vm.shell(MAC).await?, vm.launcher().await?);
    let (old_boot, pod_uid) = (
        vm.shell(workload::BOOT_ID).await?,
        workload::uid(&vm).await?,
    );
    vm.shell(&format!("echo {old_boot} > {}", node::DATA_DISK))
        .await?;

    env.fault(Fault::Restart(vm.cluster.target(&vm.machine)))
        .await?;
    let new_pod = || async {
        let (_, ip) = vm.launcher().await?;
        ensure!(ip != old_ip, "the launcher Pod still has IP {ip}");
        Ok(ip)
    };
    let ip = vm.wait("new launcher Pod", new_pod).await?;
    vm.wait_for_console("machine restarted").await?;
    let mac = vm.shell(MAC).await?;
    ensure!(mac != old_mac, "the MAC is still {mac}");
    let addresses = vm.shell("ip -brief address show enp1s0").await?;
    ensure!(
        addresses.contains(&format!(" {ip}/")),
        "the VM did not lease {ip}: {addresses}"
    );
    println!("          {old_mac} {old_ip} -> {mac} {ip}");

    wait_until_ready(&vm).await?;
    let log = workload::wait_for_log(&vm).await?;
    ensure!(
        log.contains(&old_boot),
        "the Pod's volume lost its data: {log}"
    );
    ensure!(
        workload::uid(&vm).await? == pod_uid,
        "the Pod was recreated"
    );
    vm.prints(
        &format!("head -c {} {}", old_boot.len(), node::DATA_DISK),
        &old_boot,
    )
    .await?;
    let machines = vm.cluster.control_plane().await?;
    ensure!(
        machines == [vm.machine.as_str()],
        "the machines are now {machines:?}"
    );
    node::cloud_init_keeps_no_private_keys(env).await
}

/// Deleting the GuestCluster shuts the VM down through ACPI.
pub async fn deletion_stops_qemu(env: &TestEnv) -> Result<()> {
    let running = || async { anyhow::Ok(env.infra()?.status().await?.guests) };
    let console = running().await?.pop().and_then(|machine| machine.console);
    let console = std::fs::File::open(console.context("no VM is running")?)?;
    Vm::lab(env).cluster.delete().await?;
    let left = running().await?;
    ensure!(left.is_empty(), "still running: {left:?}");
    ensure!(
        std::io::read_to_string(console)?.contains("reboot: Power down"),
        "the VM was killed before it powered off"
    );
    Ok(())
}

async fn wait_until_ready(vm: &Vm<'_>) -> Result<()> {
    vm.wait("/readyz", || async {
        let request = http::Request::get("/readyz").body(Vec::new())?;
        Ok(vm.cluster.guest().await?.request_text(request).await?)
    })
    .await?;
    let boot_id = vm.shell(workload::BOOT_ID).await?;
    vm.wait("Node Ready", || async {
        let node = vm
            .cluster
            .nodes()
            .await?
            .remove(&vm.machine)
            .context("no Node")?;
        ensure!(is_ready(&node), "the Node is not Ready");
        // After a restart, etcd still holds the Ready status of the previous boot.
        let info = node.status.and_then(|status| status.node_info);
        ensure!(
            info.is_some_and(|info| info.boot_id == boot_id),
            "the Node's status is stale"
        );
        Ok(())
    })
    .await?;
    vm.wait("GuestCluster Ready", || vm.cluster.ensure_settled())
        .await?;
    vm.prints("systemctl --failed --no-legend", "").await
}
