//! Group `pace/20`: an upgrade with slow drains and `maxUnavailable: 25%`, against one drain at a time.

use std::time::Duration;

use anyhow::{Context as _, Result};
use guestcluster_fake_guest::FakeGuests;
use serde_json::json;

use super::limit::{self, Change, Pool};
use super::timeline::Timeline;
use super::{finish, manifest, upgrade};
use crate::bench::Results;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;

/// The size of the pool.
pub const WORKERS: usize = 20;
const QUARTER: usize = WORKERS / 4;
const DRAIN_SECONDS: u32 = 30;
/// The serial upgrade only replaces a worker every 30 s by then, so the two hardly compete for CPU.
const HEAD_START: Duration = Duration::from_secs(180);

/// Upgrades two fake guests side by side.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let [serial, parallel] = &["serial", "parallel"].map(|name| Cluster::new(env, name, name));
    let fakes = &serial.fake_machines().await?;
    parallel.use_fake_vms().await?;
    for (cluster, unavailable) in [(serial, json!(1)), (parallel, json!("25%"))] {
        let mut guest = manifest(cluster.name, WORKERS);
        guest["spec"]["workers"][0]["rollout"]["maxUnavailable"] = unavailable;
        apply(env, &guest).await?;
    }
    for cluster in [serial, parallel] {
        finish(cluster, fakes, Timeline::start(cluster, fakes)?).await?;
        add_slow_pods(cluster, fakes)?;
    }
    // The creation is not measured, and need not be slow.
    fakes.world().timing = limit::TIMING;
    let measure = async |cluster, name: &str, unavailable, delay| {
        tokio::time::sleep(delay).await;
        let timeline = Timeline::start(cluster, fakes)?;
        upgrade(cluster).await?;
        let timeline = finish(cluster, fakes, timeline).await?;
        let pool = Pool {
            surge: QUARTER,
            unavailable,
            drain: DRAIN_SECONDS.into(),
        };
        let mut own = Results::default();
        limit::report(&mut own, name, Change::Rollout(pool), &timeline)?;
        anyhow::Ok((own, timeline.total))
    };
    let (slow, fast) = tokio::join!(
        measure(serial, "upgrade_3_20_serial", 1, Duration::ZERO),
        measure(parallel, "upgrade_3_20", QUARTER, HEAD_START)
    );
    let (slow, fast) = (slow?, fast?);
    results.extend(slow.0);
    results.extend(fast.0);
    results.add("upgrade_3_20_to_serial_ratio", fast.1 / slow.1);
    Ok(())
}

pub(super) fn add_slow_pods(cluster: &Cluster<'_>, fakes: &FakeGuests) -> Result<()> {
    let mut world = fakes.world();
    let guest = world
        .guests
        .values_mut()
        .find(|guest| guest.cluster.0 == cluster.namespace);
    let guest = guest.context("the fake guest does not exist")?;
    for node in guest
        .nodes()
        .iter()
        .filter(|node| node.contains("-general-"))
    {
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": { "name": node, "namespace": "default" },
            "spec": { "nodeName": node, "terminationGracePeriodSeconds": DRAIN_SECONDS },
            "status": { "phase": "Running" },
        });
        guest
            .objects
            .put(&format!("/api/v1/namespaces/default/pods/{node}"), pod);
    }
    Ok(())
}
