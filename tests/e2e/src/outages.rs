//! Group `outages`: what applications see when a host dies, and what status says when they are down.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use crate::cluster::{Cluster, READY_TIMEOUT, is_ready};
use crate::env::TestEnv;
use crate::security::guest_kubectl;
use crate::services::app;
use crate::suite::Scenario;
use crate::wait::until;
use crate::{leader, scenario};

/// With half of the backends dead, so many requests in a row do not succeed by chance.
const STREAK: u32 = 30;
/// A request to a dead backend takes this long to fail.
const MARGIN: Duration = Duration::from_secs(3);
/// Longer than it takes to withdraw a worker.
const CALM: Duration = Duration::from_secs(20);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create, prerequisite),
        scenario!(false_alarm_heals, faults),
        scenario!(worker_host_dies, faults),
        scenario!(worker_dies_with_the_leader, faults),
        scenario!(broken_components_are_named),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, "outages", "shop")
}

/// Each machine has a host of its own, and nothing answers at the OIDC provider's address.
async fn create(env: &TestEnv) -> Result<()> {
    let oidc = json!({ "issuerURL": "https://127.0.0.1:9", "clientID": "shop" });
    let spec = json!({
        "controlPlane": { "replicas": 1, "oidc": oidc },
        "workers": [{ "name": "general", "replicas": 2, "maxPerHost": 1 }],
    });
    cluster(env).apply(2, &spec).await?;
    cluster(env).wait_until_healthy(1, 2).await
}

/// A worker is cut off for less than the guest needs to notice. Its Pod serves again, and stays.
async fn false_alarm_heals(env: &TestEnv) -> Result<()> {
    let (cluster, worker) = (cluster(env), "shop-general-1");
    let local = json!({ "spec": { "externalTrafficPolicy": "Local" } });
    let address = app::publish(&cluster, "local", &local).await?;
    let serves = || async {
        let node = app::fetch((address, 80).into()).await?;
        Ok((node == worker).then_some(()))
    };
    until("the worker serves", app::TIMEOUT, serves).await?;
    let pods = "get pods -l app=web -o jsonpath={.items[*].metadata.uid}";
    let node = format!(
        "get node {worker} -o jsonpath={{.status.conditions[?(@.type==\"Ready\")].lastTransitionTime}}"
    );
    let state = async || {
        let pods = guest_kubectl(&cluster, pods, "").await?;
        anyhow::Ok((pods, guest_kubectl(&cluster, &node, "").await?))
    };
    let before = state().await?;

    env.fault(Fault::Cut(cluster.target(worker))).await?;
    let requests = last_failed_request(address, Instant::now()).await;
    env.fault(Fault::Restore(cluster.target(worker))).await?;
    println!("  last failed request {:.0?}", requests?);
    until("the worker serves again", app::TIMEOUT, serves).await?;
    let since = "get pods -l app=web \
                 -o jsonpath={.items[*].status.conditions[?(@.type==\"Ready\")].lastTransitionTime}";
    let (healed, start) = (guest_kubectl(&cluster, since, "").await?, Instant::now());
    while start.elapsed() < CALM {
        app::fetch((address, 80).into()).await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let later = guest_kubectl(&cluster, since, "").await?;
    ensure!(later == healed, "a Pod flapped: {healed}, then {later}");
    let after = state().await?;
    ensure!(
        after == before,
        "the guest itself acted: {before:?}, then {after:?}"
    );
    Ok(())
}

/// Nobody fences the host. Requests, the replica and the pool's capacity return all the same, and the
/// first worker keeps its place once its host is back.
async fn worker_host_dies(env: &TestEnv) -> Result<()> {
    let (cluster, worker) = (cluster(env), "shop-general-1");
    let address = app::publish(&cluster, app::NAME, &json!({})).await?;
    let running = replica_nodes(&cluster).await?;
    ensure!(
        running.contains(worker) && running.contains("general-2"),
        "the replicas run on {running}"
    );
    let (host, before) = (cluster.host_of(worker).await?, cluster.vms().await?);
    env.fault(Fault::KillHost(host.clone())).await?;
    let times = recovery(&cluster, worker, address, Instant::now()).await;
    env.fault(Fault::ReviveHost(host)).await?;
    let [requests, noticed, replica, capacity] = times?;
    ensure!(
        requests + MARGIN < noticed,
        "requests failed until the guest itself found the Node NotReady"
    );
    println!(
        "  last failed request {requests:.0?}, replica {replica:.0?}, capacity {capacity:.0?}"
    );
    cluster.wait_until_healthy(1, 2).await?;
    let after = cluster.vms().await?;
    ensure!(
        after.keys().eq(before.keys()),
        "the machines are {:?}",
        after.keys()
    );
    Ok(())
}

/// The operator's standby does not wait for the Lease, and status follows the guest's Node at once.
async fn worker_dies_with_the_leader(env: &TestEnv) -> Result<()> {
    let (cluster, worker) = (cluster(env), "shop-general-1");
    let address = app::publish(&cluster, app::NAME, &json!({})).await?;
    let host = cluster.host_of(worker).await?;
    leader::place(env, &host, true).await?;
    let first = leader::find(env).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    let checks = async {
        let requests = last_failed_request(address, Instant::now()).await?;
        println!("  last failed request {requests:.0?}");
        let holder = leader::find(env).await?;
        ensure!(holder == first, "requests failed until a new leader acted");
        until("the Node is NotReady", READY_TIMEOUT, || async {
            Ok((!is_ready(&cluster.nodes().await?[worker])).then_some(()))
        })
        .await?;
        until("status says so", CALM, || async {
            let pools = cluster.get().await?.status.unwrap_or_default().workers;
            let mut machines = pools.iter().flat_map(|pool| &pool.machines);
            Ok(machines
                .any(|m| m.name == worker && m.phase != "Ready")
                .then_some(()))
        })
        .await
    };
    let result = checks.await;
    env.fault(Fault::ReviveHost(host)).await?;
    result?;
    cluster.wait_until_healthy(1, 2).await
}

async fn replica_nodes(cluster: &Cluster<'_>) -> Result<String> {
    let line = "get pods -l app=web --field-selector=status.phase=Running \
                -o jsonpath={.items[*].spec.nodeName}";
    guest_kubectl(cluster, line, "").await
}

/// Returns when the last request failed, the Node was NotReady, the replica ran elsewhere, and two
/// workers were Ready again.
pub(crate) async fn recovery(
    cluster: &Cluster<'_>,
    worker: &str,
    address: Ipv4Addr,
    start: Instant,
) -> Result<[Duration; 4]> {
    let has_two_workers = async |expected| {
        let nodes = cluster.nodes().await?;
        let workers = nodes.iter().filter(|(name, _)| !name.contains("-cp-"));
        let ready = workers.filter(|(_, node)| is_ready(node)).count();
        Ok(((ready >= 2) == expected).then(|| start.elapsed()))
    };
    let replica = until("the replica runs elsewhere", READY_TIMEOUT, || async {
        let nodes = replica_nodes(cluster).await?;
        let elsewhere = nodes.split(' ').filter(|node| *node != worker);
        Ok((elsewhere.count() >= 2).then(|| start.elapsed()))
    });
    let capacity = async {
        let noticed = until("the Node is NotReady", READY_TIMEOUT, || {
            has_two_workers(false)
        })
        .await?;
        let back = until("two workers are Ready", READY_TIMEOUT * 2, || {
            has_two_workers(true)
        });
        Ok((noticed, back.await?))
    };
    let (requests, replica, (noticed, capacity)) =
        futures::try_join!(last_failed_request(address, start), replica, capacity)?;
    Ok([requests, noticed, replica, capacity])
}

async fn last_failed_request(address: Ipv4Addr, start: Instant) -> Result<Duration> {
    let (mut streak, mut last_failure) = (0, Duration::ZERO);
    while streak < STREAK {
        let sent = start.elapsed();
        ensure!(sent < READY_TIMEOUT, "requests still fail");
        streak += 1;
        if app::fetch((address, 80).into()).await.is_err() {
            (streak, last_failure) = (0, sent);
        }
    }
    Ok(last_failure)
}

/// The guest stays Ready, and a condition has each cause.
async fn broken_components_are_named(env: &TestEnv) -> Result<()> {
    let cluster = cluster(env);
    for line in [
        r#"-n kube-system patch configmap coredns -p {"data":{"Corefile":".:53\u0020{\nforwrad\n}"}}"#,
        "-n kube-system delete pods -l k8s-app=kube-dns --wait=false",
        "delete clusterrolebinding kubeadm:node-proxier",
    ] {
        guest_kubectl(&cluster, line, "").await?;
    }
    let causes = ["forwrad", "kube-proxy may not watch", "Nobody can sign in"];
    wait_for_causes(&cluster, &causes).await?;
    let list = env.plugin(&["list", "-n", cluster.namespace]).await?;
    ensure!(list.contains("ComponentFailing"), "{list}");

    let unbind =
        r#"patch clusterrolebinding kubeadm:apiserver-kubelet-client -p {"subjects":null}"#;
    guest_kubectl(&cluster, unbind, "").await?;
    wait_for_causes(&cluster, &["logs and exec fail"]).await?;
    cluster.delete().await
}

async fn wait_for_causes(cluster: &Cluster<'_>, causes: &[&str]) -> Result<()> {
    let start = Instant::now();
    let message = until("status names the outages", READY_TIMEOUT, || async {
        let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
        let found = conditions
            .into_iter()
            .find(|c| c.type_ == "ComponentsHealthy");
        let message = found.context("no such condition")?.message;
        ensure!(
            causes.iter().all(|cause| message.contains(cause)),
            "{message}"
        );
        Ok(Some(message))
    });
    println!("  {} after {:.0?}", message.await?, start.elapsed());
    Ok(())
}
