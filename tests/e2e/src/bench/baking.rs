//! Time to a Ready guest without `spec.image`, against one with a prebuilt image.

use std::time::Instant;

use anyhow::Result;
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::json;

use super::Results;
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// Creates three guests of one machine, one after the other.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let mirror = Mirror::start()?;
    mirror.publish(KUBERNETES_VERSION).await?;
    crate::baking::install(env, &mirror, &json!({})).await?;
    for name in ["prebuilt", "first", "later"] {
        let (cluster, mut spec) = (
            Cluster::new(env, "bench", name),
            json!({ "controlPlane": { "replicas": 1 } }),
        );
        if name != "prebuilt" {
            spec["image"] = json!(null);
        }
        let started = Instant::now();
        cluster.apply(0, &spec).await?;
        cluster.wait_until_ready().await?;
        let seconds = started.elapsed().as_secs_f64();
        if let Some(prebuilt) = results.get("baking_prebuilt_seconds") {
            results.add(&format!("baking_{name}_ratio"), seconds / prebuilt);
        }
        results.add(&format!("baking_{name}_seconds"), seconds);
        // A hibernated guest keeps its image, and leaves the CPU to the next.
        env.plugin(&["hibernate", name, "-n", "bench"]).await?;
    }
    Ok(())
}
