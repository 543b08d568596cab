//! Applies an edit of a pool's labels and taints to a guest Node.

use guestcluster_api::labels;
use guestcluster_planner::node_update::NodeUpdate;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use crate::error::Error;
use crate::json_pointer;

impl GuestApi<'_> {
    /// Changes the Node and records the change in one write.
    pub async fn update_node(&self, update: &NodeUpdate) -> Result<(), Error> {
        let (api, name) = (Api::<Node>::all(self.client().await?), &update.node);
        let node = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let node = node.ok_or_else(|| Error::Gone(format!("the guest has no Node {name}")))?;
        let patched = self.calls.patch(&api, name, patch(&node, update)).await;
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
    for key in &update.remove_labels {
        if node.labels().contains_key(key) {
            ops.push(json!({ "op": "remove", "path": json_pointer::label(key) }));
        }
    }
    Value::Array(ops)
}
