//! A guest that fills its etcd.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{ETCD_QUOTA, with_quota};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::wait::until;

/// Time for the operator to reclaim old revisions, which may clear the first alarm.
const RECOVERY_WAIT: Duration = Duration::from_secs(12);

/// The alarm is reported. After the user deletes objects, the same machines accept writes again.
/// Objects that are deleted after the alarm has cleared are reclaimed too.
pub async fn recover_full_etcd(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = super::guest(env).await?;
    let machines = cluster.control_plane().await?;
    let filled = async {
        fill(&cluster).await?;
        free_just_enough(&cluster).await
    }
    .await;
    free_space(&cluster).await?;
    filled?;
    cluster.wait_until_healthy(3, 0).await?;
    anyhow::ensure!(
        cluster.control_plane().await? == machines,
        "a machine was replaced"
    );
    Ok(())
}

/// A larger quota waits for the alarm to clear, and then reaches every member.
pub async fn raise_quota_of_full_etcd(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = super::guest(env).await?;
    let machines = cluster.control_plane().await?;
    fill(&cluster).await?;
    let quota = ETCD_QUOTA * 4;
    cluster
        .edit(&json!({ "controlPlane": with_quota(quota) }))
        .await?;
    cluster
        .wait_for_condition("UpToDate", "False", "Outdated")
        .await?;
    anyhow::ensure!(
        cluster.control_plane().await? == machines,
        "the rollout did not wait"
    );
    free_space(&cluster).await?;
    cluster.wait_until_healthy(3, 0).await?;
    for machine in cluster.control_plane().await? {
        let status = cluster
            .etcdctl(&machine, &["endpoint", "status", "-w", "json"])
            .await?;
        anyhow::ensure!(
            status.contains(&format!(r#""dbSizeQuota":{quota}"#)),
            "{machine}: {status}"
        );
    }
    Ok(())
}

/// Writes until the alarm is reported with a database that compaction cannot shrink enough.
async fn fill(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let api = Api::<ConfigMap>::namespaced(cluster.guest().await?, "default");
    until("the NOSPACE alarm persists", READY_TIMEOUT, || async {
        let mut written = 0;
        while written < 100 && create_filler(&api).await? {
            written += 1;
        }
        cluster.trigger_reconcile().await?;
        tokio::time::sleep(RECOVERY_WAIT).await;
        Ok((!create_filler(&api).await?).then_some(()))
    })
    .await?;
    for type_ in ["EtcdHealthy", "Ready"] {
        cluster
            .wait_for_message(type_, "False", "EtcdNoSpace", &["16Mi", "Delete objects"])
            .await?;
    }
    Ok(())
}

/// Deletes 5% of the quota at a time, so that the alarm clears with a nearly full database.
async fn free_just_enough(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let api = Api::<ConfigMap>::namespaced(cluster.guest().await?, "default");
    for _ in 0..10 {
        let fillers = ListParams::default().labels("filler").limit(3);
        for filler in api.list_metadata(&fillers).await? {
            api.delete(&filler.name_any(), &DeleteParams::default())
                .await?;
        }
        tokio::time::sleep(2 * RECOVERY_WAIT).await;
        if create_filler(&api).await? {
            return cluster
                .wait_for_condition("EtcdHealthy", "True", "EtcdNearlyFull")
                .await;
        }
    }
    anyhow::bail!("the alarm did not clear")
}

async fn free_space(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let api = Api::<ConfigMap>::namespaced(cluster.guest().await?, "default");
    until("the ConfigMaps are deleted", READY_TIMEOUT, || async {
        let fillers = ListParams::default().labels("filler");
        api.delete_collection(&DeleteParams::default(), &fillers)
            .await?;
        Ok(Some(()))
    })
    .await?;
    let started = Instant::now();
    until("writes succeed", READY_TIMEOUT, || async {
        Ok(create_filler(&api).await?.then_some(()))
    })
    .await?;
    println!(
        "  writes succeeded {:.0?} after the deletion",
        started.elapsed()
    );
    // Without an alarm, the operator defragments about one member a minute.
    until("the space is reclaimed", READY_TIMEOUT, || async {
        let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
        let etcd = conditions.iter().find(|c| c.type_ == "EtcdHealthy");
        anyhow::ensure!(etcd.is_some_and(|c| c.reason == "Settled"), "{etcd:?}");
        Ok(Some(()))
    })
    .await
}

/// Creates a ConfigMap of 256 KiB. Returns `false` if etcd is full.
async fn create_filler(api: &Api<ConfigMap>) -> anyhow::Result<bool> {
    let filler = serde_json::from_value(json!({
        "metadata": { "generateName": "filler-", "labels": { "filler": "" } },
        "data": { "filler": "x".repeat(256 << 10) },
    }))?;
    match api.create(&PostParams::default(), &filler).await {
        Ok(_) => Ok(true),
        Err(error) if error.to_string().contains("database space exceeded") => Ok(false),
        Err(error) => Err(error.into()),
    }
}
