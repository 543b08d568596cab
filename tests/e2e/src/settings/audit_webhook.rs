//! Audit events reach a receiver on the infrastructure's router address.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::https::Ca;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::{from_value, json};
use tokio::process::{Child, Command};

use super::services::proxy_url;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;
use crate::security::guest_kubectl;
use crate::wait::until;

const PORT: u16 = 18444;
const TOKEN: &str = "known-to-the-receiver";

/// The API starts and serves while the receiver hangs or is down, a rollout loses no event, and the
/// setting can be removed with its token.
pub async fn audit_events_outlive_machines(env: &TestEnv) -> Result<()> {
    let (cluster, dir) = (&Cluster::new(env, "audited", "g"), tempfile::tempdir()?);
    let hanging = tokio::net::TcpListener::bind((ROUTER, PORT)).await?;
    create(cluster, dir.path()).await?;
    let client = cluster.guest().await?;
    let mut written = vec![write(&client, "while-it-hangs".to_owned()).await?];
    drop(hanging);
    for number in 0..50 {
        written.push(write(&client, format!("while-it-is-down-{number}")).await?);
    }
    let _receiver = receiver(dir.path())?;
    ensure_received(dir.path(), &written).await?;

    cluster
        .edit(&json!({ "controlPlane": { "machine": { "cpu": 3 } } }))
        .await?;
    let (mut kept, mut fresh) = (Vec::new(), Vec::new());
    tokio::select! {
        result = cluster.wait_until_healthy(1, 0) => result?,
        result = keep_writing(cluster, true, &mut kept) => result?,
        result = keep_writing(cluster, false, &mut fresh) => result?,
    }
    ensure!(cluster.control_plane().await? == ["g-cp-2"]);
    fresh.push(write(&cluster.guest().await?, "afterwards".to_owned()).await?);
    ensure_received(dir.path(), &fresh).await?;
    ensure_received(dir.path(), &kept).await?;
    let local = ["grep", "afterwards", "/var/log/kubernetes/audit/audit.log"];
    env.exec(cluster.target("g-cp-2"), &local).await?;

    cluster
        .edit(&json!({ "controlPlane": { "auditWebhook": null, "node": null } }))
        .await?;
    cluster.wait_until_healthy(1, 0).await?;
    let pod = guest_kubectl(
        cluster,
        "-n kube-system get pod kube-apiserver-g-cp-3 -o json",
        "",
    )
    .await?;
    ensure!(
        !pod.contains("audit-webhook") && !pod.contains("audit-token"),
        "{pod}"
    );
    cluster.delete().await
}

async fn create(cluster: &Cluster<'_>, dir: &Path) -> Result<()> {
    let ca = Ca::create(dir)?;
    ca.issue("server", "audit", vec![ROUTER.to_string()])?;
    cluster.create_namespace().await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "stringData": { "token": format!("{TOKEN}\n") },
        "metadata": { "name": "audit", "namespace": cluster.namespace, "labels": { labels::NODE_FILES: "true" } },
    });
    apply(cluster.env, &secret).await?;
    let rule =
        json!({ "level": "Metadata", "verbs": ["create"], "omitStages": ["RequestReceived"] });
    let spec = json!({
        // Nothing listens there, so the events must bypass it.
        "node": { "proxy": { "httpsProxy": proxy_url() } },
        "controlPlane": {
            "replicas": 1,
            "audit": { "policy": { "rules": [rule] } },
            "auditWebhook": {
                "url": format!("https://{ROUTER}:{PORT}/{{namespace}}/{{name}}"),
                "ca": std::fs::read_to_string(ca.file())?,
                "tokenFile": "/etc/audit-token",
            },
            "node": { "files": [{ "path": "/etc/audit-token", "secretKeyRef": { "name": "audit", "key": "token" } }] },
        },
    });
    cluster.apply(0, &spec).await?;
    cluster.settle().await
}

fn receiver(dir: &Path) -> Result<Child> {
    let mut python = Command::new("python3");
    python.args(["-c", include_str!("audit_receiver.py")]);
    python.args([&ROUTER.to_string(), &PORT.to_string(), TOKEN]);
    Ok(python.current_dir(dir).kill_on_drop(true).spawn()?)
}

async fn write(client: &Client, name: String) -> Result<String> {
    let map: ConfigMap = from_value(json!({ "metadata": { "name": name } }))?;
    Api::default_namespaced(client.clone())
        .create(&PostParams::default(), &map)
        .await?;
    Ok(name)
}

/// Collects the acknowledged writes. A kept connection uses the old machine for as long as it can.
async fn keep_writing(
    cluster: &Cluster<'_>,
    keeps_connection: bool,
    written: &mut Vec<String>,
) -> Result<()> {
    let config = cluster.guest_config().await?;
    let mut client = Client::try_from(config.clone())?;
    for number in 0..3000 {
        let result = write(&client, format!("kept-{keeps_connection}-{number}")).await;
        if result.is_err() || !keeps_connection {
            client = config.clone().try_into()?;
        }
        written.extend(result);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    anyhow::bail!("the rollout did not end")
}

async fn ensure_received(dir: &Path, written: &[String]) -> Result<()> {
    ensure!(!written.is_empty(), "no write was acknowledged");
    until(
        "each write has an event",
        Duration::from_secs(60),
        || async {
            let events = std::fs::read_to_string(dir.join("events"))?;
            let mut missing = written.to_vec();
            missing.retain(|name| !events.contains(&format!("/audited/g {name}\n")));
            ensure!(missing.is_empty(), "none for {missing:?}");
            println!("  all {} acknowledged writes have an event", written.len());
            Ok(Some(()))
        },
    )
    .await
}
