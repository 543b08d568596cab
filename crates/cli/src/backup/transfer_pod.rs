//! A temporary Pod that the plugin reaches through the API server's proxy.

use anyhow::{Context as _, Result, bail};
use guestcluster_planner::features::backup::pod::TRANSFER_PORT;
use guestcluster_planner::features::backup::{blocked, outcome};
use guestcluster_planner::model::pod_ids::PodIds;
use guestcluster_planner::model::site::helper_pods::HelperPods;
use http::{Method, StatusCode};
use k8s_openapi::api::core::v1::{Namespace, Pod, PodStatus};
use kube::api::{DeleteParams, DynamicObject, PostParams};
use kube::client::Body;
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

use super::POLL_INTERVAL;
use crate::check::{OPERATOR, flag_values};
use crate::connection::{dynamic, is_forbidden, list, server_error};

/// Five minutes.
const MAX_POLLS: usize = 600;

/// Returns the operator's Deployments, or none if the user may not read them.
pub(super) async fn operators(client: &Client) -> Vec<DynamicObject> {
    let deployments = dynamic(client, None, ("apps/v1", "Deployment"));
    list(deployments, Some(OPERATOR)).await.unwrap_or_default()
}

pub(super) struct TransferPod {
    pods: Api<Pod>,
    pub name: String,
}

impl TransferPod {
    /// Creates the Pod, calls `work`, and deletes the Pod. `site` defaults to the operator's.
    pub async fn run(
        client: &Client,
        mut pod: Value,
        site: Option<HelperPods>,
        work: impl AsyncFnOnce(&Self) -> Result<()>,
    ) -> Result<()> {
        let site = match site {
            None => flag_values(&operators(client).await, "--helper-pods=")
                .pop()
                .and_then(|own| own.parse().ok()),
            given => given,
        };
        site.unwrap_or_default().apply(&mut pod);
        let namespace = pod["metadata"]["namespace"].as_str().unwrap_or_default();
        let pods = Api::<Pod>::namespaced(client.clone(), namespace);
        // Users who cannot read the Namespace get the default IDs.
        let namespace = Api::<Namespace>::all(client.clone())
            .get(namespace)
            .await
            .unwrap_or_default();
        if let Some(ids) = PodIds::of_namespace(namespace.annotations()) {
            ids.apply(&mut pod["spec"]);
        }
        let name = match pods
            .create(&PostParams::default(), &serde_json::from_value(pod)?)
            .await
        {
            Err(error) if is_forbidden(&error) => {
                let advice = "the transfer needs a Pod: if you may create none, ask an administrator to run this";
                return Err(server_error(error).context(advice));
            }
            created => created?.name_any(),
        };
        let this = Self { pods, name };
        let result = work(&this).await;
        if let Err(error) = this.pods.delete(&this.name, &DeleteParams::default()).await {
            eprintln!(
                "warning: cannot delete Pod {}: {}",
                this.name,
                crate::output::describe(&error.into())
            );
        }
        result
    }

    /// Repeats a request until the Pod serves it.
    pub async fn send(&self, method: Method, path: &str, body: &[u8]) -> Result<Body> {
        let url = format!(
            "{}/{}:{TRANSFER_PORT}/proxy/{path}",
            self.pods.resource_url(),
            self.name
        );
        let (client, mut cause) = (self.pods.clone().into_client(), String::new());
        for _ in 0..MAX_POLLS {
            cause = if let Some(waiting) = blocked(&self.status().await?) {
                waiting
            } else {
                // With the length, no proxy encodes the body in chunks.
                let request = http::Request::builder()
                    .method(&method)
                    .uri(&url)
                    .header(http::header::CONTENT_LENGTH, body.len());
                let response = client.send(request.body(body.to_vec().into())?).await;
                let response = response
                    .context("the API server cannot reach the Pod: check NetworkPolicies")?;
                match response.status() {
                    StatusCode::OK => return Ok(response.into_body()),
                    StatusCode::FORBIDDEN => bail!("this needs permission for pods/proxy"),
                    other => format!("the API server's proxy returned {other}"),
                }
            };
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("Pod {} does not answer: {cause}", self.name)
    }

    pub async fn succeeded(&self) -> Result<()> {
        for _ in 0..MAX_POLLS {
            if outcome(&self.status().await?).is_some() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("Pod {} does not finish", self.name)
    }

    async fn status(&self) -> Result<PodStatus> {
        let status = self.pods.get(&self.name).await?.status.unwrap_or_default();
        if let Some(Err(error)) = outcome(&status) {
            bail!("Pod {} failed: {error}", self.name);
        }
        Ok(status)
    }
}
