//! The RBAC objects that `kubeadm init` creates and `kubeadm join` needs.

use serde_json::{Value, json};
use tracing::info;

use super::{GuestApi, dynamic};
use crate::error::Error;

const RBAC: &str = "rbac.authorization.k8s.io";
const TOKENS: (&str, &str) = ("Group", "system:bootstrappers:kubeadm:default-node-token");
const NODES: (&str, &str) = ("Group", "system:nodes");
const ANONYMOUS: (&str, &str) = ("User", "system:anonymous");

impl GuestApi<'_> {
    /// Recreates the deleted roles and bindings that a join needs, because kubeadm would silently
    /// retry until its timeout. Existing ones are left alone.
    pub async fn ensure_join_access(&self) -> Result<(), Error> {
        let client = self.client().await?;
        // In turn, so that one connection is enough.
        for object in objects() {
            let (api, name) = dynamic(&client, &object)?;
            let existing = self
                .calls
                .with_timeout(format!("get {name}"), api.get_opt(&name));
            if existing.await.map_err(Error::Guest)?.is_none() {
                info!(
                    kind = object["kind"].as_str(),
                    name, "recreating in the guest"
                );
                self.apply(&[object]).await?;
            }
        }
        Ok(())
    }
}

fn objects() -> Vec<Value> {
    let get_nodes = "kubeadm:get-nodes";
    let approval = "system:certificates.k8s.io:certificatesigningrequests:nodeclient";
    let mut all = vec![role("ClusterRole", get_nodes, "nodes")];
    for (name, role) in [
        (get_nodes, get_nodes),
        ("kubeadm:kubelet-bootstrap", "system:node-bootstrapper"),
        ("kubeadm:node-autoapprove-bootstrap", approval),
    ] {
        all.push(binding(name, ("ClusterRole", role), &[TOKENS]));
    }
    for (namespace, name, config_map, subjects) in [
        (
            "kube-public",
            "kubeadm:bootstrap-signer-clusterinfo",
            "cluster-info",
            &[ANONYMOUS][..],
        ),
        (
            "kube-system",
            "kubeadm:nodes-kubeadm-config",
            "kubeadm-config",
            &[TOKENS, NODES],
        ),
        (
            "kube-system",
            "kubeadm:kubelet-config",
            "kubelet-config",
            &[NODES, TOKENS],
        ),
    ] {
        let mut reader = role("Role", name, "configmaps");
        reader["rules"][0]["resourceNames"] = json!([config_map]);
        for mut object in [reader, binding(name, ("Role", name), subjects)] {
            object["metadata"]["namespace"] = json!(namespace);
            all.push(object);
        }
    }
    all
}

fn role(kind: &str, name: &str, resource: &str) -> Value {
    json!({
        "apiVersion": format!("{RBAC}/v1"), "kind": kind, "metadata": { "name": name },
        "rules": [{ "apiGroups": [""], "resources": [resource], "verbs": ["get"] }],
    })
}

fn binding(name: &str, (kind, role): (&str, &str), subjects: &[(&str, &str)]) -> Value {
    let reference =
        |&(kind, name): &(&str, &str)| json!({ "apiGroup": RBAC, "kind": kind, "name": name });
    json!({
        "apiVersion": format!("{RBAC}/v1"), "kind": format!("{kind}Binding"), "metadata": { "name": name },
        "roleRef": reference(&(kind, role)),
        "subjects": subjects.iter().map(reference).collect::<Value>(),
    })
}
