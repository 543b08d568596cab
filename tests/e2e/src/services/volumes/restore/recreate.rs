//! "Change an immutable field" of `docs/disaster-recovery.md`.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::updates::RECREATE;
use serde_json::{Value, json};

use super::{CHECKSUMS, CLAIM, TIMEOUT, plug, provision, run, script_pod};
use crate::backup::{restore, storage};
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::kubectl::discard;
use crate::security::guest_kubectl;
use crate::services::NAMESPACE;
use crate::services::volumes::{Driver, ensure_denied, set_gates};
use crate::wait::until;

const SECRET: &str = "stored-as-plain-text";
const ISSUER: &str = "https://issuer.example";

/// Each refused edit points to the procedure, which applies them all and keeps objects and files.
pub(crate) async fn recreate_with_immutable_changes(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAMESPACE, "changed");
    cluster
        .apply(
            1,
            &json!({ "controlPlane": { "replicas": 1, "encryptionAtRest": false } }),
        )
        .await?;
    cluster.settle().await?;
    let volume = provision(cluster, None).await?;
    let before = run(
        cluster,
        &format!("head -c 65536 /dev/urandom >file && {CHECKSUMS}"),
    )
    .await?;
    restore::write_marker(cluster, SECRET).await?;
    let security = json!({ "hardened": true, "serviceAccountIssuer": ISSUER });
    let mut patch = json!({ "spec": { "security": security } });
    for edit in [
        json!({ "network": { "machine": { "binding": "Masquerade" } } }),
        json!({ "controlPlane": { "endpoint": { "port": 443 } } }),
        json!({ "topology": "Converged" }),
    ] {
        ensure_denied(cluster.edit(&edit).await, RECREATE)?;
        merge(&mut patch["spec"], &edit);
    }

    cluster
        .edit(&json!({ "backup": storage::pvc(cluster).await? }))
        .await?;
    cluster.settle().await?;
    storage::take(cluster, "before-change").await?;
    cluster
        .edit(&json!({ "deletion": { "disks": "Retain" } }))
        .await?;
    recreate(cluster, &patch).await?;

    restore::ensure_marker(cluster.guest().await?, SECRET).await?;
    plug(&Driver::enable(cluster).await?, &volume).await?;
    let after = run(cluster, CHECKSUMS).await?;
    ensure!(
        after.contains("file") && after == before,
        "the volume holds {after}, not {before}"
    );
    ensure_changed(cluster).await?;
    set_gates(env, &["CPUManager"]).await?;
    discard(env, &format!("namespace {NAMESPACE}"))
        .await
        .map(drop)
}

async fn recreate(cluster: &Cluster<'_>, patch: &Value) -> Result<()> {
    cluster.delete().await?;
    let backup = "--backup=before-change";
    let impossible = r#"--patch={"spec":{"network":{"dnsDomain":"other.local"}}}"#;
    ensure_denied(
        restore::restore(cluster, &[backup, impossible]).await,
        "Nothing was created",
    )?;
    restore::restore(cluster, &[backup, "--patch", &patch.to_string()]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let old = "guestcluster.dev/cluster=changed,guestcluster.dev/retained=true";
    let deleted = discard(cluster.env, &format!("-n {NAMESPACE} pvc -l {old}")).await?;
    ensure!(
        deleted.lines().count() == 2,
        "not just the root disks: {deleted}"
    );
    Ok(())
}

async fn ensure_changed(cluster: &Cluster<'_>) -> Result<()> {
    let member = cluster.control_plane().await?.pop().context("no member")?;
    until("the Secret is encrypted", TIMEOUT, || async {
        let get = [
            "get",
            "/registry/secrets/default/restore-marker",
            "-w",
            "fields",
        ];
        let stored = cluster.etcdctl(&member, &get).await?;
        ensure!(
            stored.contains("k8s:enc:secretbox:") && !stored.contains(SECRET),
            "{stored}"
        );
        Ok(Some(()))
    })
    .await?;
    let mut pod = script_pod(CLAIM, "true");
    pod["spec"]["hostPID"] = json!(true);
    ensure_denied(
        guest_kubectl(cluster, "create -f -", &pod.to_string()).await,
        "baseline",
    )?;
    let discovery =
        guest_kubectl(cluster, "get --raw /.well-known/openid-configuration", "").await?;
    ensure!(
        discovery.parse::<Value>()?["issuer"] == ISSUER,
        "{discovery}"
    );
    ensure!(cluster.guest_config().await?.cluster_url.port_u16() == Some(443));
    for (name, node) in cluster.nodes().await? {
        let taints = json!(node.spec)["taints"].to_string();
        ensure!(!taints.contains("control-plane"), "{name} has {taints}");
        let vmi = cluster.infra_object(&format!("vmi/{name}")).await?;
        let nic = &vmi["spec"]["domain"]["devices"]["interfaces"][0];
        ensure!(nic["masquerade"].is_object(), "{name} has {nic}");
    }
    // CoreDNS is ready only if the Pod network, kube-proxy and its new token work.
    let dns = "-n kube-system rollout status deployment/coredns --timeout=90s";
    guest_kubectl(cluster, dns, "").await.map(drop)
}
