//! Cordons, drains and deletes guest Nodes.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_api::quoted::quote;
use guestcluster_planner::observed::{GuestNode, GuestPod};
use guestcluster_planner::time::after;
use guestcluster_shell::error::{Class, Classify, Error as CallError};
use http::Request;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use super::list::Lister;
use super::nodes::NodeFilter;
use super::returning_pods;
use super::slim::SlimNode;
use crate::error::Error;
use crate::json_pointer;

/// Terminated Pods need no eviction.
const ACTIVE_PODS: &str = "status.phase!=Succeeded,status.phase!=Failed";
/// Above the usual maxPods, because only the first page uses the API server's index by Node.
const PAGE_SIZE: u32 = 256;
/// Marks the mirror of a static Pod, which only the kubelet can stop.
const MIRROR_POD_ANNOTATION: &str = "kubernetes.io/config.mirror";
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
        let mut lister = Lister::new(self.calls, filter.machines());
        let mut found = BTreeMap::new();
        let drained = nodes
            .iter()
            .filter(|(name, node)| filter.has_machine(name, node))
            .filter_map(|(name, n)| Some((name, n.drained_since?)));
        for (name, since) in drained {
            let selector = format!("spec.nodeName={name},{ACTIVE_PODS}");
            let params = ListParams::default().fields(&selector).limit(PAGE_SIZE);
            let cutoff = after(since, CLOCK_SKEW);
            let fetch = |params| async move {
                let page = api.list_metadata(&params).await?;
                let evictable = page.items.iter().filter(|pod| is_evictable(pod, cutoff));
                let pods = evictable.map(|pod| {
                    (
                        guest_pod(pod),
                        returning_pods::may_be_one(&pod.metadata, since),
                    )
                });
                Ok((pods.collect(), page.metadata))
            };
            let call = format!("list Pods on {name}");
            let mut pods = lister.list_all(&call, params.clone(), fetch).await?;
            // Specs are large, and seldom needed.
            if pods.iter().any(|(_, is_new)| *is_new) {
                let fetch = |params| returning_pods::page(client, params);
                let returning = lister.list_all(&call, params, fetch).await?;
                pods.retain(|(pod, is_new)| !(*is_new && returning.contains(&pod.uid)));
            }
            found.insert(name.clone(), pods.into_iter().map(|(pod, _)| pod).collect());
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
    pub async fn evict(&self, pod: &GuestPod) -> Result<Option<String>, Error> {
        let client = self.client().await?;
        let path = format!(
            "/api/v1/namespaces/{}/pods/{}/eviction",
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
    pub async fn delete_node(&self, name: &str, uid: &str) -> Result<(), Error> {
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
    for pod in pods.iter().filter(|pod| is_of_daemon_set(pod)) {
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

fn is_of_daemon_set(pod: &PartialObjectMeta<Pod>) -> bool {
    let mut owners = pod.owner_references().iter();
    owners.any(|owner| owner.controller == Some(true) && owner.kind == "DaemonSet")
}

fn is_evictable(pod: &PartialObjectMeta<Pod>, cutoff: Timestamp) -> bool {
    let created = pod.creation_timestamp();
    let is_late = created.is_some_and(|created| created.0 > cutoff);
    !is_late && !is_of_daemon_set(pod) && !pod.annotations().contains_key(MIRROR_POD_ANNOTATION)
}

fn guest_pod(pod: &PartialObjectMeta<Pod>) -> GuestPod {
    GuestPod {
        namespace: pod.namespace().unwrap_or_default(),
        name: pod.name_any(),
        uid: pod.uid().unwrap_or_default(),
        deleting: pod.meta().deletion_timestamp.is_some(),
        refused: None,
        due: true,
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

fn drain_patch(node: &SlimNode, uid: &str, since: Option<Timestamp>) -> Value {
    let annotation = json_pointer::annotation(labels::NODE_DRAIN);
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": uid })];
    let marked = node.annotations().contains_key(labels::NODE_DRAIN);
    if let Some(since) = since {
        if node.meta().annotations.is_none() {
            ops.push(json!({ "op": "add", "path": "/metadata/annotations", "value": {} }));
        }
        // Keep the start time of an ongoing drain.
        if !marked {
            let value = since.to_string();
            ops.push(json!({ "op": "add", "path": annotation, "value": value }));
        }
        ops.push(json!({ "op": "add", "path": "/spec/unschedulable", "value": true }));
    } else {
        if marked {
            ops.push(json!({ "op": "remove", "path": annotation }));
        }
        ops.push(json!({ "op": "add", "path": "/spec/unschedulable", "value": false }));
    }
    Value::Array(ops)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(value: &Value) -> PartialObjectMeta<Pod> {
        serde_json::from_value(json!({ "metadata": value })).unwrap()
    }

    #[test]
    fn skips_daemon_set_and_mirror_pods() {
        let owned = |kind: &str| {
            let owner = json!({
                "apiVersion": "apps/v1", "kind": kind, "name": "o", "uid": "u", "controller": true,
            });
            pod(&json!({ "name": "p", "ownerReferences": [owner] }))
        };
        let now = Timestamp::UNIX_EPOCH;
        assert!(is_evictable(&owned("ReplicaSet"), now));
        assert!(!is_evictable(&owned("DaemonSet"), now));
        let mirror = json!({ "name": "p", "annotations": { MIRROR_POD_ANNOTATION: "hash" } });
        assert!(!is_evictable(&pod(&mirror), now));
    }

    #[test]
    fn skips_pods_created_after_cordon() {
        let tolerant = pod(&json!({ "name": "p", "creationTimestamp": "2026-12-01T00:01:00Z" }));
        let at = |time: &str| time.parse::<Timestamp>().unwrap();
        assert!(is_evictable(&tolerant, at("2026-12-01T00:01:00Z")));
        assert!(!is_evictable(&tolerant, at("2026-12-01T00:00:59Z")));
    }

    #[test]
    fn distinguishes_denials_from_server_errors() {
        // Two PDBs, a webhook denial, an exhausted PDB; then server errors.
        assert!(is_denial(500) && is_denial(403) && is_denial(429));
        assert!(!is_denial(503) && !is_denial(504) && !is_denial(401));
    }

    #[test]
    fn eviction_has_uid_precondition() {
        let pod = GuestPod {
            namespace: "default".to_owned(),
            name: "web-0".to_owned(),
            uid: "u".to_owned(),
            ..GuestPod::default()
        };
        let body = eviction(&pod);
        let parsed: k8s_openapi::api::policy::v1::Eviction = serde_json::from_value(body).unwrap();
        let preconditions = parsed.delete_options.unwrap().preconditions.unwrap();
        assert_eq!(preconditions.uid.as_deref(), Some("u"));
    }

    #[test]
    fn denial_names_the_pdb() {
        let status: kube::core::Status = serde_json::from_value(json!({
            "status": "Failure", "code": 429, "reason": "TooManyRequests",
            "message": "Cannot evict pod as it would violate the pod's disruption budget.",
            "details": { "causes": [{
                "reason": "DisruptionBudget",
                "message": "The disruption budget web needs 2 healthy pods and has 2 currently",
            }]},
        }))
        .unwrap();
        assert_eq!(
            denial_message(&status),
            "The disruption budget web needs 2 healthy pods and has 2 currently"
        );
    }

    #[test]
    fn drain_patch_is_idempotent_and_reversible() {
        let node = |annotations: Value| -> SlimNode {
            let metadata = json!({ "name": "n", "uid": "u", "annotations": annotations });
            serde_json::from_value(json!({ "metadata": metadata })).unwrap()
        };
        let since = "2026-12-01T00:00:00Z".parse().ok();
        let fresh = drain_patch(&node(json!({})), "u", since);
        assert_eq!(fresh[1]["value"], "2026-12-01T00:00:00Z");
        assert_eq!(fresh[2]["value"], true);
        let marked = node(json!({ labels::NODE_DRAIN: "2026-11-01T00:00:00Z" }));
        let again = drain_patch(&marked, "u", since);
        assert_eq!(again.as_array().map(Vec::len), Some(2), "{again}");
        let end = drain_patch(&marked, "u", None);
        assert_eq!(
            (&end[1]["op"], &end[2]["value"]),
            (&json!("remove"), &json!(false))
        );
    }
}
