//! Gives Pods without a controller Kubernetes' usual five minutes on an unreachable Node.

use guestcluster_api::defaults::TOLERATION_FLAG;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::GuestApi;
use super::drain::{MIRROR_POD_ANNOTATION, controller, on_node};
use super::list::Lister;
use crate::error::Error;

const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const USUAL_SECONDS: u32 = 300;

impl GuestApi<'_> {
    /// Extends the toleration that the API server has given them.
    pub async fn keep_standalone_pods(&self, node: &str) -> Result<(), Error> {
        let client = self.client().await?;
        let all = &Api::<Pod>::all(client.clone());
        let fetch = |params| async move {
            let page = all.list_metadata(&params).await?;
            let standalone = page.iter().filter(|pod| {
                controller(&pod.metadata).is_none()
                    && !pod.annotations().contains_key(MIRROR_POD_ANNOTATION)
            });
            let names = standalone.map(|pod| (pod.namespace().unwrap_or_default(), pod.name_any()));
            Ok((names.collect(), page.metadata))
        };
        let (lister, call) = (Lister::new(self.calls, 1), format!("list Pods on {node}"));
        let mut outcome = Ok(());
        for (namespace, name) in lister.list_all(&call, on_node(node), fetch).await? {
            // One Pod that a webhook guards must not cost the others.
            let api = Api::namespaced(client.clone(), &namespace);
            outcome = outcome.and(self.extend_toleration(&api, &name).await);
        }
        outcome
    }

    async fn extend_toleration(&self, api: &Api<Pod>, name: &str) -> Result<(), Error> {
        let pod = self.calls.read(api, name).await.map_err(Error::Guest)?;
        let tolerations = pod.and_then(|pod| pod.spec?.tolerations);
        let short = tolerations.iter().flatten().enumerate().find(|(_, own)| {
            own.key.as_deref() == Some(UNREACHABLE)
                && own.toleration_seconds == TOLERATION_FLAG.1.parse().ok()
        });
        let Some((index, toleration)) = short else {
            return Ok(());
        };
        let path = format!("/spec/tolerations/{index}");
        let patch = json!([
            { "op": "test", "path": path, "value": toleration },
            { "op": "replace", "path": format!("{path}/tolerationSeconds"), "value": USUAL_SECONDS },
        ]);
        let patched = self.calls.patch(api, name, patch).await;
        patched.map(drop).map_err(Error::Guest)
    }
}
