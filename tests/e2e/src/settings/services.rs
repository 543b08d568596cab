//! The site's OIDC issuer, registry mirror and proxy, served on the infrastructure's router address.

use std::path::PathBuf;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::https::{self, Ca, Leaf};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::env::TestEnv;

const HTTPS_PORT: u16 = 18443;
const PROXY_PORT: u16 = 13128;

/// The URL of the issuer and of the mirror.
pub fn url() -> String {
    format!("https://{ROUTER}:{HTTPS_PORT}")
}

pub fn proxy_url() -> String {
    format!("http://{ROUTER}:{PROXY_PORT}")
}

/// The PEM certificates of two private CAs. With only one, `trustedCAs` would hide a lost `oidc.ca`.
pub struct Cas {
    pub issuer: String,
    pub mirror: String,
}

pub fn create_pki(env: &TestEnv) -> anyhow::Result<Cas> {
    let create = |service| {
        let directory = pki(env, service)?;
        std::fs::create_dir_all(&directory)?;
        let ca = Ca::create(&directory)?;
        ca.issue("server", service, vec![ROUTER.to_string()])?;
        anyhow::Ok(std::fs::read_to_string(ca.file())?)
    };
    Ok(Cas {
        issuer: create("issuer")?,
        mirror: create("mirror")?,
    })
}

fn pki(env: &TestEnv, service: &str) -> anyhow::Result<PathBuf> {
    Ok(env.infra()?.run_dir().pki().join(service))
}

/// A server that runs until it is dropped.
pub struct Server {
    requests: mpsc::UnboundedReceiver<String>,
    _task: JoinSet<anyhow::Result<()>>,
}

impl Server {
    /// A mirror without images.
    pub async fn mirror(env: &TestEnv) -> anyhow::Result<Self> {
        Self::https(env, "mirror", json!({})).await
    }

    /// A proxy that forwards nothing.
    pub async fn proxy() -> anyhow::Result<Self> {
        let listener = TcpListener::bind((ROUTER, PROXY_PORT)).await?;
        let (log, requests) = mpsc::unbounded_channel();
        let serve = async move {
            loop {
                let mut lines = BufReader::new(listener.accept().await?.0).lines();
                log.send(lines.next_line().await?.unwrap_or_default())?;
            }
        };
        Ok(Self {
            requests,
            _task: JoinSet::from_iter([serve]),
        })
    }

    /// An issuer, and a token with these claims that it has signed.
    pub async fn issuer(env: &TestEnv, claims: &Value) -> anyhow::Result<(Self, String)> {
        let (key, token) = sign(claims).context("cannot sign a token")?;
        let documents = json!({
            "/.well-known/openid-configuration": {
                "issuer": url(), "jwks_uri": format!("{}/keys", url()),
            },
            "/keys": { "keys": [key] },
        });
        Ok((Self::https(env, "issuer", documents).await?, token))
    }

    /// A static server of JSON documents by path.
    pub async fn https(env: &TestEnv, service: &str, documents: Value) -> anyhow::Result<Self> {
        let directory = pki(env, service)?;
        let leaf = Leaf {
            certificate: directory.join("server.crt"),
            key: directory.join("server.key"),
        };
        let listener = TcpListener::bind((ROUTER, HTTPS_PORT)).await?;
        let (log, requests) = mpsc::unbounded_channel();
        let serve = https::serve(listener, leaf, move |path, _| {
            let document = documents.get(&path).cloned();
            std::future::ready(log.send(path).ok().and(document))
        });
        Ok(Self {
            requests,
            _task: JoinSet::from_iter([serve]),
        })
    }

    /// Fails unless a request so far contained `text`.
    pub fn received(&mut self, text: &str) -> anyhow::Result<()> {
        let all: Vec<_> = std::iter::from_fn(|| self.requests.try_recv().ok()).collect();
        anyhow::ensure!(
            all.iter().any(|line| line.contains(text)),
            "no request for {text} in {all:?}"
        );
        Ok(())
    }
}

/// A new public key as a JWK, and a JWT signed with its private key.
fn sign(claims: &Value) -> Option<(Value, String)> {
    let random = SystemRandom::new();
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).ok()?;
    let key = EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).ok()?;
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let jwk = json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) });
    let parts = [&json!({ "alg": "ES256" }), claims];
    let signed = parts.map(|part| BASE64.encode(part.to_string())).join(".");
    let signature = key.sign(&random, signed.as_bytes()).ok()?;
    Some((jwk, format!("{signed}.{}", BASE64.encode(signature))))
}
