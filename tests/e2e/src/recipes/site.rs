//! The receivers and the private registry that the recipes expect of a site.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use guestcluster_infra::addon_images::{push_metrics_server, push_with_libc};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::https::Ca;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::haproxy::Haproxy;
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::servers::prometheus::Prometheus;
use serde_json::{Value, json};

use super::NAMESPACE;
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// Debian's build lacks Kubernetes service discovery.
pub(super) fn guest_prometheus(progress: &Progress) -> Result<PathBuf> {
    guestcluster_infra::conda::binary("prometheus=2.34", "prometheus", progress)
}

pub(super) struct Site {
    pub ca: String,
    pub prometheus: Prometheus,
    certificate_and_key: String,
}

impl Site {
    /// Publishes the site's names and images.
    pub async fn create(env: &TestEnv, mirror: &Mirror) -> Result<Self> {
        let names = ["logs", "metrics", "registry"].map(|name| format!("{name}.site.test"));
        let hosts = format!("{ROUTER} {}\n", names.join(" "));
        fs::write(env.infra()?.run_dir().site_hosts(), hosts)?;
        let dir = tempfile::tempdir()?;
        let ca = Ca::create(dir.path())?;
        let leaf = ca.issue("server", "site", names.into())?;
        let ca = fs::read_to_string(ca.file())?;
        let binary = guest_prometheus(&Progress::plain())?;
        for (name, binary) in [
            ("prometheus/prometheus:v3.5.0", binary.as_path()),
            ("private/app:1", Path::new("/bin/true")),
            ("echo:1", Path::new("/bin/echo")),
        ] {
            push_with_libc(mirror.registry(), name, binary, &ca).await?;
        }
        push_metrics_server(mirror.registry()).await?;
        Ok(Self {
            ca,
            prometheus: Prometheus::start(&[], &json!({ "groups": [] }))?,
            certificate_and_key: fs::read_to_string(leaf.certificate)?
                + &fs::read_to_string(leaf.key)?,
        })
    }

    /// Opens the site's ports. The registry knows the guest only by its published key.
    pub async fn serve(&self, cluster: &Cluster<'_>) -> Result<Haproxy> {
        let name = cluster.name;
        let published = cluster
            .infra_object(&format!("configmap/{name}-issuer"))
            .await?;
        let keys = published["data"]["jwks"].as_str().context("no keys")?;
        let key = pem(&serde_json::from_str::<Value>(keys)?["keys"][0])?;
        let issuer = format!("https://oidc.site.test/{NAMESPACE}/{name}");
        let config = include_str!("haproxy.cfg")
            .replace("ROUTER", &ROUTER.to_string())
            .replace("PROMETHEUS", self.prometheus.address())
            .replace("ISSUER", &issuer);
        let files = [
            ("haproxy.cfg", config.as_str()),
            ("issuer.pem", key.as_str()),
            ("site.pem", self.certificate_and_key.as_str()),
        ];
        Haproxy::start(&files, &format!("https://{ROUTER}"))
    }
}

/// Converts the JWK of an RSA-2048 key. In DER, such keys differ only in their two numbers.
fn pem(jwk: &Value) -> Result<String> {
    let number = |name: &str| URL_SAFE_NO_PAD.decode(jwk[name].as_str().unwrap_or_default());
    let numbers = STANDARD.encode([number("n")?, vec![2, 3], number("e")?].concat());
    Ok(format!(
        "-----BEGIN PUBLIC KEY-----\nMIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEA{numbers}\n-----END PUBLIC KEY-----\n"
    ))
}
