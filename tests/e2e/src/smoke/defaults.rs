//! What a guest has although its manifest does not ask for it.

use anyhow::{Result, ensure};

use super::cluster;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::ordinary_chart;
use crate::security::guest_kubectl;
use crate::wait::until;

const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, \
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";

/// A chart with a load balancer, an HPA and a NetworkPolicy works. This site cannot hotplug
/// volumes, which an event tells the owner of a PVC.
pub(super) async fn runs_an_ordinary_chart(env: &TestEnv) -> Result<()> {
    let cluster = cluster(env);
    ordinary_chart::install(&cluster, false).await?;
    guest_kubectl(&cluster, "apply -f -", CLAIM).await?;
    let events = "get events --field-selector involvedObject.name=data";
    ordinary_chart::wait_for_output(&cluster, events, "DeclarativeHotplugVolumes").await?;
    // An APIService that is down would hold this up.
    guest_kubectl(&cluster, "delete namespace shop --timeout=300s", "").await?;
    Ok(())
}

/// Its first backup has passed a rehearsal.
pub(super) async fn is_backed_up(env: &TestEnv) -> Result<()> {
    let cluster = cluster(env);
    cluster
        .wait_for_message("BackupHealthy", "True", "BackupVerified", &[])
        .await?;
    let line = "delete namespace smoke --dry-run=server";
    kubectl(env, line).await.map(drop)
}

/// The backups go with their guest.
pub(super) async fn ensure_no_backups(cluster: &Cluster<'_>) -> Result<()> {
    until("no backup is left", READY_TIMEOUT, || async {
        let line = format!(
            "-n {} get guestclusterbackups,pvc,secrets -o name",
            cluster.namespace
        );
        let left = kubectl(cluster.env, &line).await?;
        ensure!(!left.contains("backup"), "{left}");
        Ok(Some(()))
    })
    .await
}
