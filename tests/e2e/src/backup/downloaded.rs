//! Restores from a file on the workstation.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::restore::{back_up, ensure_marker, restore, write_marker};
use super::schedule::{TIMEOUT, ensure_fails};
use super::{guest, storage};
use crate::env::TestEnv;
use crate::kubectl::{discard, kubectl};
use crate::wait::until;

/// Only the file and its key are left. The edit that waited in it waits again.
pub async fn restore_from_download(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    let (namespace, dir) = (cluster.namespace, tempfile::tempdir()?);
    let file = dir.path().join("saved.age").display().to_string();
    write_marker(cluster, "downloaded").await?;
    let edit = json!({ "maintenance": { "frozenUntil": "2999-01-01T00:00:00Z" }, "node": { "kubelet": { "maxPods": 77 } } });
    cluster.edit(&edit).await?;
    cluster
        .wait_for_condition("UpToDate", "False", "AwaitingWindow")
        .await?;
    back_up(cluster, storage::pvc(cluster).await?, "to-download").await?;
    env.plugin(&[
        "backup",
        "download",
        "to-download",
        "-n",
        namespace,
        "-o",
        &file,
    ])
    .await?;
    wait_until_listed(env, namespace).await?;
    cluster.delete().await?;
    discard(env, &format!("namespace {namespace}")).await?;

    cluster.create_namespace().await?;
    storage::pvc(cluster).await?;
    let (short, content) = (format!("{file}.short"), std::fs::read(&file)?);
    std::fs::write(&short, &content[..content.len() - 1])?;
    ensure_fails(
        restore(cluster, &["--file", &short, "--key-secret=backup-key"]).await,
        "is damaged",
    )?;
    restore(cluster, &["--file", &file, "--key-secret=backup-key"]).await?;
    ensure_marker(cluster.guest().await?, "downloaded").await?;
    cluster
        .wait_for_condition("UpToDate", "False", "AwaitingWindow")
        .await?;
    let nodes = json!(cluster.nodes().await?).to_string();
    ensure!(
        !nodes.contains(r#""pods":"77""#),
        "a machine has the waiting edit"
    );
    until("the upload is deleted", TIMEOUT, || async {
        let left = kubectl(env, &format!("-n {namespace} get pvc,pods -o name")).await?;
        Ok((!left.contains("upload")).then_some(()))
    })
    .await?;
    cluster
        .edit(&json!({ "maintenance": { "frozenUntil": null }, "node": null, "backup": null }))
        .await?;
    cluster.wait_until_healthy(1, 1).await
}

async fn wait_until_listed(env: &TestEnv, namespace: &str) -> Result<()> {
    until(
        "the list shows the backup and the edit",
        TIMEOUT,
        || async {
            let fleet: Value =
                serde_json::from_str(&env.plugin(&["list", "-n", namespace, "-o", "json"]).await?)?;
            let row = &fleet["guests"][0];
            ensure!(
                row["lastBackup"].is_string() && row["pending"] == json!(["AwaitingWindow"]),
                "{row}"
            );
            Ok(Some(()))
        },
    )
    .await
}
