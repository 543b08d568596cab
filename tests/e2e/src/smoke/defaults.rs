//! What a guest has although its manifest does not ask for it.

use anyhow::{Result, ensure};

use super::cluster;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::security::guest_kubectl;
use crate::wait::until;

const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, \
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";

/// A chart with a load balancer, an HPA and a NetworkPolicy works. This site cannot hotplug
/// volumes, which an event tells the owner of a PVC.
pub(super) async fn runs_an_ordinary_chart(env: &TestEnv) -> Result<()> {
    let cluster = cluster(env);
    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(&file, &cluster.kubeconfig().await?)?;
    let line = format!(
        "install shop {} -n shop --create-namespace --wait --timeout=10m --kubeconfig={}",
        env.file("tests/e2e/chart").display(),
        file.path().display()
    );
    env.helm(&line.split(' ').collect::<Vec<_>>()).await?;
    guest_kubectl(&cluster, "apply -f -", CLAIM).await?;
    for (line, expected) in [
        (
            "get hpa shop -o jsonpath={.status.conditions[*].reason}",
            "ValidMetricFound",
        ),
        (
            "get events --field-selector involvedObject.name=data",
            "DeclarativeHotplugVolumes",
        ),
    ] {
        until(expected, READY_TIMEOUT * 2, || async {
            let found = guest_kubectl(&cluster, &format!("-n shop {line}"), "").await?;
            ensure!(found.contains(expected), "{found}");
            Ok(Some(()))
        })
        .await?;
    }
    until("the load balancer answers", READY_TIMEOUT, || async {
        let line = "-n shop get service shop -o jsonpath={.status.loadBalancer.ingress[0].ip}";
        let url = format!("http://{}", guest_kubectl(&cluster, line, "").await?);
        let arguments = ["-sSfm5", "--noproxy", "*", &url];
        let page = env.run("curl".as_ref(), &arguments, "");
        Ok((page.await?.trim() == "open").then_some(()))
    })
    .await?;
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
