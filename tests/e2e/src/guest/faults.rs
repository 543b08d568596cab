//! Machine restarts, host failures and operator crashes.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_infra::faults::Fault;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use serde_json::json;

use super::{PROD, TENANT};
use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::prober::Prober;
use crate::wait::until;

/// Timeout for a guest to become healthy after a restart.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

/// Each member in turn restarts with a new Pod IP and keeps its etcd identity.
pub async fn restart_each_member(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    for machine in cluster.control_plane().await? {
        restart(&cluster, &[machine]).await?;
    }
    Ok(())
}

/// Quorum is lost and recovers without intervention.
pub async fn restart_two_members(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let machines = cluster.control_plane().await?;
    restart(
        &cluster,
        machines.get(..2).context("fewer than two machines")?,
    )
    .await
}

/// The whole control plane restarts and recovers.
pub async fn restart_all_members(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let machines = cluster.control_plane().await?;
    restart(&cluster, &machines).await
}

/// Restarts machines together. Waits until they have new IPs, the same etcd members are healthy and
/// all Nodes are Ready.
pub(crate) async fn restart(cluster: &Cluster<'_>, machines: &[String]) -> anyhow::Result<()> {
    let before = addresses(cluster).await?;
    let first = machines.first().context("no machine")?;
    let members = member_ids(cluster, first).await?;
    let restarts = machines
        .iter()
        .map(|machine| cluster.env.fault(Fault::Restart(cluster.target(machine))));
    futures::future::try_join_all(restarts).await?;
    wait_for_recovery(cluster, machines, &before).await?;
    let now = member_ids(cluster, first).await?;
    anyhow::ensure!(now == members, "members were {members:?} and are {now:?}");
    Ok(())
}

async fn wait_for_recovery(
    cluster: &Cluster<'_>,
    machines: &[String],
    before: &BTreeMap<String, String>,
) -> anyhow::Result<()> {
    until("the machines have new IPs", RECOVERY_TIMEOUT, || async {
        let now = addresses(cluster).await?;
        let has_new_ip = |machine: &&String| {
            now.get(*machine)
                .is_some_and(|ip| before.get(*machine) != Some(ip))
        };
        Ok(machines
            .iter()
            .all(|machine| has_new_ip(&machine))
            .then_some(()))
    })
    .await?;
    until("etcd is healthy", RECOVERY_TIMEOUT, || async {
        cluster.ensure_etcd_healthy().await.map(Some)
    })
    .await?;
    let count = cluster.vms().await?.len();
    cluster.wait_for_nodes(count).await?;
    cluster.wait_until_ready().await
}

pub(crate) async fn addresses(cluster: &Cluster<'_>) -> anyhow::Result<BTreeMap<String, String>> {
    let vmis = cluster.vmis().await?.into_iter();
    Ok(vmis
        .filter_map(|(name, vmi)| {
            let status = vmi.status?;
            let running = status.phase.as_deref() == Some("Running");
            let address = status.interfaces.first()?.ip_address.clone()?;
            running.then_some((name, address))
        })
        .collect())
}

pub(crate) async fn member_ids(
    cluster: &Cluster<'_>,
    machine: &str,
) -> anyhow::Result<BTreeMap<String, u64>> {
    let members = cluster.etcd_members(machine).await?;
    Ok(members
        .into_iter()
        .map(|member| (member.name, member.id))
        .collect())
}

/// A running guest needs the operator only to publish a member's new IP. The member rejoins once
/// the operator is back.
pub async fn restart_member_without_operator(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let before = addresses(&cluster).await?;
    scale_operator(env, 0).await?;
    env.fault(Fault::Restart(cluster.target(&machine))).await?;
    until("the machine runs again", RECOVERY_TIMEOUT, || async {
        let now = addresses(&cluster).await?;
        Ok(now
            .get(&machine)
            .filter(|ip| before.get(&machine) != Some(*ip))
            .map(|_| ()))
    })
    .await?;
    // A request may still be routed to the old IP.
    let list_nodes = || async { cluster.nodes().await.map(Some) };
    let guest = until("the guest responds", Duration::from_secs(15), list_nodes).await;
    scale_operator(env, 2).await?;
    guest.context("the guest did not serve while the operator was down")?;
    wait_for_recovery(&cluster, &[machine], &before).await
}

pub(crate) async fn scale_operator(env: &TestEnv, replicas: u32) -> anyhow::Result<()> {
    let deployment = format!("deployment/{RELEASE}");
    let replicas_flag = format!("--replicas={replicas}");
    env.kubectl(&["-n", SYSTEM, "scale", &deployment, &replicas_flag])
        .await?;
    let arguments = [
        "-n",
        SYSTEM,
        "rollout",
        "status",
        &deployment,
        "--timeout=90s",
    ];
    env.kubectl(&arguments).await?;
    until(
        "the operator is scaled",
        Duration::from_secs(60),
        || async {
            let pods = env
                .kubectl(&["-n", SYSTEM, "get", "pods", "-o", "name"])
                .await?;
            Ok((pods.lines().count() == replicas as usize).then_some(()))
        },
    )
    .await
}

/// How long a dead host's machine may stay in the endpoint: the node controller's 50 s grace
/// period, the 10 s heartbeat interval and its 5 s check period.
const ENDPOINT_REMOVAL_DELAY: Duration = Duration::from_secs(80);

/// The etcd leader's host fails. Some requests fail until its machine is removed from the endpoint.
/// The member recovers with the host.
pub async fn leader_host_failure(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let leader = cluster.etcd_leader().await?;
    let vmis = cluster.vmis().await?;
    let host = vmis
        .get(&leader)
        .and_then(|i| i.status.as_ref()?.node_name.clone());
    let host = host.context("the leader has no host")?;
    let prober = Prober::start(cluster.guest_config().await?);
    env.fault(Fault::KillHost(host.clone())).await?;
    tokio::time::sleep(ENDPOINT_REMOVAL_DELAY + Duration::from_secs(20)).await;
    let outcome = prober.stop().await?;
    env.fault(Fault::ReviveHost(host)).await?;
    let (sent, failed) = outcome.since(Duration::ZERO);
    let (sent_late, failed_late) = outcome.since(ENDPOINT_REMOVAL_DELAY);
    let last = outcome.last_failure().unwrap_or_default();
    println!("  {failed} of {sent} requests failed, the last: {last}");
    // Two of the three backends respond throughout.
    anyhow::ensure!(failed * 2 < sent, "{failed} of {sent} requests failed");
    anyhow::ensure!(
        failed_late * 20 < sent_late,
        "{failed_late} of {sent_late} requests failed long after the host did, the last: {last}"
    );
    until("etcd is healthy", RECOVERY_TIMEOUT, || async {
        cluster.ensure_etcd_healthy().await.map(Some)
    })
    .await?;
    cluster.wait_for_nodes(6).await?;
    cluster.wait_until_ready().await
}

/// A control-plane machine loses power while joining. It is replaced and leaves no stale etcd
/// member.
pub async fn interrupted_join(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "cut-short", "cut");
    cluster.apply(0, &json!({})).await?;
    // Joins are sequential, so the first learner is this machine.
    let machine = "cut-cp-2";
    until("etcd has a learner", Duration::from_secs(120), || async {
        let members = cluster.etcd_members("cut-cp-1").await?;
        Ok(members.iter().any(|member| member.learner).then_some(()))
    })
    .await?;
    env.fault(Fault::Restart(cluster.target(machine))).await?;
    cluster.wait_until_ready().await?;
    cluster.ensure_etcd_healthy().await?;
    let machines = cluster.control_plane().await?;
    println!("  interrupted {machine}; the control plane is now {machines:?}");
    anyhow::ensure!(machines.len() == 3, "{machines:?}");
    // A machine that was promoted just before the restart may recover.
    if !machines.iter().any(|name| name == machine) {
        let selector = "--field-selector=type=Warning,reason=MachineDeleted";
        let events = ["-n", "cut-short", "get", "events", selector];
        let events = env.kubectl(&events).await?;
        anyhow::ensure!(events.contains("boot was interrupted"), "{events}");
    }
    cluster.wait_for_nodes(3).await?;
    cluster.delete().await
}

/// The operator is killed at random moments during creation and creates no duplicates. Leader
/// election is off, because most kills would otherwise hit a replica that is waiting for the Lease.
pub async fn operator_crashes(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "tenant-b", "twice");
    let arguments = disable_leader_election(env).await?;
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    for _ in 0..if env.full { 100 } else { 20 } {
        wait_for_operator(env).await?;
        let moment = rand::random::<u64>() % 2_500;
        tokio::time::sleep(Duration::from_millis(moment)).await;
        kill_operators(env).await?;
    }
    cluster.wait_until_ready().await?;
    redeploy_operator(env, 2, &arguments).await?;
    let names: Vec<_> = cluster.vms().await?.into_keys().collect();
    anyhow::ensure!(names == ["twice-cp-1", "twice-general-1"], "{names:?}");
    let nodes: Vec<_> = cluster.nodes().await?.into_keys().collect();
    anyhow::ensure!(nodes == names, "{nodes:?}");
    let selector = "guestcluster.dev/cluster=twice";
    let arguments = [
        "-n",
        "tenant-b",
        "get",
        "dv,svc,secret",
        "-l",
        selector,
        "-o",
        "name",
    ];
    let objects = env.kubectl(&arguments).await?;
    // Two root disks, two Services, four CA Secrets, the encryption key, a kubeconfig and two
    // user-data Secrets.
    anyhow::ensure!(objects.lines().count() == 12, "{objects}");
    Ok(())
}

/// Runs one replica without leader election. Returns the previous arguments.
async fn disable_leader_election(env: &TestEnv) -> anyhow::Result<Vec<String>> {
    let before = operator_arguments(env).await?;
    let alone = [before.clone(), vec!["--leader-election=false".to_owned()]].concat();
    scale_operator(env, 0).await?;
    redeploy_operator(env, 1, &alone).await?;
    Ok(before)
}

async fn redeploy_operator(
    env: &TestEnv,
    replicas: u32,
    arguments: &[String],
) -> anyhow::Result<()> {
    set_operator_arguments(env, arguments).await?;
    scale_operator(env, replicas).await
}

/// Reads the operator's arguments from its Deployment.
pub async fn operator_arguments(env: &TestEnv) -> anyhow::Result<Vec<String>> {
    let deployments = kube::Api::<Deployment>::namespaced(env.client(), SYSTEM);
    let template = deployments
        .get(RELEASE)
        .await?
        .spec
        .map(|spec| spec.template);
    let container = template
        .and_then(|template| template.spec?.containers.into_iter().next())
        .context("no container")?;
    Ok(container.args.unwrap_or_default())
}

/// Sets the operator's arguments, which rolls its Pods.
pub async fn set_operator_arguments(env: &TestEnv, arguments: &[String]) -> anyhow::Result<()> {
    let container = json!({ "name": "manager", "args": arguments });
    let patch = json!({ "spec": { "template": { "spec": { "containers": [container] } } } });
    let patch = patch.to_string();
    let arguments = ["-n", SYSTEM, "patch", "deployment", RELEASE, "-p", &patch];
    env.kubectl(&arguments).await.map(drop)
}

async fn wait_for_operator(env: &TestEnv) -> anyhow::Result<()> {
    let pods = kube::Api::<Pod>::namespaced(env.client(), SYSTEM);
    until("an operator runs", Duration::from_secs(60), || async {
        let pods = pods.list(&ListParams::default()).await?.items;
        let is_running = |pod: &Pod| {
            let status = pod.status.as_ref();
            let phase = status.and_then(|status| status.phase.as_deref());
            phase == Some("Running") && pod.metadata.deletion_timestamp.is_none()
        };
        Ok(pods.iter().any(is_running).then_some(()))
    })
    .await
}

/// Kills every replica of the operator at once.
pub async fn kill_operators(env: &TestEnv) -> anyhow::Result<()> {
    let pods = kube::Api::<Pod>::namespaced(env.client(), SYSTEM);
    let now = DeleteParams::default().grace_period(0);
    pods.delete_collection(&now, &ListParams::default()).await?;
    Ok(())
}
