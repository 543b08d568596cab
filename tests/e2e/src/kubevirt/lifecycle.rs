//! Creates, restarts and deletes the guest.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use super::{Vm, node, workload};
use crate::cluster::is_ready;
use crate::env::TestEnv;
use crate::guest::delete::ensure_no_leftovers;
use crate::kubectl::kubectl;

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

/// CDI's own Pods imported the registry's image and cloned it.
pub async fn cdi_imported_and_cloned_the_image(env: &TestEnv) -> Result<()> {
    let namespace = Vm::lab(env).cluster.namespace;
    let events = kubectl(
        env,
        &format!("-n {namespace} get events -o custom-columns=:message"),
    )
    .await?;
    for image in ["cdi-importer", "cdi-cloner"] {
        ensure!(
            events.contains(&format!("/kubevirt/{image}:")),
            "no Pod ran {image}: {events}"
        );
    }
    Ok(())
}

/// Restarting virt-handler on every host, as a KubeVirt upgrade does, is no loss of capacity.
pub async fn virt_handler_restart_changes_no_condition(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    let states = || async {
        let conditions = vm
            .cluster
            .get()
            .await?
            .status
            .unwrap_or_default()
            .conditions
            .into_iter();
        let of_hosts = ["Accepted", "CapacityAvailable", "PlacementHealthy"];
        let conditions = conditions.filter(|c| of_hosts.contains(&&*c.type_));
        anyhow::Ok(
            conditions
                .map(|c| (c.type_, c.status, c.last_transition_time))
                .collect::<Vec<_>>(),
        )
    };
    vm.wait_for_condition("CapacityAvailable", "True", "")
        .await?;
    let before = states().await?;
    kubectl(env, "-n kubevirt delete pods -l kubevirt.io=virt-handler").await?;
    let wait = "wait nodes --all --timeout=15s --for=jsonpath={.metadata.labels.kubevirt\\.io/schedulable}=true";
    vm.wait("hosts schedulable", || kubectl(env, wait)).await?;
    // Longer than the operator batches status writes.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let after = states().await?;
    ensure!(
        after == before,
        "the conditions changed from {before:?} to {after:?}"
    );
    Ok(())
}

/// A worker joins. Its Pod reaches CoreDNS on the other VM through the guest's overlay.
pub async fn worker_joins(env: &TestEnv) -> Result<()> {
    create(env).await?;
    let worker = Vm {
        machine: "lab-general-1".to_owned(),
        ..Vm::lab(env)
    };
    let machine =
        json!({ "cpu": 1, "memory": "2Gi", "dedicatedCPU": false, "rootDisk": { "size": "8Gi" } });
    let pool = json!({ "name": "general", "replicas": 1, "machine": machine });
    worker.cluster.edit(&json!({ "workers": [pool] })).await?;
    worker.wait_for_console("bootstrap succeeded").await?;
    wait_until_ready(&worker).await?;
    node::check_memory(&worker, "2Gi").await?;
    workload::record_on_root_disk(&worker, "on-worker").await?;
    deletion_leaves_nothing(env).await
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
    let log = workload::wait_for_log(&vm, workload::RECORDER).await?;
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

/// Deleting the GuestCluster removes its objects, its image, and the data on the storage.
pub async fn deletion_leaves_nothing(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    vm.cluster.delete().await?;
    ensure_no_leftovers(&vm.cluster).await?;
    let kinds = "vm,vmi,dv,pvc,pv,pod,deployment,secret,service,endpointslice,role,rolebinding";
    let list = format!("-n {} get {kinds} -o name", vm.cluster.namespace);
    vm.wait("nothing is left", || async {
        let left = kubectl(env, &list).await?;
        ensure!(left.is_empty(), "{left}");
        let disks = std::fs::read_dir(env.infra()?.run_dir().disks())?.count();
        ensure!(disks == 0, "{disks} disks are still on the storage");
        Ok(())
    })
    .await
}

pub(super) async fn wait_until_ready(vm: &Vm<'_>) -> Result<()> {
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
