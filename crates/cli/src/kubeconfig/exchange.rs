//! Exchanges the shared kubeconfig for a short-lived one, through the guest's CSR API.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use guestcluster_pki::{
    Certificate, ClientCredentials, ClientProfile, Kubeconfig, KubeconfigFacts,
};
use k8s_openapi::ByteString;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::jiff::SignedDuration;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::connection::interactive_client;

/// The API server's lower limit.
pub(super) const MIN_TTL: SignedDuration = SignedDuration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A minute, which outlasts the election of another controller manager.
const MAX_POLLS: usize = 240;

/// The new certificate has the group of the shared one, so a revocation ends both.
pub(super) async fn short_lived(
    shared: &str,
    cluster: &str,
    ttl: SignedDuration,
) -> Result<String> {
    let facts = KubeconfigFacts::read(shared)?;
    let group = facts.client.subject().organizations.first();
    let (key, request) = ClientProfile::Admin.request(group.map(String::as_str))?;
    let config = guestcluster_runtime::kubeconfig::config(shared);
    let api = Api::all(interactive_client(config.map_err(anyhow::Error::msg)?)?);
    let request: CertificateSigningRequest = serde_json::from_value(json!({
        "metadata": { "generateName": "guestcluster-kubeconfig-" },
        "spec": {
            "request": ByteString(request.into_bytes()),
            "signerName": "kubernetes.io/kube-apiserver-client",
            "usages": ["digital signature", "client auth"],
            "expirationSeconds": ttl.as_secs(),
        },
    }))?;
    let name = api
        .create(&PostParams::default(), &request)
        .await?
        .name_any();
    let certificate = approve(&api, &name).await;
    // Otherwise the guest deletes it within a day.
    let _ = api.delete(&name, &DeleteParams::default()).await;
    let kubeconfig = Kubeconfig {
        cluster,
        server: &facts.server,
        ca: &facts.ca,
        credentials: &ClientCredentials {
            certificate: certificate?,
            key,
        },
    };
    Ok(kubeconfig.render()?.expose().to_owned())
}

async fn approve(api: &Api<CertificateSigningRequest>, name: &str) -> Result<Certificate> {
    let approved = json!({ "type": "Approved", "status": "True", "reason": "KubectlGuestcluster" });
    let patch = Patch::Merge(json!({ "status": { "conditions": [approved] } }));
    api.patch_subresource("approval", name, &PatchParams::default(), &patch)
        .await?;
    for _ in 0..MAX_POLLS {
        let status = api.get(name).await?.status.unwrap_or_default();
        if let Some(chain) = status.certificate {
            let chain = Certificate::from_pem_bundle(&String::from_utf8_lossy(&chain.0))?;
            return chain
                .into_iter()
                .next()
                .context("it returned no certificate");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("its kube-controller-manager did not sign the request within a minute")
}
