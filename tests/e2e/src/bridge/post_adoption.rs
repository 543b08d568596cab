//! Scaling, upgrade and remediation of an adopted guest.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::Context as _;
use guestcluster_api::labels;
use kube::ResourceExt;
use serde_json::json;

use super::adoption::create_and_adopt;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::allow_data_loss;
use crate::lifecycle::drain::drain;
use crate::lifecycle::operator;
use crate::lifecycle::remediation::{FAST_REMEDIATION, wait_until_replaced};
use crate::prober::Prober;

/// An adopted control plane scales from one to three, and an upgrade replaces all adopted machines.
pub async fn upgrade_adopted_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = create_and_adopt(env, "adopt-on", "on", 1, 1).await?;
    scale_up(&cluster).await?;
    upgrade(&cluster).await?;
    cluster.delete().await
}

/// Adopted etcd members are replaced after a host drain, a VM deletion and a VMI restart.
pub async fn replace_adopted_machines(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = create_and_adopt(env, "adopt-fix", "fix", 3, 1).await?;
    drain_member_host(&cluster).await?;
    operator::set_flags(env, &[FAST_REMEDIATION]).await?;
    for (kind, what) in [("vm", "was deleted"), ("vmi", "was restarted")] {
        let machine = adopted_member(&cluster).await?;
        allow_data_loss(env, &format!("-n {} vm {machine}", cluster.namespace)).await?;
        let started = Instant::now();
        let delete = ["-n", cluster.namespace, "delete", kind, &machine];
        env.kubectl(&[&delete[..], &["--timeout=120s"]].concat())
            .await?;
        wait_until_replaced(&cluster, &machine).await?;
        let elapsed = started.elapsed().as_secs_f32();
        println!("  {machine} {what} and was replaced after {elapsed:.0} s");
    }
    cluster.delete().await
}

/// Lists the machines that Cluster API created.
async fn adopted(cluster: &Cluster<'_>) -> anyhow::Result<BTreeSet<String>> {
    let machines = cluster.vms().await?.into_iter();
    let adopted = machines.filter(|(_, vm)| vm.labels().contains_key(labels::ADOPTED));
    Ok(adopted.map(|(name, _)| name).collect())
}

/// Returns an adopted control-plane machine.
async fn adopted_member(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    let (adopted, all) = (adopted(cluster).await?, cluster.control_plane().await?);
    let mut members = all.into_iter().filter(|name| adopted.contains(name));
    members.next().context("no adopted control-plane machine")
}

async fn scale_up(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let (before, started) = (adopted(cluster).await?, Instant::now());
    cluster
        .edit(&json!({ "controlPlane": { "replicas": 3 } }))
        .await?;
    cluster.wait_until_healthy(3, 1).await?;
    let (members, elapsed) = (cluster.control_plane().await?, started.elapsed());
    println!("  {members:?} after {:.0} s", elapsed.as_secs_f32());
    let after = adopted(cluster).await?;
    anyhow::ensure!(after == before, "{before:?} were adopted, now {after:?}");
    Ok(())
}

async fn upgrade(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let (version, image) = cluster.env.next_image()?;
    let prober = Prober::start(cluster.guest_config().await?);
    let started = Instant::now();
    cluster
        .edit(&json!({ "version": version, "image": { "registry": image } }))
        .await?;
    cluster.wait_until_healthy(3, 1).await?;
    let elapsed = started.elapsed().as_secs_f32();
    println!("  3 + 1 run {version} after {elapsed:.0} s");
    let outcome = prober.stop().await?;
    let left = adopted(cluster).await?;
    anyhow::ensure!(left.is_empty(), "{left:?} are left");
    outcome.ensure_none_lost()
}

async fn drain_member_host(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let machine = adopted_member(cluster).await?;
    let host = cluster.host_of(&machine).await?;
    let prober = Prober::start(cluster.guest_config().await?);
    let started = Instant::now();
    let drained = drain(cluster.env, &host).await;
    let elapsed = started.elapsed().as_secs_f32();
    cluster.env.kubectl(&["uncordon", &host]).await?;
    drained?;
    wait_until_replaced(cluster, &machine).await?;
    println!("  {machine} left {host} after {elapsed:.0} s");
    prober.stop().await?.ensure_none_lost()
}
