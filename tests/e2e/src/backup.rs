//! Group `backup`: backups, rehearsals and restores, on one shared guest.

mod downloaded;
pub(crate) mod interplay;
mod refusals;
pub(crate) mod restore;
pub(crate) mod schedule;
pub(crate) mod storage;

use anyhow::Result;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::discard;
use crate::scenario;
use crate::services::volumes::restore::recreate;
use crate::suite::Scenario;

/// Namespace and name of the shared guest.
const NAME: &str = "backup";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_shared_guest, prerequisite),
        scenario!(schedule_on_pvc, faults),
        scenario!(schedule_on_s3, faults),
        scenario!(refusals::refuse_bad_restores, faults),
        scenario!(restore::restore_in_place, faults),
        scenario!(restore::cancel_restore, faults),
        scenario!(interplay::restore_keeps_released_addon, faults),
        scenario!(interplay::restore_outlives_its_service, faults),
        scenario!(interplay::recreate_backup_object, faults),
        scenario!(downloaded::restore_from_download, faults),
        scenario!(restore::restore_from_bucket, faults),
        scenario!(restore::restore_from_member, faults),
        scenario!(restore::restore_from_restarted_member, faults),
        scenario!(interplay::empty_guest_keeps_old_backups, faults),
        scenario!(delete_shared_guest),
        scenario!(recreate::recreate_with_immutable_changes, faults),
    ]
}

/// Returns the shared guest with its workload, creating it if needed.
async fn guest(env: &TestEnv) -> Result<Cluster<'_>> {
    guest_with(env, json!({})).await
}

/// Like [`guest`], with further fields in the spec of a new one.
pub(crate) async fn guest_with(env: &TestEnv, mut spec: Value) -> Result<Cluster<'_>> {
    let cluster = Cluster::new(env, NAME, NAME);
    if cluster.get().await.is_err() {
        spec["controlPlane"] =
            json!({ "replicas": 1, "machine": { "etcdDisk": { "size": "2Gi" } } });
        cluster.apply(1, &spec).await?;
        cluster.wait_until_healthy(1, 1).await?;
        cluster.deploy_workload("web", 1, None).await?;
    }
    Ok(cluster)
}

async fn create_shared_guest(env: &TestEnv) -> Result<()> {
    guest(env).await.map(drop)
}

async fn schedule_on_pvc(env: &TestEnv) -> Result<()> {
    Box::pin(schedule::on_pvc(&guest(env).await?)).await
}

async fn schedule_on_s3(env: &TestEnv) -> Result<()> {
    Box::pin(schedule::on_s3(&guest(env).await?)).await
}

pub(crate) async fn delete_shared_guest(env: &TestEnv) -> Result<()> {
    Cluster::new(env, NAME, NAME).delete().await?;
    discard(env, &format!("namespace {NAME}")).await.map(drop)
}
