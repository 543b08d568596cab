//! Asks a guest's API server which running Pods the `baseline` level would refuse.
//!
//! A dry run of the label that enforces it warns of them, unless that level applies already.

use futures::{StreamExt, TryStreamExt};
use http::header::WARNING;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::Request;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
const PARALLEL: usize = 8;
const MAX_WARNING_CHARS: usize = 200;

/// Returns entries such as `shop/agent-x7 (and 2 other pods): host namespaces`.
pub(super) async fn refused_pods(
    guest: &GuestApi<'_>,
    machines: usize,
) -> Result<Vec<String>, Error> {
    let client = &guest.client().await?;
    let api = &Api::<Namespace>::all(client.clone());
    let params = ListParams::default()
        .labels(&format!("!{ENFORCE}"))
        .limit(500);
    let params = params.fields("metadata.name!=kube-system,status.phase=Active");
    let fetch = |params| async move {
        let page = api.list_metadata(&params).await?;
        Ok((
            page.items.iter().map(ResourceExt::name_any).collect(),
            page.metadata,
        ))
    };
    let mut lister = Lister::new(guest.calls, machines);
    let names: Vec<String> =
        with_probe_timeout(lister.list_all("list Namespaces", params, fetch)).await?;
    let check = |name: String| async move {
        let call = format!("label Namespace {name} in a dry run");
        match guest.calls.with_timeout(call, dry_run(client, &name)).await {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            result => result.map_err(Error::Guest),
        }
    };
    futures::stream::iter(names)
        .map(check)
        .buffered(PARALLEL)
        .try_concat()
        .await
}

async fn dry_run(client: &Client, namespace: &str) -> kube::Result<Vec<String>> {
    let patch = Patch::Merge(json!({ "metadata": { "labels": { ENFORCE: "baseline" } } }));
    let request = Request::new("/api/v1/namespaces").patch(
        namespace,
        &PatchParams::default().dry_run(),
        &patch,
    );
    let response = client
        .send(request.map_err(kube::Error::BuildRequest)?.map(Into::into))
        .await?;
    let (head, body) = response.into_parts();
    if !head.status.is_success() {
        let status = serde_json::from_slice(&body.collect_bytes().await?);
        return Err(status.map_or_else(kube::Error::SerdeError, kube::Error::Api));
    }
    let warnings = head.headers.get_all(WARNING).into_iter();
    Ok(pods_in(
        namespace,
        warnings.filter_map(|own| own.to_str().ok()),
    ))
}

/// The Pods follow a heading. Other warnings may come from the guest's webhooks.
fn pods_in<'a>(namespace: &str, warnings: impl Iterator<Item = &'a str>) -> Vec<String> {
    let texts = warnings.map(|own| own.trim_start_matches("299 - ").trim_matches('"'));
    let pods = texts
        .skip_while(|own| !own.contains("violate the new PodSecurity"))
        .skip(1);
    pods.map(|own| format!("{namespace}/{own:.MAX_WARNING_CHARS$}"))
        .collect()
}
