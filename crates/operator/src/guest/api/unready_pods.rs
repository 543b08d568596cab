//! Takes the Pods of a Node out of their Services.

use futures::StreamExt;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::GuestApi;
use crate::error::Error;

/// More than a kubelet runs by default. The Node's controller marks any others.
const MAX_PODS: u32 = 500;
const PARALLEL: usize = 16;

impl GuestApi<'_> {
    /// Sets the condition Ready of the Node's Pods to False. A kubelet that runs sets it back.
    pub(crate) async fn mark_pods_unready(&self, node: &str, now: Timestamp) -> Result<(), Error> {
        let client = &self.client().await?;
        let fields = format!("spec.nodeName={node},status.phase=Running");
        let (api, params) = (
            Api::<Pod>::all(client.clone()),
            ListParams::default().fields(&fields).limit(MAX_PODS),
        );
        let pods = self
            .calls
            .with_timeout("list Pods".to_owned(), api.list_metadata(&params));
        let mark = |pod: kube::core::PartialObjectMeta<Pod>| async move {
            let condition = json!({
                "type": "Ready", "status": "False", "reason": "HostUnreachable",
                "message": "The machine's host does not answer, and its kubelet renews no Lease",
                "lastTransitionTime": format!("{now:.0}"),
            });
            let patch = Patch::Strategic(
                json!({ "metadata": { "uid": pod.uid() }, "status": { "conditions": [condition] } }),
            );
            let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
            let (name, params) = (pod.name_any(), PatchParams::default());
            let call = format!("patch the status of Pod {name}");
            let result = self
                .calls
                .with_timeout(call, api.patch_status(&name, &params, &patch))
                .await;
            result.err().filter(|error| !error.is_not_found())
        };
        let pods = pods.await.map_err(Error::Guest)?;
        let results = futures::stream::iter(pods)
            .map(mark)
            .buffer_unordered(PARALLEL);
        // One Pod that a webhook guards must not keep the others in their Services.
        let errors: Vec<_> = results.collect().await;
        errors
            .into_iter()
            .flatten()
            .next()
            .map_or(Ok(()), |error| Err(Error::Guest(error)))
    }
}
