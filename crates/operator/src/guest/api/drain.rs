//! Cordons, drains and deletes guest Nodes.

mod budgets;
mod check;

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use guestcluster_api::labels;
use guestcluster_api::quoted::quote;
use guestcluster_planner::model::observed::{GuestNode, GuestPod};
use guestcluster_planner::model::time::after;
use guestcluster_runtime::error::{Class, Classify, Error as CallError};
use http::Request;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, ListParams, ObjectMeta, Preconditions};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use super::list::Lister;
use super::nodes::NodeFilter;
use super::returning_pods;
use super::slim::{SlimNode, guest_node};
use crate::error::Error;
use crate::json_pointer;
pub use check::DrainPreview;

/// Terminated Pods need no eviction.
const ACTIVE_PODS: &str = "status.phase!=Succeeded,status.phase!=Failed";
/// Above the usual maxPods, because only the first page uses the API server's index by Node.
const PAGE_SIZE: u32 = 256;
/// A probe that runs out of time stops all drains, and the next has as many Nodes to list.
const PARALLEL_LISTS: usize = 8;
/// Marks the mirror of a static Pod, which only the kubelet can stop.
pub(super) const MIRROR_POD_ANNOTATION: &str = "kubernetes.io/config.mirror";
/// A Pod that was created this long after a drain began has evaded the cordon, whatever its spec. The
/// margin allows for the guest's clock.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(30);

impl GuestApi<'_> {
    /// Lists the Pods to evict from each draining Node.
    pub(super) async fn pods_to_evict(
        &self,
        client: &Client,
        nodes: &BTreeMap<String, GuestNode>,
        filter: &NodeFilter,
    ) -> Result<BTreeMap<String, Vec<GuestPod>>, Error> {
        let api = &Api::<Pod>::all(client.clone());
        let lister = &Lister::new(self.calls, filter.machines());
        let drained = nodes
            .iter()
            .filter(|(name, node)| filter.has_machine(name, node))
            .filter_map(|(name, n)| Some((name.clone(), n.drained_since?)));
        let list = |(name, since): (String, Timestamp)| async move {
            let params = on_node(&name);
            let cutoff = after(since, CLOCK_SKEW);
            let fetch = |params| async move {
                let page = api.list_metadata(&params).await?;
                let pods = page.items.into_iter().map(|pod| pod.metadata);
                let pods = pods.filter(|pod| is_evictable(pod, cutoff)).map(|pod| {
                    (
                        guest_pod(&pod),
                        returning_pods::may_be_one(&pod, since),
                        controller(&pod)
                            .is_none()
                            .then(|| pod.labels.unwrap_or_default()),
                    )
                });
                Ok((pods.collect(), page.metadata))
            };
            let call = format!("list Pods on {name}");
            let mut pods = lister.list_all(&call, params.clone(), fetch).await?;
            // Specs are large, and seldom needed.
            if pods.iter().any(|(_, is_new, _)| *is_new) {
                let fetch = |params| returning_pods::page(client, params);
                let returning = lister.list_all(&call, params, fetch).await?;
                pods.retain(|(pod, is_new, _)| !(*is_new && returning.contains(&pod.uid)));
            }
            Ok::<_, Error>((name, pods))
        };
        let lists = stream::iter(drained.collect::<Vec<_>>()).map(list);
        let lists: Vec<_> = lists.buffered(PARALLEL_LISTS).try_collect().await?;
        let (mut found, mut budgets) = (BTreeMap::new(), None);
        for (name, pods) in lists {
            if budgets.is_none() && pods.iter().any(|(.., labels)| labels.is_some()) {
                budgets = Some(self.budgets(client).await?);
            }
            let goes_last = !check::has_substitute(&name, nodes);
            let pods = pods.into_iter().map(|(pod, _, labels)| {
                let mut budgets = budgets.iter().flatten();
                let standalone = labels
                    .is_some_and(|labels| !budgets.any(|own| own.covers(&pod.namespace, &labels)));
                GuestPod {
                    standalone,
                    goes_last,
                    ..pod
                }
            });
            found.insert(name, pods.collect());
        }
        Ok(found)
    }

    /// Cordons a Node and records the drain's start time. `None` undoes both.
    pub async fn set_drain(
        &self,
        name: &str,
        uid: &str,
        since: Option<Timestamp>,
    ) -> Result<(), Error> {
        let api = Api::<SlimNode>::all(self.client().await?);
        let node = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let node = node.ok_or_else(|| Error::Gone(format!("the guest has no Node {name}")))?;
        let patch = drain_patch(&node, uid, since);
        let patched = self.calls.patch(&api, name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }

    /// Evicts a Pod, returning the reason if denied. A deleted or replaced Pod counts as evicted.
    pub(crate) async fn evict(&self, pod: &GuestPod) -> Result<Option<String>, Error> {
        self.post_eviction(pod, "").await
    }

    async fn post_eviction(&self, pod: &GuestPod, query: &str) -> Result<Option<String>, Error> {
        let client = self.client().await?;
        let path = format!(
            "/api/v1/namespaces/{}/pods/{}/eviction{query}",
            pod.namespace, pod.name
        );
        let request = Request::post(path)
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(eviction(pod).to_string().into_bytes())
            .map_err(|error| Error::Malformed(error.to_string()))?;
        let call = format!("evict Pod {}/{}", pod.namespace, pod.name);
        let response = client.request::<Value>(request);
        match self.calls.with_timeout(call, response).await {
            Ok(_) => Ok(None),
            Err(CallError::Kube {
                source: kube::Error::Api(status),
                ..
            }) if is_denial(status.code) => Ok(Some(denial_message(&status))),
            Err(error) if error.is_not_found() || error.class() == Class::Conflict => Ok(None),
            Err(error) => Err(Error::Guest(error)),
        }
    }

    /// Deletes the Node of a removed machine, then its DaemonSet Pods.
    pub(crate) async fn delete_node(&self, name: &str, uid: &str) -> Result<(), Error> {
        let client = self.client().await?;
        let api = Api::<Node>::all(client.clone());
        let params = with_uid(Some(uid.to_owned()));
        let call = format!("delete Node {name}");
        match self
            .calls
            .with_timeout(call, api.delete(name, &params))
            .await
        {
            Ok(deleted) if deleted.is_right() => {}
            // A finalizer keeps the Node, so its DaemonSets would recreate their Pods.
            Ok(_) => return Ok(()),
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => return Err(Error::Guest(error)),
        }
        let call = format!("delete the DaemonSet Pods of {name}");
        let deletion = delete_daemon_set_pods(&client, name);
        if let Err(error) = self.calls.with_timeout(call, deletion).await {
            tracing::debug!(%error, "leaving Pods to the guest's garbage collector");
        }
        Ok(())
    }
}

/// Kubernetes collects the Pods of a deleted Node after 40 to 60 s. Until then, one that is not
/// ready holds up its DaemonSet's rollout. Other Pods are left to it, because Jobs read the
/// condition that it sets.
async fn delete_daemon_set_pods(client: &Client, node: &str) -> kube::Result<()> {
    let selector = format!("spec.nodeName={node}");
    let params = ListParams::default().fields(&selector).limit(PAGE_SIZE);
    let pods = Api::<Pod>::all(client.clone());
    let pods = pods.list_metadata(&params).await?;
    let mut outcome = Ok(());
    for pod in pods.iter().filter(|pod| is_of_daemon_set(&pod.metadata)) {
        let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        let params = with_uid(pod.uid()).grace_period(0);
        outcome = outcome.and(api.delete(&pod.name_any(), &params).await.map(drop));
    }
    outcome
}

fn with_uid(uid: Option<String>) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid,
        resource_version: None,
    })
}

/// kube's `evict` misspells `deleteOptions`, so the server ignores the UID precondition and could
/// evict a recreated StatefulSet Pod.
fn eviction(pod: &GuestPod) -> Value {
    json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "name": pod.name, "namespace": pod.namespace },
        "deleteOptions": { "preconditions": { "uid": pod.uid } },
    })
}

pub(super) fn on_node(name: &str) -> ListParams {
    let selector = format!("spec.nodeName={name},{ACTIVE_PODS}");
    ListParams::default().fields(&selector).limit(PAGE_SIZE)
}

/// Returns the kind of the Pod's controller.
pub(super) fn controller(pod: &ObjectMeta) -> Option<&str> {
    let mut owners = pod.owner_references.iter().flatten();
    Some(&owners.find(|owner| owner.controller == Some(true))?.kind)
}

fn is_of_daemon_set(pod: &ObjectMeta) -> bool {
    controller(pod) == Some("DaemonSet")
}

fn is_evictable(pod: &ObjectMeta, cutoff: Timestamp) -> bool {
    let is_late = pod
        .creation_timestamp
        .iter()
        .any(|created| created.0 > cutoff);
    let is_mirror = pod
        .annotations
        .iter()
        .any(|all| all.contains_key(MIRROR_POD_ANNOTATION));
    !is_late && !is_of_daemon_set(pod) && !is_mirror
}

fn guest_pod(pod: &ObjectMeta) -> GuestPod {
    GuestPod {
        namespace: pod.namespace.clone().unwrap_or_default(),
        name: pod.name.clone().unwrap_or_default(),
        uid: pod.uid.clone().unwrap_or_default(),
        deleting: pod.deletion_timestamp.is_some(),
        due: true,
        ..GuestPod::default()
    }
}

/// Returns whether the code concerns the Pod rather than the server. A Pod with two
/// PodDisruptionBudgets gets 500, and webhooks choose their own code.
const fn is_denial(code: u16) -> bool {
    matches!(code, 400 | 403 | 422 | 429 | 500)
}

/// Prefers the causes, which name the PodDisruptionBudget, over the message.
fn denial_message(status: &kube::core::Status) -> String {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let messages: Vec<&str> = causes.map(|cause| cause.message.as_str()).collect();
    if messages.is_empty() {
        quote(&status.message)
    } else {
        messages.join("; ")
    }
}

/// A cordon that was there before the drain is still there after it.
fn drain_patch(node: &SlimNode, uid: &str, since: Option<Timestamp>) -> Value {
    let has = |key| node.annotations().contains_key(key);
    let add = |key, value: &str| json!({ "op": "add", "path": json_pointer::annotation(key), "value": value });
    let remove =
        |key| has(key).then(|| json!({ "op": "remove", "path": json_pointer::annotation(key) }));
    let cordon =
        |value: bool| json!({ "op": "add", "path": "/spec/unschedulable", "value": value });
    let is_cordoned = guest_node(node.clone()).unschedulable;
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": uid })];
    if let Some(since) = since {
        if node.meta().annotations.is_none() {
            ops.push(json!({ "op": "add", "path": "/metadata/annotations", "value": {} }));
        }
        // Keep the start time of an ongoing drain.
        if !has(labels::NODE_DRAIN) {
            ops.push(add(labels::NODE_DRAIN, &since.to_string()));
            ops.extend(is_cordoned.then(|| add(labels::NODE_WAS_CORDONED, "true")));
        }
        if !is_cordoned {
            ops.extend(remove(labels::NODE_WAS_CORDONED));
        }
        ops.push(cordon(true));
    } else if has(labels::NODE_DRAIN) {
        let marks = [
            labels::NODE_DRAIN,
            labels::NODE_WAS_CORDONED,
            labels::NODE_DETACH,
        ];
        ops.extend(marks.into_iter().filter_map(remove));
        ops.extend((!has(labels::NODE_WAS_CORDONED)).then(|| cordon(false)));
    }
    Value::Array(ops)
}

#[cfg(test)]
mod tests;
