//! Group `autoscaling`: time from the autoscaler's request to a new VM, and writes while idle.

use std::time::{Duration, Instant};

use guestcluster_api::autoscaler::MachineSet;
use guestcluster_api::names;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::Results;
use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// Runs the benchmark and records the median of `rounds` samples.
pub async fn run(env: &TestEnv, results: &mut Results, rounds: usize) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "bench", "elastic");
    let pool =
        json!({ "name": "general", "replicas": 0, "autoscaling": { "maxReplicas": rounds } });
    cluster
        .apply(0, &json!({ "profile": "Lab", "workers": [pool] }))
        .await?;
    cluster.wait_until_healthy(1, 0).await?;
    let sets = Api::<MachineSet>::namespaced(env.client(), cluster.namespace);
    let (set, mut samples) = (names::machine_set(cluster.name, "general"), Vec::new());
    for workers in 1..=rounds {
        let request = Patch::Merge(json!({ "spec": { "replicas": workers } }));
        let started = Instant::now();
        sets.patch_scale(&set, &PatchParams::default(), &request)
            .await?;
        while cluster.vms().await?.len() <= workers {
            anyhow::ensure!(
                started.elapsed() < Duration::from_secs(60),
                "no VM was created"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        samples.push(started.elapsed().as_secs_f64() * 1000.0);
        cluster.wait_until_healthy(1, workers).await?;
    }
    results.add_median("autoscaling_request_to_vm_milliseconds", &samples);
    tokio::time::sleep(Duration::from_secs(10)).await;
    let mark = Mark::now(env)?;
    tokio::time::sleep(Duration::from_secs(75)).await;
    let writes = u32::try_from(mark.writes(env)?.len())?;
    results.add("autoscaling_idle_writes_per_75_seconds", writes.into());
    cluster.delete().await
}
