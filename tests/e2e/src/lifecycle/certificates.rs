//! Certificate renewal.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;
use crate::wait::until;

/// With six-minute certificates, the machine is replaced and the kubeconfig reissued before expiry,
/// without a lost request.
pub async fn renew_certificates(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "certificates", "short");
    let short = json!({
        "controlPlane": { "replicas": 1, "certificateValidityPeriod": "6m" },
    });
    cluster.apply(0, &short).await?;
    cluster.wait_until_healthy(1, 0).await?;
    let (first, kubeconfig) = (expiry(&cluster).await?, client_certificate(&cluster).await?);
    let started = Instant::now();
    until(
        "the kubeconfig is reissued",
        Duration::from_secs(360),
        || async { Ok((client_certificate(&cluster).await? != kubeconfig).then_some(())) },
    )
    .await?;
    let prober = Prober::start(cluster.guest_config().await?);
    until(
        "the machine is replaced",
        Duration::from_secs(360),
        || async {
            let machines = cluster.control_plane().await?;
            Ok((machines == ["short-cp-2"]).then_some(()))
        },
    )
    .await?;
    println!(
        "  the machine was replaced after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    prober.stop().await?.ensure_none_lost()?;
    let timeout = Duration::from_secs(30);
    until("the status shows a later expiry", timeout, || async {
        Ok((expiry(&cluster).await? > first).then_some(()))
    })
    .await?;
    let arguments = [
        "-n",
        "certificates",
        "delete",
        "guestcluster",
        "short",
        "--timeout=180s",
    ];
    env.kubectl(&arguments).await.map(drop)
}

/// Reads the certificate expiry from the status.
async fn expiry(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    until(
        "the status shows the expiry",
        Duration::from_secs(30),
        || async {
            let status = cluster.get().await?.status.unwrap_or_default();
            Ok(status
                .control_plane
                .certificates_expire
                .map(|time| time.0.to_string()))
        },
    )
    .await
}

async fn client_certificate(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    let kubeconfig = cluster.kubeconfig().await?;
    let user = kubeconfig
        .auth_infos
        .into_iter()
        .next()
        .and_then(|user| user.auth_info);
    user.and_then(|user| user.client_certificate_data)
        .context("no certificate")
}
