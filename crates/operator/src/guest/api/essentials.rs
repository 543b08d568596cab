//! Tries what a guest's applications and users need. No request stores anything.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use guestcluster_api::quoted::quote;
use guestcluster_api::spec::{Cni, ControlPlane};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Guest;
use guestcluster_runtime::apply::Object;
use k8s_openapi::api::authentication::v1::TokenReview;
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::GuestApi;
use super::components::{Failure, SYSTEM};
use crate::error::Error;

/// The reconcile waits for these checks.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The result of each check. An error or a timeout tells nothing.
pub(crate) type Findings = [Option<Option<Failure>>; 4];

impl GuestApi<'_> {
    /// Checks DNS, kube-proxy, the kubelet of `node`, and sign-in.
    pub(crate) async fn essentials(
        &self,
        guest: &Guest,
        node: &str,
        desired: &Desired,
    ) -> Findings {
        let Ok(client) = &self.client().await else {
            return Findings::default();
        };
        // Each concurrent request costs a TLS handshake, so only the checks that may hang overlap.
        let reads = async {
            let dns = Box::pin(self.dns(client)).await;
            let proxy = Box::pin(self.service_proxy(client, guest, desired.cni)).await;
            (dns.ok(), proxy.ok())
        };
        let Ok((dns, proxy)) = timeout(TIMEOUT, reads).await else {
            return Findings::default();
        };
        let sign_in = Box::pin(self.sign_in(client, &desired.control_plane));
        let (kubelet, sign_in) = futures::join!(
            timeout(TIMEOUT, kubelet(client, node)),
            timeout(TIMEOUT, sign_in),
        );
        // An API server that answers otherwise is waiting for the provider's keys.
        let hangs = || {
            dns.is_some().then(|| {
                Some(Failure::new(
                    "Nobody can sign in: the OIDC provider does not answer",
                    "",
                ))
            })
        };
        let sign_in = sign_in.map_or_else(|_| hangs(), Result::ok);
        [dns, proxy, kubelet.ok().flatten(), sign_in]
    }

    async fn dns(&self, client: &Client) -> Result<Option<Failure>, Error> {
        const EFFECT: &str = "DNS is down";
        let api = Api::<EndpointSlice>::namespaced(client.clone(), SYSTEM);
        let params = ListParams::default()
            .labels("kubernetes.io/service-name=kube-dns")
            .limit(10);
        let slices = self
            .calls
            .with_timeout("list EndpointSlices".to_owned(), api.list(&params));
        let slices = slices.await.map_err(Error::Guest)?;
        let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
        let Some(ready) =
            endpoints.find(|own| own.conditions.iter().all(|own| own.ready != Some(false)))
        else {
            let cause = self.pod_failure(client, SYSTEM, "k8s-app=kube-dns").await?;
            return Ok(Some(explain(
                EFFECT,
                cause,
                "Service kube-system/kube-dns has no ready Pod",
            )));
        };
        let pod = ready.target_ref.as_ref().and_then(|own| own.name.as_ref());
        if pod.is_some_and(|name| name.starts_with("coredns-")) {
            return self
                .permission(
                    client,
                    "DNS records are not updated",
                    "coredns",
                    "system:coredns",
                )
                .await;
        }
        Ok(None)
    }

    async fn service_proxy(
        &self,
        client: &Client,
        guest: &Guest,
        cni: Cni,
    ) -> Result<Option<Failure>, Error> {
        if guest.kube_proxy.is_none() {
            return Ok(None);
        }
        if lacks_proxy(guest, cni) {
            let cause = self
                .pod_failure(client, SYSTEM, "k8s-app=kube-proxy")
                .await?;
            let otherwise = "DaemonSet kube-system/kube-proxy has no ready Pod there";
            return Ok(Some(explain(
                "Services do not work on some Nodes",
                cause,
                otherwise,
            )));
        }
        self.permission(
            client,
            "Services do not follow their Pods",
            "kube-proxy",
            "kubeadm:node-proxier",
        )
        .await
    }

    /// A component that has lost its role stays ready, and serves what it last knew.
    async fn permission(
        &self,
        client: &Client,
        effect: &str,
        account: &str,
        binding: &str,
    ) -> Result<Option<Failure>, Error> {
        let review = json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": {
            "user": format!("system:serviceaccount:{SYSTEM}:{account}"),
            "groups": ["system:serviceaccounts", format!("system:serviceaccounts:{SYSTEM}"), "system:authenticated"],
            "resourceAttributes": { "group": "discovery.k8s.io", "resource": "endpointslices", "verb": "watch" },
        }});
        let answer: SubjectAccessReview = self.review(client, review).await?;
        let cause = format!(
            "{effect}: ServiceAccount {SYSTEM}/{account} may not watch EndpointSlices; restore ClusterRoleBinding {binding}"
        );
        Ok(answer
            .status
            .filter(|status| !status.allowed)
            .map(|_| Failure::new(&cause, "")))
    }

    /// The API server's route to the provider counts, so it is asked to verify a token without a signature.
    async fn sign_in(
        &self,
        client: &Client,
        settings: &ControlPlane,
    ) -> Result<Option<Failure>, Error> {
        let Some(oidc) = &settings.oidc else {
            return Ok(None);
        };
        let algorithms = settings.api_server.extra_args.get("oidc-signing-algs");
        let algorithm = algorithms
            .and_then(|all| all.split(',').next())
            .unwrap_or("RS256");
        let parts = [
            json!({ "alg": algorithm, "kid": "guestcluster-probe" }),
            json!({ "iss": oidc.issuer_url, "aud": oidc.client_id, "exp": u32::MAX }),
            json!("unsigned"),
        ];
        let token = parts
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": { "token": token } });
        let answer: TokenReview = self.review(client, review).await?;
        let error = answer
            .status
            .and_then(|status| status.error)
            .unwrap_or_default();
        let lacks_keys = ["not initialized", "fetching keys"]
            .iter()
            .any(|sign| error.contains(sign));
        let cause = format!(
            "Nobody can sign in: the API server cannot get the keys of {}",
            oidc.issuer_url
        );
        Ok(lacks_keys.then(|| Failure::new(&cause, &format!(": {}", quote(&error)))))
    }

    async fn review<K: Object + Serialize>(
        &self,
        client: &Client,
        body: Value,
    ) -> Result<K, Error> {
        let review =
            serde_json::from_value(body).map_err(|error| Error::Malformed(error.to_string()))?;
        let (api, params) = (Api::<K>::all(client.clone()), PostParams::default());
        let answer = self.calls.with_timeout(
            format!("create {}", K::kind(&())),
            api.create(&params, &review),
        );
        answer.await.map_err(Error::Guest)
    }
}

/// Another CNI may serve the Nodes that the DaemonSet leaves out.
fn lacks_proxy(guest: &Guest, cni: Cni) -> bool {
    let ready = guest.nodes.values().filter(|node| node.ready).count();
    guest.kube_proxy.is_some_and(|pods| {
        (pods.available as usize) < ready && (cni == Cni::Flannel || pods.available < pods.desired)
    })
}

/// Takes the way of `kubectl logs` and `exec`.
async fn kubelet(client: &Client, node: &str) -> Option<Option<Failure>> {
    let request = http::Request::get(format!("/api/v1/nodes/{node}/proxy/healthz"));
    match client.request_text(request.body(Vec::new()).ok()?).await {
        Ok(_) => Some(None),
        Err(kube::Error::Api(status)) if ![404, 429].contains(&status.code) => {
            let cause = format!("kubectl logs and exec fail on Node {node}");
            Some(Some(Failure::new(
                &cause,
                &format!(": {}", quote(status.message.trim())),
            )))
        }
        Err(_) => None,
    }
}

fn explain(effect: &str, cause: Option<Failure>, otherwise: &str) -> Failure {
    let cause = cause.map_or_else(|| otherwise.to_owned(), |own| own.message);
    // Each of the Pods may be the one that is found, so only the effect identifies the failure.
    Failure {
        key: format!("{effect} {}", cause == otherwise),
        ..Failure::new(effect, &format!(": {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{GuestNode, PodCounts};
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::runs(1, 1, Cni::Flannel, false)]
    #[case::crashes(0, 1, Cni::None, true)]
    #[case::selects_no_node(0, 0, Cni::Flannel, true)]
    #[case::replaced(0, 0, Cni::None, false)]
    fn a_ready_node_needs_a_proxy(
        #[case] available: u32,
        #[case] desired: u32,
        #[case] cni: Cni,
        #[case] expected: bool,
    ) {
        let node = GuestNode {
            ready: true,
            ..GuestNode::default()
        };
        let guest = Guest {
            nodes: [("a".to_owned(), node)].into(),
            kube_proxy: Some(PodCounts {
                available,
                desired,
                updated: desired,
            }),
            ..Guest::default()
        };
        assert_eq!(lacks_proxy(&guest, cni), expected);
    }
}
