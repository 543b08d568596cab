//! Group `growth`: what more machines add to the time that one machine takes.

use std::time::Instant;

use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::life::measure_change;
use super::results::median;
use super::{Results, phases};
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// Runs the benchmark and records the median of `rounds` samples.
pub async fn run(env: &TestEnv, results: &mut Results, rounds: usize) -> anyhow::Result<()> {
    let (mut small, mut large, mut scale_ups) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        let names = [format!("one-{round}"), format!("six-{round}")];
        let [one, six] = names
            .each_ref()
            .map(|name| Cluster::new(env, "bench", name));
        small.push(create(&one, 1, 0).await?);
        one.delete().await?;
        large.push(create(&six, 3, 3).await?);
        let spec = json!({ "controlPlane": { "replicas": 5 } });
        scale_ups.push(measure_change(&six, &spec, 5, 3).await?.0);
        six.delete().await?;
    }
    results.add_median("create_1_0_seconds", &small);
    results.add_median("create_3_3_seconds", &large);
    results.add("ratio_3_3_to_1_0", median(&large) / median(&small));
    results.add_median("from_3_to_5_members_seconds", &scale_ups);
    Ok(())
}

async fn create(cluster: &Cluster<'_>, members: u32, workers: u32) -> anyhow::Result<f64> {
    cluster.create_namespace().await?;
    let (started, since) = (Instant::now(), Timestamp::now());
    let spec = json!({ "controlPlane": { "replicas": members } });
    cluster.apply(workers, &spec).await?;
    cluster.wait_until_ready().await?;
    let elapsed = started.elapsed().as_secs_f64();
    let nodes = cluster.nodes().await?.into_values();
    phases::print(cluster.env, cluster.namespace, nodes, since).await?;
    Ok(elapsed)
}
