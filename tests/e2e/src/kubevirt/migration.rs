//! A second guest with EFI and the masquerade binding, which a HostMaintenance live-migrates.

use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::network::MASQUERADE_IP;
use serde_json::json;

use super::lifecycle::wait_until_ready;
use super::{Vm, workload};
use crate::env::TestEnv;
use crate::hosts::maintenance::{end_maintenance, start_maintenance};
use crate::kubectl::kubectl;
use crate::prober::Prober;

const NAME: &str = "mobile";

/// The guest becomes Ready with EFI, a NIC queue for each vCPU, and a trusted CA.
pub async fn create_masqueraded(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    let disk = json!({ "size": "8Gi", "accessMode": "ReadWriteMany" });
    let machine =
        json!({ "firmware": "EFI", "networkMultiqueue": true, "rootDisk": disk, "etcdDisk": disk });
    vm.apply(&json!({
        "controlPlane": { "machine": machine },
        "network": { "machine": { "binding": "Masquerade" } },
    }))
    .await?;
    vm.wait_for_console("bootstrap succeeded").await?;
    wait_until_ready(&vm).await?;
    vm.prints("cat /sys/firmware/efi/fw_platform_size", "64")
        .await?;
    vm.prints("cd /sys/class/net/enp1s0/queues; echo rx-*", "rx-0 rx-1")
        .await?;
    // The trusted CA signed the certificate of the infrastructure's API server.
    let connect = format!(
        "curl -sS --max-time 60 -o /dev/null -w '%{{local_ip}}' https://{ROUTER}:6443/livez"
    );
    vm.prints(&connect, &MASQUERADE_IP.to_string()).await
}

/// The VM changes hosts without a reboot, and its address Service follows it.
pub async fn maintenance_live_migrates(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    let (host, boot) = (
        vm.cluster.host_of(&vm.machine).await?,
        vm.shell(workload::BOOT_ID).await?,
    );
    let prober = Prober::start(vm.cluster.guest_config().await?);
    tokio::time::sleep(Duration::from_secs(5)).await;
    drain_host(&vm, &host).await?;
    wait_until_ready(&vm).await?;
    println!(
        "          longest API outage: {:.1?}",
        prober.stop().await?.longest_outage()
    );
    let target = vm.cluster.host_of(&vm.machine).await?;
    ensure!(target != host, "the VM is still on {host}");
    vm.prints(workload::BOOT_ID, &boot).await?;
    let slice = format!(
        "-n {} get endpointslice {} -o jsonpath={{.endpoints[*].addresses[*]}}",
        vm.cluster.namespace, vm.machine
    );
    let (address, (_, ip)) = (kubectl(env, &slice).await?, vm.launcher().await?);
    ensure!(
        address == ip,
        "the address Service points to {address}, not to {ip}"
    );
    end_maintenance(env, NAME).await?;
    vm.cluster.delete().await
}

/// Drains a host with a HostMaintenance that has the guest's name.
pub(super) async fn drain_host(vm: &Vm<'_>, host: &str) -> Result<()> {
    let (env, name) = (vm.cluster.env, vm.cluster.name);
    start_maintenance(env, name, host).await?;
    let phase = format!("get hostmaintenance {name} -o jsonpath={{.status.phase}}");
    vm.wait("host drained", || async {
        let phase = kubectl(env, &phase).await?;
        ensure!(phase == "Done", "the phase is {phase}");
        Ok(())
    })
    .await
}
