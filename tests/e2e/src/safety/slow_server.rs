//! A guest whose only API server is slow.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;

/// It stays in the endpoint, so its clients wait instead of being refused.
pub(super) async fn slow_sole_api_server(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, "slow", "slow");
    cluster
        .apply(0, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 0).await?;
    // The writes that follow Ready would each wait for the disk too, and the health check behind them.
    cluster
        .wait_for_condition("BackupHealthy", "True", "BackupVerified")
        .await?;
    let (target, prober) = (
        cluster.target("slow-cp-1"),
        Prober::start(cluster.guest_config().await?),
    );
    env.fault(Fault::SlowDisk(target.clone(), Duration::from_secs(1)))
        .await?;
    let slowest = slowest_health_check(&cluster).await;
    env.fault(Fault::FastDisk(target)).await?;
    let outcome = prober.stop().await?;
    outcome.report_failures();
    cluster.delete().await?;
    let slowest = slowest?;
    println!("  the slowest health check took {slowest:.1?}");
    ensure!(
        slowest > Duration::from_secs(2),
        "etcd was not slow enough to fail a default health check"
    );
    let [refused, slow, _] = outcome.failures_by_kind();
    ensure!(
        refused == 0 && slow > 0,
        "{refused} requests were refused, and {slow} were slow"
    );
    Ok(())
}

/// Requires the API server to stay ready for a minute.
async fn slowest_health_check(cluster: &Cluster<'_>) -> Result<Duration> {
    let (client, started) = (cluster.guest().await?, Instant::now());
    let mut slowest = Duration::ZERO;
    while started.elapsed() < Duration::from_secs(60) {
        let asked = Instant::now();
        client
            .request_text(http::Request::get("/readyz").body(Vec::new())?)
            .await?;
        slowest = slowest.max(asked.elapsed());
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(slowest)
}
