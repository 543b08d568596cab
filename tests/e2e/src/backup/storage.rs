//! Sets up backup destinations as the backup guide does.

use std::path::Path;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::labels;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::{self, S3Server};
use kube::Api;
use serde_json::{Value, json};

use crate::cluster::{Cluster, merge};

/// The age identity of all test backups.
pub const KEY: &str = include_str!("../../../../crates/backup/tests/fixtures/identity.txt");

/// Installs the S3 server, which scenarios cannot download.
pub fn prepare(_project: &Path, progress: &Progress) -> anyhow::Result<()> {
    servers::install(progress).map(drop)
}

/// Starts an S3 server that Pods of the local infrastructure can reach.
pub fn start_s3() -> anyhow::Result<S3Server> {
    S3Server::start(ROUTER)
}

/// Creates a PVC and the key Secret. Returns a `spec.backup` with the schedule suspended.
pub async fn pvc(cluster: &Cluster<'_>) -> anyhow::Result<Value> {
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "4Gi" } } });
    apply(
        cluster,
        "PersistentVolumeClaim",
        "backups",
        json!({ "spec": spec }),
    )
    .await?;
    policy(cluster, json!({ "pvc": { "claimName": "backups" } })).await
}

/// Creates the S3 and key Secrets. Returns a `spec.backup` with the schedule suspended.
pub async fn s3(cluster: &Cluster<'_>, server: &S3Server) -> anyhow::Result<Value> {
    let mut data = json!({});
    for key in ["accessKeyId", "secretKey", "ca.crt"] {
        data[key] = std::fs::read_to_string(server.dir().join(key))?.into();
    }
    apply(
        cluster,
        "Secret",
        "backup-s3",
        json!({ "stringData": data }),
    )
    .await?;
    policy(cluster, server.destination()).await
}

async fn policy(cluster: &Cluster<'_>, destination: Value) -> anyhow::Result<Value> {
    apply(
        cluster,
        "Secret",
        "backup-key",
        json!({ "stringData": { "identity": KEY } }),
    )
    .await?;
    Ok(json!({ "destination": destination, "keySecret": "backup-key", "suspend": true }))
}

async fn apply(
    cluster: &Cluster<'_>,
    kind: &str,
    name: &str,
    mut object: Value,
) -> anyhow::Result<()> {
    let metadata = json!({ "name": name, "labels": { labels::BACKUP_STORAGE: "true" } });
    merge(
        &mut object,
        &json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata }),
    );
    let arguments = ["-n", cluster.namespace, "apply", "-f", "-"];
    cluster
        .env
        .kubectl_with(&arguments, &object.to_string())
        .await
        .map(drop)
}

/// Takes a backup with the plugin.
pub async fn take(cluster: &Cluster<'_>, name: &str) -> anyhow::Result<GuestClusterBackup> {
    cluster
        .env
        .plugin(&[
            "backup",
            "create",
            cluster.name,
            "--name",
            name,
            "-n",
            cluster.namespace,
        ])
        .await?;
    Ok(Api::namespaced(cluster.env.client(), cluster.namespace)
        .get(name)
        .await?)
}
