//! Reads the result of the MTU check.

use guestcluster_planner::manifests::mtu::CHECK;
use guestcluster_planner::model::mtu::Measurement;
use guestcluster_planner::model::observed::{Observed, Probe};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};

use super::GuestApi;
use super::components::{MAX_MESSAGE_CHARS, MAX_PODS, SYSTEM};
use crate::error::Error;

impl GuestApi<'_> {
    /// Returns [`Probe::NotProbed`] while the check is starting.
    pub(crate) async fn probe_mtu(&self, observed: &Observed) -> Probe<Measurement> {
        self.read_mtu(observed)
            .await
            .unwrap_or_else(|error| failure(&error.explain()))
    }

    async fn read_mtu(&self, observed: &Observed) -> Result<Probe<Measurement>, Error> {
        let (client, selector) = (self.client().await?, format!("k8s-app={CHECK}"));
        if let Some(pod) = self.pod_failure(&client, SYSTEM, &selector).await? {
            return Ok(failure(&pod.message));
        }
        let api = Api::<Pod>::namespaced(client, SYSTEM);
        let params = ListParams::default()
            .labels(&selector)
            .fields("status.phase=Running")
            .limit(MAX_PODS);
        let pods = self
            .calls
            .with_timeout("list Pods".to_owned(), api.list(&params))
            .await
            .map_err(Error::Guest)?;
        let live = pods
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none());
        let Some(name) = live
            .max_by_key(|pod| pod.creation_timestamp())
            .map(ResourceExt::name_any)
        else {
            return Ok(Probe::NotProbed);
        };
        let params = LogParams {
            tail_lines: Some(1),
            ..LogParams::default()
        };
        let line = self
            .calls
            .with_timeout(format!("read the log of {name}"), api.logs(&name, &params))
            .await
            .map_err(Error::Guest)?;
        Ok(Measurement::parse(&line, observed).map_or(Probe::NotProbed, Probe::Known))
    }
}

fn failure(message: &str) -> Probe<Measurement> {
    Probe::Unreachable(message.chars().take(MAX_MESSAGE_CHARS).collect())
}
