//! Group `guest`: time to a Ready guest, with and without the operator, on the same infrastructure.

use std::time::{Duration, Instant};

use guestcluster_foreign::kubevirt::VirtualMachine;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

use super::Results;
use super::baseline::time_baseline;
use super::results::median;
use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::wait::until;

/// Sizes: control-plane machines and workers.
const SIZES: [(u32, u32); 2] = [(1, 0), (3, 3)];

/// Runs the benchmark and records the median of `rounds` samples.
pub async fn run(env: &TestEnv, results: &mut Results, rounds: usize) -> anyhow::Result<()> {
    for (control_plane, workers) in SIZES {
        let size = format!("{control_plane}_{workers}");
        let (mut baseline, mut operator) = (Vec::new(), Vec::new());
        let (mut writes, mut first) = (Vec::new(), Vec::new());
        for round in 0..rounds {
            let name = format!("hand-{control_plane}-{round}");
            baseline.push(
                time_baseline(env, &name, control_plane, workers)
                    .await?
                    .as_secs_f64(),
            );
            let name = format!("bench-{control_plane}-{round}");
            let timings = time_with_operator(env, &name, control_plane, workers).await?;
            operator.push(timings.ready.as_secs_f64());
            writes.push(f64::from(u32::try_from(timings.writes)?));
            first.push(timings.first_vm.as_secs_f64());
        }
        results.add_median(&format!("hand_{size}_seconds"), &baseline);
        results.add_median(&format!("operator_{size}_seconds"), &operator);
        results.add(
            &format!("ratio_{size}"),
            median(&operator) / median(&baseline),
        );
        results.add_median(&format!("writes_until_ready_{size}"), &writes);
        results.add_median(&format!("first_vm_{size}_seconds"), &first);
    }
    idle_writes(env, results).await
}

struct Timings {
    ready: Duration,
    first_vm: Duration,
    writes: usize,
}

async fn time_with_operator(
    env: &TestEnv,
    name: &str,
    control_plane: u32,
    workers: u32,
) -> anyhow::Result<Timings> {
    let cluster = Cluster::new(env, "bench", name);
    cluster.create_namespace().await?;
    let spec = json!({ "controlPlane": { "replicas": control_plane } });
    let document = cluster.manifest(workers, &spec)?;
    let mark = Mark::now(env)?;
    let started = Instant::now();
    env.kubectl_with(&["apply", "-f", "-"], &document).await?;
    let applied = Instant::now();
    let first_vm = first_vm(&cluster, applied).await?;
    cluster
        .wait_for_nodes(usize::try_from(control_plane + workers)?)
        .await?;
    cluster.wait_until_ready().await?;
    let ready = started.elapsed();
    let writes = mark.writes(env)?.len();
    cluster.delete().await?;
    Ok(Timings {
        ready,
        first_vm,
        writes,
    })
}

/// Measures the time from kubectl's return until a VM exists.
async fn first_vm(cluster: &Cluster<'_>, applied: Instant) -> anyhow::Result<Duration> {
    let api = Api::<VirtualMachine>::namespaced(cluster.env.client(), cluster.namespace);
    let selector =
        ListParams::default().labels(&format!("guestcluster.dev/cluster={}", cluster.name));
    while api.list(&selector).await?.items.is_empty() {
        anyhow::ensure!(
            applied.elapsed() < Duration::from_secs(60),
            "no VM was created"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(applied.elapsed())
}

/// Counts the operator's writes while a guest is idle.
async fn idle_writes(env: &TestEnv, results: &mut Results) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "bench", "idle");
    cluster
        .apply(0, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_ready().await?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let mark = Mark::now(env)?;
    tokio::time::sleep(Duration::from_secs(75)).await;
    let writes = mark.writes(env)?.len();
    results.add(
        "idle_writes_per_75_seconds",
        f64::from(u32::try_from(writes)?),
    );
    cluster.delete().await?;
    until(
        "the namespace is empty",
        Duration::from_secs(30),
        || async { Ok(cluster.vms().await?.is_empty().then_some(())) },
    )
    .await
}
