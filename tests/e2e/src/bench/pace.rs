//! Group `pace`: how much time the operator adds to steps that take fixed times and no CPU.

pub mod drains;
mod limit;
pub mod minors;
mod timeline;

use std::time::Duration;

use anyhow::Result;

use guestcluster_fake_guest::FakeGuests;
use serde_json::{Value, json};

use super::{Results, fleet};
use crate::backup::restore::{back_up, restore};
use crate::backup::storage;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;
use crate::wait::until;
use limit::{Change, Pool};
use timeline::Timeline;

const NAME: &str = "pace";
const TIMEOUT: Duration = Duration::from_mins(30);

/// Creates and upgrades a fake guest with this many workers. A small one is also restored.
pub async fn run(env: &TestEnv, results: &mut Results, workers: usize) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    let fakes = &cluster.fake_machines().await?;
    fakes.world().timing = limit::TIMING;
    let mut measure = async |name: &str, change: Change, timeline: Timeline| {
        let timeline = finish(cluster, fakes, timeline).await?;
        limit::report(results, &format!("{name}_3_{workers}"), change, &timeline)
    };
    let timeline = Timeline::start(cluster, fakes)?;
    apply(env, &manifest(NAME, workers)).await?;
    measure("create", Change::Create, timeline).await?;

    let timeline = Timeline::start(cluster, fakes)?;
    upgrade(cluster).await?;
    let pool = Pool::surging(workers.div_ceil(4));
    measure("upgrade", Change::Rollout(pool), timeline).await?;
    if workers > 3 {
        return Ok(());
    }

    back_up(cluster, storage::pvc(cluster).await?, NAME).await?;
    let mut timeline = Timeline::start(cluster, fakes)?;
    tokio::select! {
        result = restore(cluster, &["--backup", NAME, "--skip-backup"]) => result?,
        () = timeline.sample(fakes) => {}
    }
    measure("restore", Change::Create, timeline).await
}

fn manifest(name: &str, workers: usize) -> Value {
    let mut guest = fleet::manifest(name, name);
    guest["spec"]["controlPlane"]["replicas"] = json!(3);
    guest["spec"]["workers"] = json!([{
        "name": "general", "replicas": workers, "rollout": { "maxSurge": "25%" },
        "machine": { "cpu": 1, "memory": "2Gi" },
    }]);
    guest
}

async fn upgrade(cluster: &Cluster<'_>) -> Result<()> {
    let image = fleet::image().replace("v1.36.3", "v1.37.2");
    cluster
        .edit(&json!({ "version": "v1.37.2", "image": { "registry": image } }))
        .await
}

async fn finish(
    cluster: &Cluster<'_>,
    fakes: &FakeGuests,
    mut timeline: Timeline,
) -> Result<Timeline> {
    let settled = until("the guest has settled", TIMEOUT, || async {
        cluster.ensure_settled().await.map(Some)
    });
    tokio::select! {
        result = settled => result?,
        () = timeline.sample(fakes) => {}
    }
    timeline.end(cluster.env)?;
    Ok(timeline)
}
