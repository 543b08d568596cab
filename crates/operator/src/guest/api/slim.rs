//! Partial types for guest Nodes and bootstrap tokens, and the Node label patch.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use guestcluster_planner::model::node_update::format_taint;
use guestcluster_planner::model::observed::GuestNode;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Node, Secret, Taint};
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json_pointer;

const CONTROL_PLANE_TAINT: &str = "node-role.kubernetes.io/control-plane";

/// Name prefix of bootstrap token Secrets.
pub(super) const TOKEN_PREFIX: &str = "bootstrap-token-";

/// The Node fields that the planner needs.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default)]
#[resource(inherit = Node)]
pub(super) struct SlimNode {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: SlimNodeSpec,
    #[serde(default)]
    status: SlimNodeStatus,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
struct SlimNodeSpec {
    #[serde(default)]
    taints: Vec<Taint>,
    #[serde(default)]
    unschedulable: bool,
    #[serde(
        default,
        rename = "providerID",
        skip_serializing_if = "Option::is_none"
    )]
    provider_id: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
struct SlimNodeStatus {
    #[serde(default)]
    conditions: Vec<SlimCondition>,
    #[serde(default)]
    node_info: SlimNodeInfo,
    #[serde(default)]
    capacity: SlimCapacity,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "kebab-case", default)]
struct SlimCapacity {
    ephemeral_storage: String,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
struct SlimCondition {
    #[serde(rename = "type")]
    type_: String,
    status: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    message: String,
    #[serde(default, rename = "lastHeartbeatTime")]
    last_heartbeat: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
struct SlimNodeInfo {
    #[serde(default)]
    kubelet_version: String,
}

/// A bootstrap token Secret. `token-secret` is never decoded.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default)]
#[resource(inherit = Secret)]
pub(super) struct SlimToken {
    metadata: ObjectMeta,
    #[serde(default)]
    data: SlimTokenData,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
struct SlimTokenData {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiration: Option<ByteString>,
}

pub(super) fn guest_node(node: SlimNode) -> GuestNode {
    let mut conditions = node.status.conditions.iter();
    let ready_condition = conditions.find(|condition| condition.type_ == "Ready");
    let ready = ready_condition.is_some_and(|condition| condition.status == "True");
    let drain = node.annotations().get(labels::NODE_DRAIN);
    GuestNode {
        delete_first: node.annotations().contains_key(labels::DELETE_MACHINE),
        from_pool: node.annotations().get(labels::FROM_POOL).cloned(),
        vm_namespace: node.annotations().get(labels::NODE_VM_NAMESPACE).cloned(),
        detaching_since: node
            .annotations()
            .get(labels::NODE_DETACH)
            .and_then(|time| time.parse().ok()),
        full_taints: node.spec.taints.iter().map(full_taint).collect(),
        drained_since: drain.and_then(|time| time.parse().ok()),
        drain_blocker: None,
        unschedulable: node.spec.unschedulable,
        provider_id: node.spec.provider_id,
        uid: node.metadata.uid.unwrap_or_default(),
        problem: ready_condition.filter(|_| !ready).map(not_ready_message),
        last_heartbeat: ready_condition.and_then(|c| c.last_heartbeat.as_ref()?.parse().ok()),
        ready,
        kubelet_version: node.status.node_info.kubelet_version,
        ephemeral_storage: node.status.capacity.ephemeral_storage.parse().ok(),
        labels: node.metadata.labels.unwrap_or_default(),
        taints: node
            .spec
            .taints
            .into_iter()
            .map(|taint| taint.key)
            .collect(),
    }
}

fn full_taint(taint: &Taint) -> String {
    let Taint {
        key, value, effect, ..
    } = taint.clone();
    format_taint(&guestcluster_api::spec::Taint { key, value, effect })
}

/// Falls back to the reason if the message may contain a time, which would cause a status write on
/// every heartbeat.
fn not_ready_message(ready_condition: &SlimCondition) -> String {
    if ready_condition.message.is_empty()
        || ready_condition
            .message
            .contains(|c: char| c.is_ascii_digit())
    {
        ready_condition.reason.clone()
    } else {
        ready_condition.message.clone()
    }
}

pub(super) fn own_token(
    token: &SlimToken,
    known: &BTreeSet<String>,
) -> Option<(String, Option<Timestamp>)> {
    let id = token
        .metadata
        .name
        .as_deref()?
        .strip_prefix(TOKEN_PREFIX)?
        .to_owned();
    let ours = token
        .labels()
        .get(labels::MANAGED_BY)
        .is_some_and(|by| by == labels::OPERATOR);
    let expires = || {
        std::str::from_utf8(&token.data.expiration.as_ref()?.0)
            .ok()?
            .parse()
            .ok()
    };
    // The API server rejects a token that a finalizer keeps.
    let is_valid = token.metadata.deletion_timestamp.is_none();
    (is_valid && (ours || known.contains(&id))).then(|| (id.clone(), expires()))
}

/// Builds a JSON patch for labels and the taint. Taints are a shared list, so all of it is tested.
pub(super) fn node_patch(
    node: &SlimNode,
    labels: &BTreeMap<String, Option<String>>,
    taint: bool,
) -> Value {
    let mut ops =
        vec![json!({ "op": "test", "path": "/metadata/uid", "value": node.metadata.uid })];
    if node.metadata.labels.is_none() {
        ops.push(json!({ "op": "add", "path": "/metadata/labels", "value": {} }));
    }
    for (key, value) in labels {
        let path = json_pointer::label(key);
        match value {
            Some(value) => ops.push(json!({ "op": "add", "path": path, "value": value })),
            // Removing a missing key would fail the whole patch.
            None if node.labels().contains_key(key) => {
                ops.push(json!({ "op": "remove", "path": path }));
            }
            None => {}
        }
    }
    if taint
        && !node
            .spec
            .taints
            .iter()
            .any(|taint| taint.key == CONTROL_PLANE_TAINT)
    {
        let ours = json!({ "key": CONTROL_PLANE_TAINT, "effect": "NoSchedule" });
        if node.spec.taints.is_empty() {
            ops.push(json!({ "op": "test", "path": "/spec/taints", "value": null }));
            ops.push(json!({ "op": "add", "path": "/spec/taints", "value": [ours] }));
        } else {
            let path = "/spec/taints";
            ops.push(json!({ "op": "test", "path": path, "value": node.spec.taints }));
            ops.push(json!({ "op": "add", "path": "/spec/taints/-", "value": ours }));
        }
    }
    Value::Array(ops)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(value: Value) -> SlimNode {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn converts_node() {
        let observed = guest_node(node(json!({
            "metadata": {
                "name": "a-cp-1", "uid": "u", "labels": { "l": "v" },
                "annotations": { labels::NODE_DRAIN: "2026-12-01T00:00:00Z" },
            },
            "spec": {
                "unschedulable": true, "taints": [{ "key": "t", "effect": "NoSchedule" }],
                "providerID": "kubevirt://a-cp-1",
            },
            "status": {
                "conditions": [{ "type": "Ready", "status": "True", "lastHeartbeatTime": "2026-12-01T00:01:00Z" }],
                "nodeInfo": { "kubeletVersion": "v1.36.3" },
                "capacity": { "cpu": "4", "ephemeral-storage": "8388608Ki" },
            },
        })));
        assert_eq!(
            observed,
            GuestNode {
                uid: "u".to_owned(),
                ready: true,
                problem: None,
                kubelet_version: "v1.36.3".to_owned(),
                ephemeral_storage: Some("8Gi".parse().unwrap()),
                labels: [("l".to_owned(), "v".to_owned())].into(),
                taints: ["t".to_owned()].into(),
                full_taints: ["t=:NoSchedule".to_owned()].into(),
                unschedulable: true,
                drained_since: "2026-12-01T00:00:00Z".parse().ok(),
                last_heartbeat: "2026-12-01T00:01:00Z".parse().ok(),
                provider_id: Some("kubevirt://a-cp-1".to_owned()),
                ..GuestNode::default()
            }
        );
    }

    #[test]
    fn omits_volatile_not_ready_message() {
        let message_for = |status: &str, message: &str| {
            let ready = json!({
                "type": "Ready", "status": status, "reason": "KubeletNotReady", "message": message,
            });
            let node = json!({ "metadata": {}, "status": { "conditions": [ready] } });
            guest_node(serde_json::from_value(node).unwrap()).problem
        };
        let plugin = "cni plugin not initialized";
        assert_eq!(message_for("False", plugin).as_deref(), Some(plugin));
        let unhealthy = message_for("False", "PLEG is not healthy: last seen active 3m20s ago");
        assert_eq!(unhealthy.as_deref(), Some("KubeletNotReady"));
        assert_eq!(message_for("True", "kubelet is posting ready status"), None);
    }

    #[test]
    fn ignores_user_created_tokens() {
        let token = |name: &str, labels: Value| -> SlimToken {
            let data = json!({ "expiration": ByteString(b"2026-12-01T00:00:00Z".to_vec()) });
            serde_json::from_value(json!({
                "metadata": { "name": name, "labels": labels }, "data": data,
            }))
            .unwrap()
        };
        let known = BTreeSet::from(["kubeadm".to_owned()]);
        let ours = json!({ labels::MANAGED_BY: labels::OPERATOR });
        let expires = "2026-12-01T00:00:00Z".parse().ok();
        assert_eq!(
            own_token(&token("bootstrap-token-abcdef", ours), &known),
            Some(("abcdef".to_owned(), expires))
        );
        assert_eq!(
            own_token(&token("bootstrap-token-kubeadm", json!({})), &known),
            Some(("kubeadm".to_owned(), expires))
        );
        assert_eq!(
            own_token(&token("bootstrap-token-person", json!({})), &known),
            None
        );
    }

    #[test]
    fn keeps_existing_taints() {
        let node = node(json!({
            "metadata": { "name": "a-cp-1", "uid": "u", "labels": {} },
            "spec": { "taints": [{ "key": "node.kubernetes.io/not-ready", "effect": "NoSchedule" }] },
        }));
        let role = "node-role.kubernetes.io/x".to_owned();
        let labels = [(role, Some(String::new()))].into();
        let patch = node_patch(&node, &labels, true);
        assert_eq!(
            patch[1]["path"],
            "/metadata/labels/node-role.kubernetes.io~1x"
        );
        assert_eq!(patch[2]["op"], "test");
        assert_eq!(patch[3]["path"], "/spec/taints/-");
    }

    #[test]
    fn removes_only_existing_labels() {
        let node = node(json!({
            "metadata": { "name": "a-cp-1", "uid": "u", "labels": { labels::NODE_ZONE: "a" } },
        }));
        let labels = [labels::NODE_HOST, labels::NODE_ZONE].map(|key| (key.to_owned(), None));
        assert_eq!(
            node_patch(&node, &labels.into(), false),
            json!([
                { "op": "test", "path": "/metadata/uid", "value": "u" },
                { "op": "remove", "path": "/metadata/labels/guestcluster.dev~1zone" },
            ])
        );
    }
}
