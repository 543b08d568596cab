//! Rotates the CAs and keys, and restores backups from each stage.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::PostParams;
use kube::config::AuthInfo;
use kube::{Api, Config};
use serde_json::{Value, from_value, json};

use super::{cluster, ensure_accepted, ensure_refused};
use crate::backup::restore::{back_up, ensure_marker, restore, write_marker};
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::prober::Prober;
use crate::wait::until;

/// Runs a step, and waits until a guest with one worker is healthy.
pub(crate) async fn step(
    cluster: &Cluster<'_>,
    flags: &[&str],
    control_plane: usize,
) -> Result<()> {
    run_step(cluster, flags).await?;
    cluster.wait_until_healthy(control_plane, 1).await
}

/// Runs `kubectl guestcluster rotate`, and waits for the end of the step.
pub(crate) async fn run_step(cluster: &Cluster<'_>, flags: &[&str]) -> Result<()> {
    let command = [
        "rotate",
        cluster.name,
        "-n",
        cluster.namespace,
        "--yes",
        "--no-wait",
    ];
    let text = cluster.env.plugin(&[&command, flags].concat()).await?;
    println!(
        "  {}",
        text.lines().next().context("no step was requested")?
    );
    until("the step ends", READY_TIMEOUT * 4, || async {
        let guest = cluster.get().await?;
        let mut conditions = guest.status.context("no status")?.conditions.into_iter();
        let state = conditions
            .find(|c| c.type_ == "CredentialsUpToDate")
            .context("no condition")?;
        let is_current = state.observed_generation == guest.metadata.generation;
        ensure!(
            is_current && state.reason != "Rotating",
            "{}",
            state.message
        );
        Ok(Some(()))
    })
    .await
}

/// Returns a client configuration with a new token that is valid for a day.
async fn with_token(cluster: &Cluster<'_>) -> Result<Config> {
    let request = json!({ "spec": { "expirationSeconds": 86_400, "audiences": [] } });
    let accounts = Api::<ServiceAccount>::default_namespaced(cluster.guest().await?);
    let issued = accounts
        .create_token_request("default", &PostParams::default(), &from_value(request)?)
        .await?;
    let token: Value = json!(issued)["status"]["token"].take();
    let mut config = cluster.guest_config().await?;
    config.auth_info = AuthInfo {
        token: token.as_str().map(|token| token.to_owned().into()),
        ..AuthInfo::default()
    };
    Ok(config)
}

/// Appends the cross-signed CA, which every client receives, to a client's own certificate.
pub(crate) async fn with_served_chain(cluster: &Cluster<'_>, mut config: Config) -> Result<Config> {
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let chain = cluster
        .env
        .exec(
            cluster.target(&machine),
            &["cat", "/etc/kubernetes/pki/cross-signed.crt"],
        )
        .await?;
    let own = config
        .auth_info
        .client_certificate_data
        .as_mut()
        .context("no certificate")?;
    *own = STANDARD.encode([STANDARD.decode(&own)?, chain.into_bytes()].concat());
    Ok(config)
}

async fn save(cluster: &Cluster<'_>, name: &str) -> Result<()> {
    write_marker(cluster, name).await?;
    back_up(cluster, storage::pvc(cluster).await?, name)
        .await
        .map(drop)
}

/// Clients of the old generation lose no request until Drop, and those of the new one none from Sign on.
pub(super) async fn rotate(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let binding = json!({
        "metadata": { "name": "prober" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin" },
        "subjects": [{ "kind": "ServiceAccount", "namespace": "default", "name": "default" }],
    });
    Api::<ClusterRoleBinding>::all(cluster.guest().await?)
        .create(&PostParams::default(), &from_value(binding)?)
        .await?;
    save(cluster, "before").await?;
    let old = [cluster.guest_config().await?, with_token(cluster).await?];
    let probers = old.clone().map(Prober::start);
    step(cluster, &[], 3).await?;
    let chained = with_served_chain(cluster, old[0].clone()).await?;
    // Under the old key, so that the rotation has to rewrite it.
    let revision = write_marker(cluster, "during").await?;
    step(cluster, &[], 3).await?;
    storage::take(cluster, "during").await?;
    for prober in probers {
        prober.stop().await?.ensure_none_lost()?;
    }
    cluster.ensure_kubelet_access().await?;

    let new = [cluster.guest_config().await?, with_token(cluster).await?];
    let probers = new.clone().map(Prober::start);
    step(cluster, &[], 3).await?;
    for prober in probers {
        prober.stop().await?.ensure_none_lost()?;
    }
    ensure!(
        ensure_accepted(old[0].clone()).await.is_err(),
        "the old kubeconfig works"
    );
    for mut config in old.into_iter().chain([chained]) {
        config.root_cert.clone_from(&new[0].root_cert);
        ensure_refused(config, 401).await?;
    }
    ensure!(
        ensure_marker(cluster.guest().await?, "during").await? > revision,
        "the Secret was not rewritten"
    );
    ensure_one_generation(cluster).await?;
    cluster.ensure_kubelet_access().await?;
    save(cluster, "after").await
}

/// Aggregated API servers are told to trust one client CA and one front-proxy CA.
async fn ensure_one_generation(cluster: &Cluster<'_>) -> Result<()> {
    until("only the new CAs are published", READY_TIMEOUT, || async {
        let maps = Api::<ConfigMap>::namespaced(cluster.guest().await?, "kube-system");
        let data = maps.get("extension-apiserver-authentication").await?.data;
        let count = json!(data).to_string().matches("BEGIN CERTIFICATE").count();
        ensure!(count == 2, "there are {count}");
        Ok(Some(()))
    })
    .await
}

/// Each backup is restored under the current keys, the last one in the middle of another rotation.
pub(super) async fn restore_across_rotations(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    cluster
        .edit(&json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    let config = cluster.guest_config().await?;
    for name in ["before", "during", "after"] {
        if name == "after" {
            step(cluster, &[], 1).await?;
        }
        restore(cluster, &["--backup", name]).await?;
        cluster.wait_until_healthy(1, 1).await?;
        ensure_marker(config.clone().try_into()?, name).await?;
        if name == "after" {
            step(cluster, &["--cancel"], 1).await?;
        }
        ensure_one_generation(cluster).await?;
    }
    Ok(())
}
