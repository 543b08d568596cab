//! Finds out whether a drain can finish, without changing the guest.
//!
//! A Pod is stranded if every other Node is cordoned, not ready, or has a taint that the Pod does not
//! tolerate. Only a drain that strands Pods is held back. Elsewhere the cordon may be what lifts a
//! budget, as it does when a database's operator moves its primary.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use guestcluster_api::spec::Taint;
use guestcluster_planner::facts::node_update::parse_taint;
use guestcluster_planner::model::observed::{GuestNode, GuestPod};
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, Resource, ResourceExt};
use tokio::time::timeout;

use super::budgets::Budget;
use super::{GuestApi, Lister, NodeFilter, controller, guest_pod, is_evictable, on_node};
use crate::error::Error;
use crate::guest::api::returning_pods::{CORDON_TAINT, SlimPod};

/// Each check lists a Node's Pods, and a guest may have cordoned hundreds.
const MAX_CHECKED_NODES: usize = 5;
const PARALLEL_DRY_RUNS: usize = 8;
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(15);

type Nodes = BTreeMap<String, GuestNode>;

/// What a drain of a Node would meet.
#[derive(Debug, Default)]
pub struct DrainPreview {
    /// What would block it.
    pub blocker: Option<String>,
    /// It would leave Pods without a Node.
    pub strands_pods: bool,
    /// The Pods that no controller would recreate, as `namespace/name`.
    pub unmanaged_pods: Vec<String>,
}

/// A Pod that the drain would evict.
#[derive(Debug)]
struct Evictee {
    pod: GuestPod,
    has_controller: bool,
    is_stranded: bool,
    is_ready: bool,
    /// Indices of the budgets that its eviction is checked against.
    budgets: Vec<usize>,
}

impl GuestApi<'_> {
    /// Predicts the drain of a Node. With `has_successor`, a Node like it joins first.
    pub async fn preview_drain(
        &self,
        node: &str,
        has_successor: bool,
    ) -> Result<DrainPreview, Error> {
        let client = self.client().await?;
        let nodes = self.nodes(&client, &NodeFilter::all()).await?;
        let budgets = self.budgets(&client).await?;
        let mut pods = self.evictees(&client, node, &nodes, &budgets).await?;
        for pod in &mut pods {
            pod.is_stranded &= !has_successor;
        }
        let unmanaged = pods.iter().filter(|own| !own.has_controller);
        let mut preview = DrainPreview {
            blocker: None,
            strands_pods: pods.iter().any(|own| own.is_stranded),
            unmanaged_pods: unmanaged
                .map(|own| format!("{}/{}", own.pod.namespace, own.pod.name))
                .collect(),
        };
        // Such a Node is not drained.
        if nodes.get(node).is_none_or(|node| !node.ready) {
            return Ok(preview);
        }
        preview.blocker = blocker(&pods, &budgets);
        if preview.blocker.is_none() {
            let pods = pods.into_iter().map(|own| own.pod).collect();
            preview.blocker = GuestPod::eviction_errors(&self.refused_in_dry_run(pods).await?);
        }
        Ok(preview)
    }

    /// Returns the Pods to evict now. If some must go last, those that would be refused go alone. They
    /// still get a real request, on which a webhook may act.
    pub async fn next_evictions(&self, pods: &[GuestPod]) -> Result<Vec<GuestPod>, Error> {
        if pods.iter().any(|pod| pod.goes_last) {
            // Behind a slow webhook, the real evictions need the time.
            let dry_runs = timeout(DRY_RUN_TIMEOUT, self.refused_in_dry_run(pods.to_vec()));
            let refused = dry_runs.await.unwrap_or_else(|_elapsed| Ok(Vec::new()))?;
            if !refused.is_empty() {
                return Ok(refused);
            }
        }
        Ok(pods.to_vec())
    }

    /// A dry run also asks the guest's admission policies and webhooks.
    async fn refused_in_dry_run(&self, pods: Vec<GuestPod>) -> Result<Vec<GuestPod>, Error> {
        let dry_runs = futures::stream::iter(pods).map(|pod| async move {
            let refused = self.post_eviction(&pod, "?dryRun=All").await?;
            Ok::<_, Error>(GuestPod { refused, ..pod })
        });
        let mut pods: Vec<_> = dry_runs.buffered(PARALLEL_DRY_RUNS).try_collect().await?;
        pods.retain(|pod| pod.refused.is_some());
        Ok(pods)
    }

    /// Sets [`GuestNode::drain_blocker`]. That takes no request while each Node has a substitute. A
    /// drain that has begun is not judged again, because its own evictions use up the budgets.
    pub(in crate::guest::api) async fn with_drain_blockers(
        &self,
        client: &Client,
        mut nodes: Nodes,
        filter: &NodeFilter,
    ) -> Nodes {
        let machines = nodes
            .iter()
            .filter(|(name, node)| node.ready && filter.has_machine(name, node));
        let mut last: Vec<_> = machines
            .filter(|(name, node)| node.drained_since.is_none() && !has_substitute(name, &nodes))
            .collect();
        last.sort_by_key(|(_, node)| node.unschedulable);
        let last = last.into_iter().take(MAX_CHECKED_NODES);
        let last: Vec<String> = last.map(|(name, _)| name.clone()).collect();
        for name in last {
            let checked = Box::pin(self.stranding_blocker(client, &name, &nodes)).await;
            let blocker = checked
                .unwrap_or_else(|error| Some(format!("a failed check: {}", error.explain())));
            nodes
                .entry(name)
                .and_modify(|node| node.drain_blocker = blocker);
        }
        nodes
    }

    async fn stranding_blocker(
        &self,
        client: &Client,
        node: &str,
        nodes: &Nodes,
    ) -> Result<Option<String>, Error> {
        let budgets = self.budgets(client).await?;
        if budgets.is_empty() {
            return Ok(None);
        }
        let pods = self.evictees(client, node, nodes, &budgets).await?;
        let Some(cause) = stranding(&pods, &budgets) else {
            return Ok(None);
        };
        // Users may have joined Nodes of their own.
        let all = self.nodes(client, &NodeFilter::all()).await?;
        if all.keys().eq(nodes.keys()) {
            return Ok(Some(cause));
        }
        let pods = self.evictees(client, node, &all, &budgets).await?;
        Ok(stranding(&pods, &budgets))
    }

    async fn evictees(
        &self,
        client: &Client,
        node: &str,
        nodes: &Nodes,
        budgets: &[Budget],
    ) -> Result<Vec<Evictee>, Error> {
        let (api, targets) = (
            &Api::<SlimPod>::all(client.clone()),
            &targets(node, nodes).collect::<Vec<_>>(),
        );
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            let pods = page.items.iter().filter(|pod| {
                is_evictable(pod.meta(), Timestamp::MAX) && pod.meta().deletion_timestamp.is_none()
            });
            let pods = pods.map(|pod| Evictee::of(pod, targets, budgets));
            Ok((pods.collect(), page.metadata))
        };
        let call = format!("list Pods on {node}");
        Lister::new(self.calls, 1)
            .list_all(&call, on_node(node), fetch)
            .await
    }
}

impl Evictee {
    fn of(object: &SlimPod, targets: &[Vec<Taint>], budgets: &[Budget]) -> Self {
        let (pod, status) = (guest_pod(object.meta()), &object.status);
        let fits = |taints: &Vec<Taint>| taints.iter().all(|taint| object.tolerates(taint));
        let covers = |index: &usize| {
            status.phase != "Pending" && budgets[*index].covers(&pod.namespace, object.labels())
        };
        Self {
            has_controller: controller(object.meta()).is_some(),
            is_stranded: !object.evades_cordon() && !targets.iter().any(fits),
            is_ready: status
                .conditions
                .iter()
                .any(|c| c.type_ == "Ready" && c.status == "True"),
            budgets: (0..budgets.len()).filter(covers).collect(),
            pod,
        }
    }
}

/// Returns the taints that keep Pods off a Node, besides its cordon.
fn taints(node: &GuestNode) -> Vec<Taint> {
    let all = node.full_taints.iter().filter_map(|text| parse_taint(text));
    all.filter(|taint| taint.effect != "PreferNoSchedule" && taint.key != CORDON_TAINT)
        .collect()
}

/// Returns the taints of each other Node that takes Pods.
fn targets(name: &str, nodes: &Nodes) -> impl Iterator<Item = Vec<Taint>> {
    let others = nodes
        .iter()
        .filter(move |(other, node)| *other != name && node.ready && !node.unschedulable);
    others.map(|(_, node)| taints(node))
}

/// Returns whether another Node takes every Pod that this one does.
pub(super) fn has_substitute(name: &str, nodes: &Nodes) -> bool {
    let own = nodes.get(name).map_or_default(taints);
    targets(name, nodes).any(|other| other.iter().all(|taint| own.contains(taint)))
}

/// Follows the rules of the Eviction API. A budget recovers only from evictions whose Pods start again.
fn blocker(pods: &[Evictee], budgets: &[Budget]) -> Option<String> {
    if let Some(Evictee { pod, .. }) = pods.iter().find(|own| own.budgets.len() > 1) {
        return Some(format!(
            "{}/{}, which has more than one disruption budget",
            pod.namespace, pod.name
        ));
    }
    let (_, budget) = budgets.iter().enumerate().find(|(index, budget)| {
        let mut counted = pods
            .iter()
            .filter(|own| own.budgets == [*index] && (own.is_ready || !budget.exempts_unready));
        match budget.allowed {
            0 => counted.next().is_some(),
            allowed => counted.filter(|own| own.is_stranded).count() > allowed,
        }
    })?;
    Some(format!(
        "the disruption budget {} in namespace {}, which does not allow evicting all its Pods on this Node",
        budget.name, budget.namespace
    ))
}

fn stranding(pods: &[Evictee], budgets: &[Budget]) -> Option<String> {
    let cause = blocker(pods, budgets).filter(|_| pods.iter().any(|own| own.is_stranded))?;
    Some(format!(
        "{cause}. No other Node takes its Pods, so none is evicted: add a worker, relax the budget, or set a drain timeout"
    ))
}
