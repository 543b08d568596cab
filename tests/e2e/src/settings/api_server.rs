//! OIDC, audit logging and encryption at rest.

use anyhow::Context as _;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::config::AuthInfo;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::services::{self, Cas, Server};
use super::{CONTROL_PLANE, guest, shell};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::ensure_fields;
use crate::wait::until;

const PLAINTEXT: &str = "readable-only-through-the-api";

pub fn control_plane(cas: &Cas) -> Value {
    json!({
        "replicas": 1,
        "audit": { "policy": { "rules": [{ "level": "Metadata", "userGroups": ["sso:dev"] }] } },
        "oidc": {
            "issuerURL": services::url(), "clientID": "guest", "ca": cas.issuer,
            "usernameClaim": "name", "usernamePrefix": "sso:",
            "groupsClaim": "teams", "groupsPrefix": "sso:",
        },
        "apiServer": { "extraArgs": { "oidc-signing-algs": "ES256" } },
    })
}

/// The audit log holds this user's requests and, as the policy says, nobody else's.
pub async fn oidc_and_audit(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = guest(env);
    let claims = json!({
        "iss": services::url(), "aud": "guest", "exp": Timestamp::now().as_second() + 3600,
        "sub": "1", "name": "ada", "teams": ["dev"],
    });
    let (_issuer, token) = Server::issuer(env, &claims).await?;
    let mut config = cluster.guest_config().await?;
    config.auth_info = AuthInfo {
        token: Some(token.into()),
        ..AuthInfo::default()
    };
    let reviews = Api::<SelfSubjectReview>::all(Client::try_from(config)?);
    // The API server retries discovery every ten seconds.
    let status = until("the token is accepted", READY_TIMEOUT, || async {
        Ok(reviews
            .create(&PostParams::default(), &SelfSubjectReview::default())
            .await?
            .status)
    })
    .await?;
    let user = json!({ "username": "sso:ada", "groups": ["sso:dev", "system:authenticated"] });
    ensure_fields(&json!(status.user_info), &user)?;

    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let log = shell(env, &machine, "cat /var/log/kubernetes/audit/audit.log").await?;
    anyhow::ensure!(log.contains("selfsubjectreviews"), "audit log: {log}");
    let event = json!({ "level": "Metadata", "user": user });
    log.lines()
        .try_for_each(|line| ensure_fields(&serde_json::from_str(line)?, &event))
}

/// etcd holds ciphertext, and the setting cannot be turned off.
pub async fn encryption_at_rest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = guest(env);
    let secret = json!({ "metadata": { "name": "probe" }, "stringData": { "key": PLAINTEXT } });
    Api::<Secret>::namespaced(cluster.guest().await?, "default")
        .create(&PostParams::default(), &serde_json::from_value(secret)?)
        .await?;
    let get = ["get", "/registry/secrets/default/probe", "-w", "fields"];
    let stored = cluster.etcdctl(CONTROL_PLANE, &get).await?;
    anyhow::ensure!(
        stored.contains("k8s:enc:secretbox:") && !stored.contains(PLAINTEXT),
        "etcd holds {stored}"
    );
    let edit = cluster
        .edit(&json!({ "controlPlane": { "encryptionAtRest": false } }))
        .await;
    let error = edit.err().context("encryption was turned off")?;
    anyhow::ensure!(
        error.to_string().contains("cannot be turned off"),
        "{error}"
    );
    ensure_secret_readable(&cluster).await
}

pub async fn ensure_secret_readable(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let secrets = Api::<Secret>::namespaced(cluster.guest().await?, "default");
    let data = secrets.get("probe").await?.data.unwrap_or_default();
    anyhow::ensure!(
        data.get("key")
            .is_some_and(|value| value.0 == PLAINTEXT.as_bytes()),
        "the Secret holds {data:?}"
    );
    Ok(())
}
