//! `logs-and-metrics.yaml`.

use anyhow::{Result, ensure};
use guestcluster_infra::servers::haproxy::Haproxy;
use guestcluster_infra::servers::prometheus::Prometheus;
use serde_json::json;

use super::{NAMESPACE, TIMEOUT, ensure_all};
use crate::cluster::Cluster;
use crate::security::guest_kubectl;
use crate::wait::until;

/// Waits for the logs and metrics of the present machines, and of a Pod that ends at once.
pub(super) async fn arrives(
    cluster: &Cluster<'_>,
    logs: &Haproxy,
    metrics: &Prometheus,
) -> Result<()> {
    let machines: Vec<_> = cluster.vms().await?.into_keys().collect();
    let pod = machines.concat();
    let run = format!("run {pod} --image=registry.k8s.io/echo:1 --restart=Never -- last words");
    guest_kubectl(cluster, &run, "").await?;
    let path = format!("/default_{pod}_");
    until("logs and metrics arrive", TIMEOUT, || async {
        let logs = logs.output()?;
        let stored = machines.iter().map(|m| ensure_stored(m, &logs, metrics));
        ensure_all(stored.chain([ensure_line(&logs, &path, "last words")])).map(Some)
    })
    .await
}

/// After a rollout, the site has the data of the old machines and of the new ones.
pub(super) async fn outlives_machines(
    cluster: &Cluster<'_>,
    logs: &Haproxy,
    metrics: &Prometheus,
) -> Result<()> {
    let old = cluster.vms().await?;
    let change = json!({ "node": { "kubelet": { "maxPods": 100 } } });
    cluster.edit(&change).await?;
    cluster.wait_until_healthy(1, 1).await?;
    arrives(cluster, logs, metrics).await?;
    let (new, logs) = (cluster.vms().await?, logs.output()?);
    for machine in old.keys() {
        ensure!(!new.contains_key(machine), "{machine} was not replaced");
        ensure_stored(machine, &logs, metrics)?;
    }
    // Prometheus logs this when the drain evicts it, seconds before its machine goes.
    ensure_line(&logs, "/metrics_prometheus-", "exiting gracefully")
}

fn ensure_stored(machine: &str, logs: &str, metrics: &Prometheus) -> Result<()> {
    let mut lines = vec![
        ("kubelet", "Started kubelet"),
        ("bootstrap", "[preflight]"),
        ("pod", "/kube-system_kube-proxy-"),
    ];
    let mut series = vec!["kubelet_running_pods", "container_memory_working_set_bytes"];
    if machine.contains("-cp-") {
        lines.push(("pod", "/kube-system_etcd-"));
        series.push("apiserver_request_total");
    }
    let lines = lines
        .into_iter()
        .map(|(tag, text)| ensure_line(logs, &format!(" {machine}.{NAMESPACE} {tag} "), text));
    let labels = format!("cluster='all',cluster_namespace='{NAMESPACE}',instance='{machine}'");
    ensure_all(lines.chain(series.into_iter().map(|name| {
        let query = format!("count(last_over_time({name}{{{labels}}}[1h]))");
        ensure!(!metrics.query(&query)?.is_empty(), "{query} is empty");
        Ok(())
    })))
}

fn ensure_line(logs: &str, source: &str, text: &str) -> Result<()> {
    ensure!(
        logs.lines()
            .any(|line| line.contains(source) && line.contains(text)),
        "no line has {source:?} and {text:?}; the last is {:?}",
        logs.lines().next_back()
    );
    Ok(())
}
