//! Remediation, drain and upgrade of a Cluster API guest with the operator as its provider.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::guest::{Guest, condition};
use super::{Provider, STEP_TIMEOUT};
use crate::env::TestEnv;
use crate::wait::until;

pub(super) const WORKERS: &str = "cluster.x-k8s.io/role=worker";
pub(super) const CONTROL_PLANE: &str = "cluster.x-k8s.io/role=control-plane";
/// The label with which a user marks a VM as failed.
const TERMINAL: &str = "capk.cluster.x-k8s.io/vm-is-terminal=disk-broken";
/// Cluster API takes about two minutes per machine on a busy host.
const ROLLOUT_TIMEOUT: Duration = Duration::from_mins(15);

/// A VM marked as failed is replaced, and so is an etcd member whose IP changed. A worker moves off
/// a drained host. An upgrade reaches every machine, and the control plane stays spread.
pub async fn remediate_drain_upgrade(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Operator.activate(env).await?;
    let guest = Guest::new(env, Provider::Operator, "bridge-life", "life");
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(3, 2).await?;
    guest.wait_for_machines(3, 2).await?;
    ensure_spread(&guest).await?;
    replaces_terminal_vm(&guest).await?;
    replaces_restarted_member(&guest).await?;
    drain_worker_host(env, &guest, 3, 2).await?;
    let started = Instant::now();
    let version = guest.upgrade().await?;
    until(
        "every Node runs the new version",
        ROLLOUT_TIMEOUT,
        || async {
            let kubelets = guest.kubelet_versions().await?;
            anyhow::ensure!(
                kubelets.iter().all(|kubelet| *kubelet == version),
                "{kubelets:?}"
            );
            Ok(Some(()))
        },
    )
    .await?;
    guest.wait_for_machines(3, 2).await?;
    println!(
        "  3 + 2 ran {version} after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    ensure_spread(&guest).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}

/// Fails if two control-plane machines share a host.
async fn ensure_spread(guest: &Guest<'_>) -> anyhow::Result<()> {
    let mut hosts = guest.hosts(CONTROL_PLANE).await?;
    let machines = hosts.len();
    hosts.sort();
    hosts.dedup();
    anyhow::ensure!(hosts.len() == machines, "{machines} machines on {hosts:?}");
    let cluster = guest.get("kubevirtcluster/life").await?;
    anyhow::ensure!(
        super::guest::has_condition(&cluster, "PlacementHealthy"),
        "{cluster}"
    );
    Ok(())
}

/// A terminal VM triggers Cluster API's MachineHealthCheck.
async fn replaces_terminal_vm(guest: &Guest<'_>) -> anyhow::Result<()> {
    let workers = guest.machines(WORKERS).await?;
    let victim = workers.first().context("no worker")?;
    guest.kubectl(&["label", "vm", victim, TERMINAL]).await?;
    let started = Instant::now();
    until("the MachineHealthCheck fails", STEP_TIMEOUT, || async {
        let machine = guest
            .get(&format!("machines.cluster.x-k8s.io/{victim}"))
            .await?;
        let reported = condition(&machine, "HealthCheckSucceeded");
        anyhow::ensure!(reported["status"] == "False", "{reported}");
        Ok(Some(()))
    })
    .await?;
    wait_until_replaced(guest, WORKERS, victim).await?;
    println!(
        "  {victim} was remediated in {:.0} s",
        started.elapsed().as_secs_f32()
    );
    Ok(())
}

/// On the pod network, a restarted member gets an IP that etcd does not know. The operator reports
/// this, and the KubeadmControlPlane replaces the machine.
async fn replaces_restarted_member(guest: &Guest<'_>) -> anyhow::Result<()> {
    let members = guest.machines(CONTROL_PLANE).await?;
    let victim = members.first().context("no control-plane machine")?;
    let started = Instant::now();
    guest
        .kubectl(&["delete", "vmi", victim, "--timeout=120s"])
        .await?;
    until("the IP change is reported", STEP_TIMEOUT, || async {
        let machine = guest.get(&format!("kubevirtmachine/{victim}")).await?;
        let reported = condition(&machine, "VMProvisioned");
        let contains = |text: &str| {
            reported["message"]
                .as_str()
                .is_some_and(|m| m.contains(text))
        };
        anyhow::ensure!(contains("but etcd expects"), "{reported}");
        anyhow::ensure!(contains("delete its Machine"), "{reported}");
        Ok(Some(()))
    })
    .await?;
    let reported = started.elapsed().as_secs_f32();
    wait_until_replaced(guest, CONTROL_PLANE, victim).await?;
    println!(
        "  {victim}: IP change reported after {reported:.0} s, replaced after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    Ok(())
}

/// Waits until a machine is gone and the guest is healthy again.
async fn wait_until_replaced(guest: &Guest<'_>, role: &str, victim: &String) -> anyhow::Result<()> {
    until(&format!("{victim} is gone"), STEP_TIMEOUT, || async {
        let left = guest.machines(role).await?;
        Ok((!left.contains(victim)).then_some(()))
    })
    .await?;
    guest.wait_for_machines(3, 2).await
}

/// `kubectl drain` of a host drains the guest Node and completes. The worker restarts on another
/// host and is uncordoned.
pub(super) async fn drain_worker_host(
    env: &TestEnv,
    guest: &Guest<'_>,
    control_plane: u32,
    workers: u32,
) -> anyhow::Result<()> {
    let machines = guest.machines(WORKERS).await?;
    let worker = machines.first().context("no worker")?;
    let host = guest.host_of(worker).await?;
    let before = guest.hosts(CONTROL_PLANE).await?;
    let started = Instant::now();
    let selector = format!("capk.cluster.x-k8s.io/kubevirt-machine-name={worker}");
    let drain = [
        "drain",
        &host,
        "--ignore-daemonsets",
        "--delete-emptydir-data",
        "--timeout=240s",
        "--pod-selector",
        &selector,
    ];
    let drained = env.kubectl(&drain).await;
    let moved = until("the worker runs on another host", STEP_TIMEOUT, || async {
        let now = guest.host_of(worker).await?;
        anyhow::ensure!(now != host, "still on {now}");
        Ok(Some(()))
    })
    .await;
    env.kubectl(&["uncordon", &host]).await?;
    drained?;
    moved?;
    println!(
        "  {worker} left {host} after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    guest.wait_for_machines(control_plane, workers).await?;
    until("the Node is uncordoned", STEP_TIMEOUT, || async {
        let cordoned = guest.cordoned().await?;
        anyhow::ensure!(cordoned.is_empty(), "{cordoned:?} are cordoned");
        Ok(Some(()))
    })
    .await?;
    let after = guest.hosts(CONTROL_PLANE).await?;
    anyhow::ensure!(
        after == before,
        "etcd members moved from {before:?} to {after:?}"
    );
    Ok(())
}
