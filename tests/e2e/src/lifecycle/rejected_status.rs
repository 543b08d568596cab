//! Neither odd text in a spec nor a policy that rejects the status stops repairs.

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use super::operator::set_flags;
use super::remediation::FAST_REMEDIATION;
use crate::cluster::{Cluster, READY_TIMEOUT, is_ready};
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

const NAME: &str = "rejected";
/// YAML allows none of the characters that are escaped here.
const TEXT: &str = "itâ\u{80}\u{99}s \u{7f}\u{feff}\u{fffe}😀";

pub(super) async fn repair_with_rejected_status(env: &TestEnv) -> Result<()> {
    set_flags(env, &[FAST_REMEDIATION]).await?;
    let cluster = &Cluster::new(env, NAME, NAME);
    let node = json!({ "files": [{ "path": "/etc/note", "content": TEXT }] });
    let spec = json!({ "controlPlane": { "replicas": 1 }, "node": node });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await?;

    for object in policy() {
        apply(env, &object).await?;
    }
    let repaired = repair(cluster).await;
    let kinds = "validatingadmissionpolicybinding,validatingadmissionpolicy";
    kubectl(env, &format!("delete {kinds} {NAME}")).await?;
    repaired?;
    cluster.wait_until_healthy(1, 1).await?;
    cluster.delete().await
}

async fn repair(cluster: &Cluster<'_>) -> Result<()> {
    let nodes = Api::<Node>::all(cluster.guest().await?);
    nodes
        .delete("rejected-general-1", &DeleteParams::default())
        .await?;
    let successor = "rejected-general-2";
    until("the worker is replaced", READY_TIMEOUT, || async {
        let nodes = cluster.nodes().await?;
        Ok(nodes.get(successor).is_some_and(is_ready).then_some(()))
    })
    .await?;
    cluster
        .wait_for_condition("Ready", "Unknown", "WriteRejected")
        .await?;
    let file = cluster
        .env
        .exec(cluster.target(successor), &["cat", "/etc/note"])
        .await?;
    ensure!(file == TEXT, "the file holds {file:?}");
    Ok(())
}

/// Rejects the usual messages, and the copy of the spec.
fn policy() -> [Value; 2] {
    let rule = "object.status.conditions.all(c, !c.message.contains('machine')) && \
        !object.status.?revision.?spec.hasValue()";
    let constraints = json!({
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": NAME } },
        "resourceRules": [{
            "apiGroups": ["guestcluster.dev"], "apiVersions": ["*"], "operations": ["UPDATE"],
            "resources": ["guestclusters/status"],
        }],
    });
    let policy =
        json!({ "matchConstraints": constraints, "validations": [{ "expression": rule }] });
    let binding = json!({ "policyName": NAME, "validationActions": ["Deny"] });
    [("", policy), ("Binding", binding)].map(|(suffix, spec)| {
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": format!("ValidatingAdmissionPolicy{suffix}"),
            "metadata": { "name": NAME },
            "spec": spec,
        })
    })
}
