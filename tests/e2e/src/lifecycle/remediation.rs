//! Remediation of failed machines.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_infra::faults::Fault;

use super::LIFE;
use super::faults::healthy_cluster;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::allow_data_loss;
use crate::wait::until;

/// Shortens the wait before remediation.
pub(crate) const FAST_REMEDIATION: &str = "--unhealthy-after=15s";

/// Includes the backoff: consecutive remediations in a pool wait 2 and then 4 minutes.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_mins(7);

/// A worker that its storage has paused outlasts the remediation timeout, and resumes.
pub async fn storage_error_replaces_nothing(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = healthy_cluster(env, FAST_REMEDIATION).await?;
    let before: Vec<_> = cluster.vms().await?.into_keys().collect();
    let worker = before
        .iter()
        .find(|name| name.contains("-general-"))
        .context("no worker")?;
    env.fault(Fault::FailStorage(cluster.target(worker)))
        .await?;
    let fragments = [worker, "at the volume: root"];
    cluster
        .wait_for_message("Stalled", "True", "StorageError", &fragments)
        .await?;
    cluster.wait_for_nodes(before.len() - 1).await?;
    tokio::time::sleep(Duration::from_secs(30)).await;
    env.fault(Fault::RepairStorage(cluster.target(worker)))
        .await?;
    cluster.wait_until_healthy(3, before.len() - 3).await?;
    let after: Vec<_> = cluster.vms().await?.into_keys().collect();
    anyhow::ensure!(
        after == before,
        "the machines changed from {before:?} to {after:?}"
    );
    Ok(())
}

/// A frozen member is replaced, and etcd returns to three healthy members.
pub async fn remediate_frozen_member(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = healthy_cluster(env, FAST_REMEDIATION).await?;
    let leader = cluster.etcd_leader().await?;
    let started = Instant::now();
    env.fault(Fault::Freeze(cluster.target(&leader))).await?;
    wait_for_new_member(&cluster, &leader).await?;
    println!(
        "  {leader} was frozen; three healthy members after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    // A frozen VM would delay its own shutdown.
    env.fault(Fault::Thaw(cluster.target(&leader))).await?;
    wait_until_replaced(&cluster, &leader).await
}

/// A member whose etcd crashes on a full disk is replaced.
pub async fn remediate_full_disk(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, LIFE, LIFE);
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let started = Instant::now();
    env.fault(Fault::FillDisk(cluster.target(&machine))).await?;
    cluster.grow_etcd().await?;
    wait_for_new_member(&cluster, &machine).await?;
    println!(
        "  {machine} had no space left; three healthy members after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    wait_until_replaced(&cluster, &machine).await
}

/// Deleted control-plane and worker VMs are replaced under new names, with no stale Node or etcd
/// member.
pub async fn replace_deleted_vms(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, LIFE, LIFE);
    for role in ["-cp-", "-general-"] {
        let mut machines = cluster.vms().await?.into_keys();
        let machine = machines
            .find(|name| name.contains(role))
            .context("no machine")?;
        allow_data_loss(env, &format!("-n {LIFE} vm {machine}")).await?;
        let arguments = ["-n", LIFE, "delete", "vm", &machine, "--timeout=120s"];
        env.kubectl(&arguments).await?;
        wait_until_replaced(&cluster, &machine).await?;
    }
    Ok(())
}

/// With two of three members frozen, quorum loss is reported and nothing is replaced. The guest
/// recovers when they resume.
pub async fn quorum_loss(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, LIFE, LIFE);
    let machines = cluster.control_plane().await?;
    let vms: Vec<String> = cluster.vms().await?.into_keys().collect();
    let frozen = machines.get(..2).context("fewer than two machines")?;
    for machine in frozen {
        env.fault(Fault::Freeze(cluster.target(machine))).await?;
    }
    let reported = cluster
        .wait_for_message(
            "EtcdHealthy",
            "False",
            "QuorumLost",
            &["kubectl guestcluster restore"],
        )
        .await;
    // Longer than `--unhealthy-after`.
    tokio::time::sleep(Duration::from_secs(25)).await;
    let now: Vec<String> = cluster.vms().await?.into_keys().collect();
    for machine in frozen {
        env.fault(Fault::Thaw(cluster.target(machine))).await?;
    }
    reported?;
    anyhow::ensure!(now == vms, "machines were {vms:?} and are {now:?}");
    cluster.wait_until_healthy(3, 1).await
}

/// Waits until etcd has three healthy voters other than `machine`.
pub(super) async fn wait_for_new_member(
    cluster: &Cluster<'_>,
    machine: &str,
) -> anyhow::Result<()> {
    until(
        "the etcd member is replaced",
        REPLACEMENT_TIMEOUT,
        || async {
            let others = cluster.control_plane().await?;
            let mut others = others.into_iter().filter(|name| name != machine);
            let witness = others.next().context("no other machine")?;
            let members = cluster.etcd_members(&witness).await?;
            let voters = members.iter().filter(|m| !m.learner && m.name != machine);
            anyhow::ensure!(members.len() == 3 && voters.count() == 3, "{members:?}");
            cluster.check_etcd_endpoints(&witness).await.map(Some)
        },
    )
    .await
}

/// Waits until a machine is gone and the guest is healthy again.
pub(crate) async fn wait_until_replaced(
    cluster: &Cluster<'_>,
    machine: &str,
) -> anyhow::Result<()> {
    until(
        &format!("{machine} is gone"),
        Duration::from_secs(180),
        || async { Ok((!cluster.vms().await?.contains_key(machine)).then_some(())) },
    )
    .await?;
    cluster.wait_until_healthy(3, 1).await
}
