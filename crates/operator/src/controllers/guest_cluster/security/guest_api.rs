//! A guest's certificate requests and NetworkPolicies.

use guestcluster_pki::RequestedIdentity;
use guestcluster_planner::security::CertificateRequest;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;

use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

impl GuestApi<'_> {
    pub(super) async fn has_network_policies(&self) -> Result<bool, Error> {
        let (api, params) = (
            Api::<NetworkPolicy>::all(self.client().await?),
            ListParams::default().limit(1),
        );
        let page = self.calls.with_timeout(
            "list NetworkPolicies".to_owned(),
            api.list_metadata(&params),
        );
        Ok(!page.await.map_err(Error::Guest)?.items.is_empty())
    }

    pub(super) async fn serving_requests(
        &self,
        machines: usize,
    ) -> Result<Vec<CertificateRequest>, Error> {
        let api = &Api::<CertificateSigningRequest>::all(self.client().await?);
        let params = ListParams::default()
            .fields("spec.signerName=kubernetes.io/kubelet-serving")
            .limit(200);
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            Ok((
                page.items.into_iter().filter_map(convert).collect(),
                page.metadata,
            ))
        };
        with_probe_timeout(Lister::new(self.calls, machines).list_all("list CSRs", params, fetch))
            .await
    }

    /// Adds the condition `Approved` or `Denied`, unless the request has changed since it was judged.
    pub(super) async fn answer_request(
        &self,
        request: &CertificateRequest,
        type_: &str,
        message: &str,
    ) -> Result<(), Error> {
        let api = Api::<CertificateSigningRequest>::all(self.client().await?);
        let condition = json!({ "type": type_, "status": "True", "reason": "GuestClusterOperator", "message": message });
        let patch = Patch::Merge(json!({
            "metadata": { "resourceVersion": request.resource_version },
            "status": { "conditions": [condition] },
        }));
        let params = PatchParams::default();
        let patched = api.patch_approval(&request.name, &params, &patch);
        self.calls
            .with_timeout("answer a CSR".to_owned(), patched)
            .await
            .map_err(Error::Guest)
            .map(drop)
    }
}

fn convert(object: CertificateSigningRequest) -> Option<CertificateRequest> {
    let conditions = object
        .status
        .and_then(|status| status.conditions)
        .unwrap_or_default();
    let (spec, mut request) = (object.spec, CertificateRequest::default());
    let is_node = spec
        .groups
        .iter()
        .flatten()
        .any(|group| group == "system:nodes");
    request.name = object.metadata.name?;
    request.resource_version = object.metadata.resource_version?;
    request.node = spec
        .username?
        .strip_prefix("system:node:")
        .filter(|_| is_node)
        .map(str::to_owned);
    request.identity = RequestedIdentity::from_pem(&String::from_utf8_lossy(&spec.request.0)).ok();
    request.approved = !conditions.is_empty();
    // The name goes into a URL, and Kubernetes does not restrict it.
    let is_plain = request
        .name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte));
    (is_plain
        && conditions
            .iter()
            .all(|condition| condition.type_ == "Approved"))
    .then_some(request)
}
