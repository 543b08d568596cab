//! Group `securing`: a guest of three members gets every one-way setting while it is in use.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::config::AuthInfo;
use kube::{Api, Client, Config};
use serde_json::json;

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::guest::node_addresses;
use crate::prober::Prober;
use crate::scenario;
use crate::security::guest_kubectl;
use crate::suite::Scenario;
use crate::wait::until;

const PLANTED: &str = "planted-before-the-edit";
const ISSUER: &str = "https://id.example.com/old";

pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(one_edit_secures_a_guest_in_use, faults)]
}

async fn one_edit_secures_a_guest_in_use(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, "securing", "old");
    let host = node_addresses(env)
        .await?
        .into_iter()
        .next()
        .context("no host")?;
    let endpoint = json!({ "type": "NodePort", "host": host });
    let spec = json!({
        "controlPlane": { "replicas": 3, "endpoint": endpoint, "encryptionAtRest": false },
        "security": { "kubeletCertificates": "SelfSigned" },
        "addons": { "metricsServer": false },
    });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(3, 1).await?;
    let old = use_guest(cluster).await?;
    ensure!(
        members_with_plain_text(cluster).await? == 3,
        "the value is not planted"
    );

    let prober = Prober::start(old.clone());
    let changes = async {
        secure(cluster, &host).await?;
        switch_kube_proxy(cluster).await
    };
    tokio::select! {
        result = changes => result?,
        result = write_secrets(&old) => match result? {},
    }
    prober.stop().await?.ensure_none_lost()?;

    let left = members_with_plain_text(cluster).await?;
    ensure!(
        left == 0,
        "{left} members still have a Secret in plain text"
    );
    let token = guest_kubectl(cluster, "create token default", "").await?;
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap_or_default())?;
    ensure!(
        String::from_utf8(claims)?.contains(&format!(r#""iss":"{ISSUER}""#)),
        "the issuer does not sign"
    );
    let server = cluster.guest_config().await?.cluster_url;
    ensure!(
        server.port_u16() == Some(6443),
        "the kubeconfig has {server}"
    );
    cluster.ensure_kubelet_access().await?;
    let off = json!({ "security": { "hardened": false } });
    ensure!(
        cluster.edit(&off).await.is_err(),
        "encryption can be turned off"
    );
    cluster.delete().await
}

/// Returns a client's configuration with a token of today's issuer.
async fn use_guest(cluster: &Cluster<'_>) -> Result<Config> {
    for line in [
        &format!("create secret generic planted --from-literal=key={PLANTED}"),
        "create clusterrolebinding app --clusterrole=cluster-admin --serviceaccount=default:default",
        "create namespace agents",
        "-n agents create serviceaccount agent",
        r#"-n agents run agent --image=registry.local/busybox:1 --privileged --overrides={"spec":{"serviceAccountName":"agent","nodeSelector":{"a":"b"}}}"#,
    ] {
        guest_kubectl(cluster, line, "").await?;
    }
    let token = guest_kubectl(cluster, "create token default --duration=2h", "").await?;
    let mut config = cluster.guest_config().await?;
    config.auth_info = AuthInfo {
        token: Some(token.trim().into()),
        ..AuthInfo::default()
    };
    Ok(config)
}

async fn secure(cluster: &Cluster<'_>, old_host: &str) -> Result<()> {
    let endpoint = json!({ "type": "LoadBalancer", "host": null, "certSANs": [old_host] });
    let security =
        json!({ "hardened": true, "kubeletCertificates": null, "serviceAccountIssuer": ISSUER });
    cluster
        .edit(&json!({ "controlPlane": { "endpoint": endpoint }, "security": security }))
        .await?;
    cluster
        .wait_for_message(
            "Stalled",
            "True",
            "StepBlocked",
            &["agents/agent: privileged"],
        )
        .await?;
    ensure!(cluster.vms().await?.len() == 4, "the rollout has begun");
    let label = "label namespace agents pod-security.kubernetes.io/enforce=privileged";
    guest_kubectl(cluster, label, "").await?;
    let step = "(preparing encryption, issuer, kubelet-certificates); next";
    cluster
        .wait_for_message("UpToDate", "False", "Outdated", &[step])
        .await?;
    super::wait_for_last_step(cluster).await?;
    cluster.wait_until_healthy(3, 1).await?;
    println!("  the machines are {:?}", cluster.vms().await?.keys());
    Ok(())
}

/// Nothing replaces kube-proxy here, and the rules that it has written stay.
async fn switch_kube_proxy(cluster: &Cluster<'_>) -> Result<()> {
    for (is_on, expected) in [(false, 0), (true, 4)] {
        cluster
            .edit(&json!({ "addons": { "cni": "None", "kubeProxy": is_on } }))
            .await?;
        until("kube-proxy follows the spec", READY_TIMEOUT, || async {
            let pods = guest_kubectl(
                cluster,
                "-n kube-system get pods -l k8s-app=kube-proxy -o name",
                "",
            )
            .await?;
            ensure!(pods.lines().count() == expected, "its Pods are {pods}");
            cluster.ensure_settled().await.map(Some)
        })
        .await?;
    }
    Ok(())
}

/// Writes through one connection, and reads through another, which may reach another API server.
async fn write_secrets(config: &Config) -> Result<Infallible> {
    let api = || {
        anyhow::Ok(Api::<Secret>::namespaced(
            Client::try_from(config.clone())?,
            "default",
        ))
    };
    for round in 0_u64.. {
        let (name, value) = (format!("busy-{}", round % 20), format!("{PLANTED}-{round}"));
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": { "key": value } });
        api()?
            .patch(&name, &PatchParams::apply("e2e"), &Patch::Apply(secret))
            .await
            .context("cannot write a Secret")?;
        let read = api()?.get(&name).await.context("cannot read a Secret")?;
        ensure!(
            read.data.unwrap_or_default()["key"].0 == value.as_bytes(),
            "{name} has another value"
        );
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    anyhow::bail!("the rounds have ended")
}

/// A backup is such a snapshot.
async fn members_with_plain_text(cluster: &Cluster<'_>) -> Result<usize> {
    let mut found = 0;
    for member in cluster.control_plane().await? {
        cluster
            .etcdctl(&member, &["snapshot", "save", "/var/tmp/snapshot"])
            .await?;
        let grep = format!("grep -c {PLANTED} /var/tmp/snapshot; rm /var/tmp/snapshot");
        let count = cluster
            .env
            .exec(cluster.target(&member), &["sh", "-c", &grep])
            .await?;
        found += usize::from(count.trim().parse::<u32>()? > 0);
    }
    Ok(found)
}
