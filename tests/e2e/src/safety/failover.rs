//! The endpoint after the host of a control-plane machine fails.

use std::time::{Duration, Instant};

use guestcluster_api::{labels, names};
use guestcluster_infra::faults::Fault;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, ResourceExt};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::leader;
use crate::prober::Prober;
use crate::wait::until;

/// How long requests are sampled after the failover.
const SAMPLE: Duration = Duration::from_secs(10);

/// The operator removes the machine from the endpoint before Kubernetes notices the failure. The
/// machine serves again once its host is back.
pub async fn endpoint_failover(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = super::guest(env).await?;
    let (machine, host) = pick_machine(&cluster).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    let result = check_failover(&cluster, &machine).await;
    env.fault(Fault::ReviveHost(host)).await?;
    result?;
    cluster.wait_until_healthy(3, 0).await?;
    wait_for_backends(&cluster, 3).await
}

/// The operator's leader dies with the host, and its standby does not wait for the Lease.
pub async fn failover_without_the_leader(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = super::guest(env).await?;
    let host = cluster.host_of(&cluster.etcd_leader().await?).await?;
    leader::place(env, &host, true).await?;
    let (leader, started) = (leader::find(env).await?, Instant::now());
    env.fault(Fault::KillHost(host.clone())).await?;
    let failed_over = wait_for_backends(&cluster, 2).await;
    println!("  it left the endpoint after {:.1?}", started.elapsed());
    let holder = leader::find(env).await;
    env.fault(Fault::ReviveHost(host)).await?;
    failed_over?;
    anyhow::ensure!(holder? == leader, "the failover waited for a new leader");
    cluster.wait_until_healthy(3, 0).await?;
    wait_for_backends(&cluster, 3).await
}

/// Returns a machine and its host. Spares the operator's leader, and prefers etcd's.
async fn pick_machine(cluster: &Cluster<'_>) -> anyhow::Result<(String, String)> {
    let (_, spared) = leader::find(cluster.env).await?;
    let mut machines = cluster.control_plane().await?;
    machines.insert(0, cluster.etcd_leader().await?);
    for machine in machines {
        let host = cluster.host_of(&machine).await?;
        if host != spared {
            return Ok((machine, host));
        }
    }
    anyhow::bail!("all machines run on {spared}")
}

async fn check_failover(cluster: &Cluster<'_>, machine: &str) -> anyhow::Result<()> {
    let started = Instant::now();
    let prober = Prober::start(cluster.guest_config().await?);
    wait_for_backends(cluster, 2).await?;
    println!(
        "  {machine} left the endpoint after {:.1?}",
        started.elapsed()
    );
    for (name, pod) in cluster.launchers().await? {
        let is_labelled = pod.labels().contains_key(labels::ENDPOINT);
        anyhow::ensure!(
            is_labelled != (name == machine),
            "{name} has the endpoint label: {is_labelled}"
        );
    }
    tokio::time::sleep(SAMPLE).await;
    let outcome = prober.stop().await?;
    let (sent, failed) = outcome.since(Duration::ZERO);
    let last = outcome.last_failure().unwrap_or_default();
    println!("  {failed} of {sent} requests failed, last {last}");
    Ok(())
}

pub(crate) async fn wait_for_backends(cluster: &Cluster<'_>, count: usize) -> anyhow::Result<()> {
    let service = names::endpoint_service(cluster.name);
    let params = ListParams::default().labels(&format!("kubernetes.io/service-name={service}"));
    let api = Api::<EndpointSlice>::namespaced(cluster.env.client(), cluster.namespace);
    until(
        &format!("{count} ready backends"),
        READY_TIMEOUT,
        || async {
            let slices = api.list(&params).await?.into_iter();
            let states = slices
                .flat_map(|slice| slice.endpoints)
                .filter_map(|e| e.conditions?.ready);
            Ok((states.filter(|ready| *ready).count() == count).then_some(()))
        },
    )
    .await
}
