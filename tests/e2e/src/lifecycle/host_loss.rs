//! Permanent host failure, with and without a rollout.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_infra::faults::Fault;
use serde_json::json;

use super::CHANGE_TIMEOUT;
use super::faults::{DEFAULT_REMEDIATION, healthy_cluster};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;
use crate::wait::until;

/// The taint that marks a host as fenced.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// With two of three backends up, no outage lasts this long, even with a leader election.
const MAX_OUTAGE: Duration = Duration::from_secs(10);

/// The operator leaves the machine of a failed host alone and asks for fencing. Once fenced, the same
/// VM starts on another host.
pub async fn fenced_machine_restarts(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = healthy_cluster(env, DEFAULT_REMEDIATION).await?;
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let host = cluster.host_of(&machine).await?;
    let before = object_states(&cluster, &machine).await?;
    with_failed_host(env, &host, async {
        wait_for_fencing_advice(&cluster, &machine, &host).await?;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let now = object_states(&cluster, &machine).await?;
        anyhow::ensure!(
            now == before,
            "{machine} changed from {before:?} to {now:?} before {host} was fenced"
        );
        fence(env, &host).await?;
        until("the machine has moved", CHANGE_TIMEOUT, || async {
            Ok((cluster.host_of(&machine).await? != host).then_some(()))
        })
        .await?;
        let [vm, ..] = object_states(&cluster, &machine).await?;
        anyhow::ensure!(vm == before[0], "the VM of {machine} was recreated");
        cluster.wait_until_healthy(3, 1).await
    })
    .await
}

/// The host of an old member fails during an upgrade. The member is replaced without fencing, but its
/// objects are not forced off the host. Quorum holds throughout.
pub async fn host_loss_during_upgrade(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = healthy_cluster(env, DEFAULT_REMEDIATION).await?;
    let old: BTreeSet<String> = cluster.vms().await?.into_keys().collect();
    // The newest machine is replaced last.
    let last = cluster.control_plane().await?.pop().context("no machine")?;
    let (version, image) = env.next_image()?;
    let prober = Prober::start(cluster.guest_config().await?);
    let started = Instant::now();
    cluster
        .edit(&json!({ "version": version, "image": { "registry": image } }))
        .await?;
    let voter = wait_for_new_voter(&cluster, &last, &old).await?;
    let host = cluster.host_of(&last).await?;
    let before = object_states(&cluster, &last).await?;
    with_failed_host(env, &host, async {
        wait_for_fencing_advice(&cluster, &last, &host).await?;
        let known = old.iter().chain([&voter]).cloned().collect();
        wait_for_new_voter(&cluster, &voter, &known).await?;
        let members = cluster.etcd_members(&voter).await?;
        let is_member = members.iter().any(|member| member.name == last);
        anyhow::ensure!(!is_member, "{last} is still a member");
        let now = object_states(&cluster, &last).await?;
        anyhow::ensure!(
            now == before.map(|(uid, _)| (uid, true)),
            "the objects of {last} do not wait for fencing: {now:?}"
        );
        fence(env, &host).await?;
        cluster.wait_until_healthy(3, 1).await
    })
    .await?;
    println!(
        "  3 + 1 ran {version} after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    let outcome = prober.stop().await?;
    let (sent, failed) = outcome.since(Duration::ZERO);
    let outage = outcome.longest_outage();
    println!("  {failed} of {sent} requests were lost, the longest outage was {outage:.1?}");
    anyhow::ensure!(
        outage < MAX_OUTAGE,
        "the API was unavailable for {outage:?}"
    );
    check_upgraded(&cluster, &version, &old).await?;
    cluster.wait_until_healthy(3, 1).await
}

/// Kills the host for the duration of `test`, and brings it back even if that fails.
async fn with_failed_host(
    env: &TestEnv,
    host: &str,
    test: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    env.fault(Fault::KillHost(host.to_owned())).await?;
    let outcome = Box::pin(test).await;
    env.fault(Fault::ReviveHost(host.to_owned())).await?;
    let untaint = format!("{OUT_OF_SERVICE}-");
    let untainted = env.kubectl(&["taint", "node", host, &untaint]).await;
    outcome?;
    untainted?;
    until("the host is back", Duration::from_secs(60), || async {
        let is_ready = "jsonpath={.status.conditions[?(@.type=='Ready')].status}";
        let arguments = ["get", "node", host, "-o", is_ready];
        let ready = env.kubectl(&arguments).await?;
        Ok((ready == "True").then_some(()))
    })
    .await
}

/// Waits until `witness` sees a new control-plane machine as a voter, and returns its name.
async fn wait_for_new_voter(
    cluster: &Cluster<'_>,
    witness: &str,
    old: &BTreeSet<String>,
) -> anyhow::Result<String> {
    until("a replacement is a voter", CHANGE_TIMEOUT, || async {
        let members = cluster.etcd_members(witness).await?;
        let new = |name: &String| !name.is_empty() && !old.contains(name);
        let voter = members.into_iter().find(|m| !m.learner && new(&m.name));
        Ok(voter.map(|member| member.name))
    })
    .await
}

async fn wait_for_fencing_advice(
    cluster: &Cluster<'_>,
    machine: &str,
    host: &str,
) -> anyhow::Result<()> {
    let command = format!("kubectl taint node {host} {OUT_OF_SERVICE}=nodeshutdown:NoExecute");
    let expected = [host, machine, "may still be running", &command];
    cluster
        .wait_for_message("Remediating", "True", "AwaitingFence", &expected)
        .await?;
    Ok(())
}

/// Returns the UID and deletion state of a machine's VM, VMI and launcher Pod.
async fn object_states(
    cluster: &Cluster<'_>,
    machine: &str,
) -> anyhow::Result<[(String, bool); 3]> {
    let vm = cluster.vms().await?.remove(machine).context("no VM")?;
    let mut vmis = cluster.vmis().await?;
    let vmi = vmis.remove(machine).context("no VMI")?;
    let mut launchers = cluster.launchers().await?;
    let launcher = launchers.remove(machine).context("no launcher Pod")?;
    let metas = [vm.metadata, vmi.metadata, launcher.metadata];
    Ok(metas.map(|meta| {
        let terminating = meta.deletion_timestamp.is_some();
        (meta.uid.unwrap_or_default(), terminating)
    }))
}

/// Taints the host as the condition advises.
pub(crate) async fn fence(env: &TestEnv, host: &str) -> anyhow::Result<()> {
    let taint = format!("{OUT_OF_SERVICE}=nodeshutdown:NoExecute");
    env.kubectl(&["taint", "node", host, &taint])
        .await
        .map(drop)
}

/// Checks that every machine was replaced and runs the new version.
async fn check_upgraded(
    cluster: &Cluster<'_>,
    version: &str,
    old: &BTreeSet<String>,
) -> anyhow::Result<()> {
    for (name, node) in cluster.nodes().await? {
        anyhow::ensure!(!old.contains(&name), "{name} is one of the old machines");
        let info = node.status.and_then(|status| status.node_info);
        let kubelet = info.context("no nodeInfo")?.kubelet_version;
        anyhow::ensure!(kubelet == version, "the kubelet of {name} is {kubelet}");
    }
    Ok(())
}
