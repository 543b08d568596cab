//! A guest's certificate requests and NetworkPolicies.

use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_pki::RequestedIdentity;
use guestcluster_planner::model::observed::Vm;
use guestcluster_planner::model::security::CertificateRequest;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;

use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};
use crate::mutex::lock;

pub(super) async fn has_network_policies(guest: &GuestApi<'_>) -> Result<bool, Error> {
    let (api, params) = (
        Api::<NetworkPolicy>::all(guest.client().await?),
        ListParams::default().limit(1),
    );
    let page = guest.calls.with_timeout(
        "list NetworkPolicies".to_owned(),
        api.list_metadata(&params),
    );
    Ok(!page.await.map_err(Error::Guest)?.items.is_empty())
}

pub(super) async fn serving_requests(
    guest: &GuestApi<'_>,
    machines: &BTreeMap<String, Vm>,
) -> Result<Vec<CertificateRequest>, Error> {
    let api = &Api::<CertificateSigningRequest>::all(guest.client().await?);
    let params = ListParams::default()
        .fields("spec.signerName=kubernetes.io/kubelet-serving")
        .limit(200);
    // A denied kubelet leaves a hundred requests an hour, which must not fill the list's limit.
    let denied = &Mutex::new(BTreeMap::<String, CertificateRequest>::new());
    let fetch = |params| async move {
        let page = api.list(&params).await?;
        let mut requests: Vec<_> = page.items.into_iter().filter_map(convert).collect();
        let mut latest = lock(denied);
        for request in requests.extract_if(.., |request| request.denial.is_some()) {
            if let Some(node) = request
                .node
                .clone()
                .filter(|node| machines.contains_key(node))
                && latest
                    .get(&node)
                    .is_none_or(|other| other.created < request.created)
            {
                latest.insert(node, request);
            }
        }
        Ok((requests, page.metadata))
    };
    let lister = Lister::new(guest.calls, machines.len());
    let mut requests = with_probe_timeout(lister.list_all("list CSRs", params, fetch)).await?;
    requests.extend(lock(denied).values().cloned());
    Ok(requests)
}

/// Adds the condition `Approved` or `Denied`, unless the request has changed since it was judged.
pub(super) async fn answer_request(
    guest: &GuestApi<'_>,
    request: &CertificateRequest,
    type_: &str,
    message: &str,
) -> Result<(), Error> {
    let api = Api::<CertificateSigningRequest>::all(guest.client().await?);
    let condition = json!({ "type": type_, "status": "True", "reason": "GuestClusterOperator", "message": message });
    let patch = Patch::Merge(json!({
        "metadata": { "resourceVersion": request.resource_version },
        "status": { "conditions": [condition] },
    }));
    let params = PatchParams::default();
    let patched = api.patch_approval(&request.name, &params, &patch);
    guest
        .calls
        .with_timeout("answer a CSR".to_owned(), patched)
        .await
        .map_err(Error::Guest)
        .map(drop)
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
    request.created = object.metadata.creation_timestamp.map(|time| time.0);
    request.denial = conditions
        .iter()
        .find(|c| c.type_ == "Denied" || c.type_ == "Failed")
        .map(|c| format!("{:.400}", c.message.as_ref().unwrap_or(&c.type_)));
    if request.denial.is_some() {
        return Some(request).filter(|request| request.name.len() <= 253);
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_cause_of_a_denial_or_failure() {
        for (types, denial) in [
            (&["Approved"][..], None),
            (&["Denied"], Some("why")),
            (&["Approved", "Failed"], Some("why")),
        ] {
            let conditions = types
                .iter()
                .map(|type_| json!({ "type": type_, "status": "True", "message": "why" }));
            let object = json!({
                "metadata": { "name": "a", "resourceVersion": "1" },
                "spec": { "request": "", "signerName": "s", "username": "system:node:n", "groups": ["system:nodes"] },
                "status": { "conditions": conditions.collect::<Vec<_>>() },
            });
            let request = convert(serde_json::from_value(object).unwrap()).unwrap();
            assert_eq!(
                (request.approved, request.denial.as_deref()),
                (denial.is_none(), denial)
            );
        }
    }
}
