//! Updates the labels, taints and annotations of a guest Node.

use guestcluster_api::labels;
use guestcluster_planner::model::action::NodeAnnotation;
use guestcluster_planner::model::node_update::NodeUpdate;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use crate::error::Error;
use crate::json_pointer;

impl GuestApi<'_> {
    /// Changes the Node and records the change in one write.
    pub async fn update_node(&self, update: &NodeUpdate) -> Result<(), Error> {
        self.patch_node(&update.node, |node| patch(node, update))
            .await
    }

    /// Sets one annotation.
    pub async fn annotate_node(&self, change: &NodeAnnotation) -> Result<(), Error> {
        let patch = |node: &Node| {
            if node.annotations().is_empty() {
                json!([{ "op": "add", "path": "/metadata/annotations", "value": { change.key: change.value } }])
            } else {
                json!([{ "op": "add", "path": json_pointer::annotation(change.key), "value": change.value }])
            }
        };
        self.patch_node(&change.node, patch).await
    }

    async fn patch_node(
        &self,
        name: &str,
        patch: impl FnOnce(&Node) -> Value,
    ) -> Result<(), Error> {
        let api = Api::<Node>::all(self.client().await?);
        let node = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let node = node.ok_or_else(|| Error::Gone(format!("the guest has no Node {name}")))?;
        let patched = self.calls.patch(&api, name, patch(&node)).await;
        patched.map_err(Error::Guest).map(drop)
    }
}

fn patch(node: &Node, update: &NodeUpdate) -> Value {
    let set = |path: &str, value: Value| json!({ "op": "add", "path": path, "value": value });
    let existing = node.spec.iter().flat_map(|spec| &spec.taints).flatten();
    let kept = existing.filter(|taint| !update.drops(&taint.key, &taint.effect));
    let added = update.set_taints.iter().map(|taint| json!(taint));
    let mut annotations = node.annotations().clone();
    annotations.insert(labels::FROM_POOL.to_owned(), update.from_pool.clone());
    let mut ops = vec![
        // A concurrent write becomes a conflict instead of being overwritten.
        set("/metadata/resourceVersion", json!(node.resource_version())),
        set("/metadata/annotations", json!(annotations)),
        set(
            "/spec/taints",
            kept.map(|taint| json!(taint)).chain(added).collect(),
        ),
    ];
    if update.uncordon {
        ops.push(set("/spec/unschedulable", json!(false)));
    }
    for key in &update.remove_labels {
        if node.labels().contains_key(key) {
            ops.push(json!({ "op": "remove", "path": json_pointer::label(key) }));
        }
    }
    Value::Array(ops)
}
