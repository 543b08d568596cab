//! Group `safety`: threats to a guest's data and quorum, on one shared guest.

pub(crate) mod failover;
mod full_etcd;
mod orphan;
mod preemption;
mod slow_server;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;

/// Namespace and name of the shared guest.
const NAME: &str = "safety";
/// Small enough to fill in seconds.
const ETCD_QUOTA: u64 = 16 << 20;

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_shared_guest, prerequisite),
        scenario!(preemption::preemption, faults),
        scenario!(orphan::orphan_and_take_back),
        scenario!(full_etcd::recover_full_etcd, faults),
        scenario!(failover::endpoint_failover, faults),
        scenario!(failover::failover_without_the_leader, faults),
        scenario!(full_etcd::raise_quota_of_full_etcd, faults, long),
        scenario!(delete_shared_guest),
        scenario!(slow_server::slow_sole_api_server, faults),
    ]
}

fn spec() -> Value {
    json!({ "topology": "Converged", "workers": [], "controlPlane": with_quota(ETCD_QUOTA) })
}

fn with_quota(bytes: u64) -> Value {
    json!({
        "etcd": { "extraArgs": { "quota-backend-bytes": bytes.to_string() } },
        // By default, deleted objects keep their space for up to ten minutes.
        "apiServer": { "extraArgs": { "etcd-compaction-interval": "20s" } },
    })
}

/// Returns the shared guest with three healthy machines, creating it if needed.
async fn guest(env: &TestEnv) -> anyhow::Result<Cluster<'_>> {
    let cluster = Cluster::new(env, NAME, NAME);
    if cluster.get().await.is_err() {
        cluster.apply(0, &spec()).await?;
    }
    cluster.wait_until_healthy(3, 0).await?;
    Ok(cluster)
}

async fn create_shared_guest(env: &TestEnv) -> anyhow::Result<()> {
    guest(env).await.map(drop)
}

async fn delete_shared_guest(env: &TestEnv) -> anyhow::Result<()> {
    Cluster::new(env, NAME, NAME).delete().await
}
