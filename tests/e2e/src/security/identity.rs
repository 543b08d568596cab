//! People sign in to the guest, and its Pods to another API server.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::authentication::v1::TokenReview;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};

use super::{NAME, guest_kubectl};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::settings::services::{Server, url};
use crate::wait::until;

/// A script takes the place of kubelogin, which needs a browser.
pub(super) async fn sign_in(cluster: &Cluster<'_>) -> Result<()> {
    let (env, dir) = (cluster.env, tempfile::tempdir()?);
    let expiry = Timestamp::now().as_second() + 3600;
    let claims =
        json!({ "iss": url(), "aud": "guest", "exp": expiry, "sub": "1", "teams": ["dev"] });
    let (_issuer, token) = Server::issuer(env, &claims).await?;
    let answer = json!({ "apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": { "token": token } });
    let [plugin, config] = ["kubectl-oidc_login", "config"].map(|name| dir.path().join(name));
    fs::write(&plugin, format!("#!/bin/sh\necho '{answer}'\n"))?;
    fs::set_permissions(&plugin, Permissions::from_mode(0o755))?;
    fs::write(
        &config,
        env.plugin(&["kubeconfig", NAME, "-n", NAME, "--oidc"])
            .await?,
    )?;
    let kubectl = env.infra()?.options().binary("kubectl");
    let path = std::env::join_paths([dir.path(), kubectl.parent().context("no directory")?])?;
    until(
        "the group may read, and not write",
        READY_TIMEOUT,
        || async {
            for (verb, expected) in [("list", "yes"), ("create", "no")] {
                let mut command = tokio::process::Command::new(&kubectl);
                command.env("PATH", &path).env("KUBECONFIG", &config);
                let output = command
                    .args(["auth", "can-i", verb, "pods"])
                    .output()
                    .await?;
                ensure!(output.stdout.starts_with(expected.as_bytes()), "{output:?}");
            }
            Ok(Some(()))
        },
    )
    .await
}

/// Returns the token that the kubelet has given a Pod of the application.
pub(super) async fn pod_token(cluster: &Cluster<'_>) -> Result<String> {
    let line =
        "exec service/fixed -c http -- cat /var/run/secrets/kubernetes.io/serviceaccount/token";
    until("a Pod runs", READY_TIMEOUT, || async {
        guest_kubectl(cluster, line, "").await.map(Some)
    })
    .await
}

/// Returns what the operator has published, by path.
pub(super) async fn documents(cluster: &Cluster<'_>) -> Result<Value> {
    let map = cluster.infra_object("configmap/secure-issuer").await?;
    let parse =
        |key: &str| serde_json::from_str::<Value>(map["data"][key].as_str().unwrap_or_default());
    Ok(json!({
        "/secure/.well-known/openid-configuration": parse("openid-configuration")?,
        "/secure/openid/v1/jwks": parse("jwks")?,
    }))
}

/// Starts an API server that knows the guest only through `documents`.
pub(super) async fn ensure_verdicts(
    cluster: &Cluster<'_>,
    documents: Value,
    accepted: &str,
    refused: Option<&str>,
) -> Result<()> {
    let (infra, issuer) = (cluster.env.infra()?, format!("{}/{NAME}", url()));
    let _web = Server::https(cluster.env, "issuer", documents).await?;
    let flags = [
        format!("--oidc-issuer-url={issuer}"),
        format!("--oidc-client-id={issuer}"),
        format!(
            "--oidc-ca-file={}/issuer/ca.crt",
            infra.run_dir().pki().display()
        ),
    ];
    let (tools, scratch) = (infra.options().binary(""), tempfile::tempdir()?);
    let server = guestcluster_envtest::Server::start_with(&tools, scratch.path(), &flags).await;
    let user = async |token: &str| {
        let review = serde_json::from_value(json!({ "spec": { "token": token.trim() } }))?;
        let review = Api::<TokenReview>::all(server.admin())
            .create(&PostParams::default(), &review)
            .await?;
        anyhow::Ok(review.status.and_then(|status| status.user?.username))
    };
    let name = until("the token is accepted", READY_TIMEOUT, || user(accepted)).await?;
    ensure!(
        name == format!("{issuer}#system:serviceaccount:default:default"),
        "the user is {name}"
    );
    if let Some(token) = refused {
        ensure!(
            user(token).await?.is_none(),
            "a token of the dropped key is accepted"
        );
    }
    println!("  a second API server accepts {name}");
    Ok(())
}
