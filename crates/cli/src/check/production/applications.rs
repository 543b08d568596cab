//! Finds the workloads of a guest that a host failure or a drain stops.

use std::time::Duration;

use anyhow::{Context as _, Result};
use guestcluster_planner::model::resolved::ResolvedGuest;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::DynamicObject;
use kube::core::{Selector, SelectorExt};
use kube::{Api, Client, ResourceExt};

use crate::check::finding::{Outcome, Unknown, names};
use crate::connection::{dynamic, list};
use crate::{guests, output};

const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn read(client: &Client, guest: &ResolvedGuest) -> Outcome {
    let read = async {
        let client = guests::connect(client, guest).await?;
        let workloads = |kind| list(dynamic(&client, None, ("apps/v1", kind)), None);
        let (deployments, sets, budgets) = tokio::try_join!(
            workloads("Deployment"),
            workloads("StatefulSet"),
            list(Api::all(client.clone()), None)
        )?;
        Ok(evaluate(&[deployments, sets].concat(), &budgets))
    };
    let result: Result<_> = tokio::time::timeout(TIMEOUT, read)
        .await
        .context("the guest does not answer")
        .flatten();
    result.unwrap_or_else(|error| {
        Unknown::new(
            output::describe(&error),
            "run this where the guest's API is reachable, with permission to read its kubeconfig",
        )
        .into()
    })
}

pub(super) fn evaluate(workloads: &[DynamicObject], budgets: &[PodDisruptionBudget]) -> Outcome {
    let has_budget = |workload: &DynamicObject| {
        let labels = workload.data["spec"]["template"]["metadata"]["labels"].clone();
        let labels = serde_json::from_value(labels).unwrap_or_default();
        let own = budgets
            .iter()
            .filter(|own| own.metadata.namespace == workload.metadata.namespace);
        let mut selectors =
            own.filter_map(|own| Selector::try_from(own.spec.as_ref()?.selector.clone()?).ok());
        selectors.any(|selector| selector.matches(&labels))
    };
    let is_exposed = |workload: &&DynamicObject| match workload.data["spec"]["replicas"].as_u64() {
        _ if workload
            .namespace()
            .is_some_and(|own| own.starts_with("kube-")) =>
        {
            false
        }
        Some(0) => false,
        Some(2..) => !has_budget(workload),
        _ => true,
    };
    let exposed: Vec<_> = workloads.iter().filter(is_exposed).collect();
    if exposed.is_empty() {
        return Outcome::pass(
            "each Deployment and StatefulSet has two replicas and a PodDisruptionBudget",
        );
    }
    Outcome::warn(
        format!("a drain can stop {}", names(exposed)),
        "give each two replicas on different hosts, and a PodDisruptionBudget",
    )
}
