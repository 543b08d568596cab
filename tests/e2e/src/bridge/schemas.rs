//! The CRDs of CAPK's main branch, which can be recognised only by their schema.

use std::time::Duration;

use guestcluster_envtest::capk_main_crd;
use serde_json::{Value, json};

use super::Provider;
use super::guest::Guest;
use crate::env::TestEnv;
use crate::wait::until;

/// The kinds that differ.
const KINDS: [&str; 3] = [
    "kubevirtclusters",
    "kubevirtmachines",
    "kubevirtmachinetemplates",
];
/// The CRD label that declares support for Cluster API's newest contract.
const NEW_CONTRACT: &str = "cluster.x-k8s.io/v1beta2";

/// With the main branch's CRDs the operator creates the same guest and writes the new status
/// fields. It reports failure domains only once the CRDs declare the matching contract.
pub async fn capk_main_branch_crds(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Operator.activate(env).await?;
    let released = get_crds(env).await?;
    let outcome = create_guest(env, &released).await;
    replace_crds(env, &released).await?;
    outcome
}

async fn create_guest(env: &TestEnv, released: &[Value]) -> anyhow::Result<()> {
    let mut main: Vec<_> = released.iter().cloned().map(capk_main_crd).collect();
    replace_crds(env, &main).await?;
    let guest = Guest::new(env, Provider::Operator, "bridge-main", "main");
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    for object in ["kubevirtcluster/main", "kubevirtmachines"] {
        let found = guest.get(object).await?;
        let status = found.pointer("/items/0/status").unwrap_or(&found["status"]);
        let conditions = status["conditions"].as_array().into_iter().flatten();
        let has_reasons = conditions.clone().all(|c| c["reason"].is_string());
        anyhow::ensure!(
            status["initialization"]["provisioned"] == true
                && has_reasons
                && conditions.count() > 2
                && status["failureDomains"].is_null(),
            "{object}: {status}"
        );
    }
    for crd in &mut main {
        crd["metadata"]["labels"][NEW_CONTRACT] = json!("v1alpha1");
    }
    replace_crds(env, &main).await?;
    until(
        "the Cluster has failure domains",
        Duration::from_secs(60),
        || async {
            let cluster = guest.get("cluster/main").await?;
            let zones = cluster["status"]["failureDomains"].as_array();
            Ok(zones.filter(|zones| zones.len() == 2).map(drop))
        },
    )
    .await?;
    guest.wait_for_machines(1, 0).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}

async fn get_crds(env: &TestEnv) -> anyhow::Result<Vec<Value>> {
    let mut found = Vec::new();
    for kind in KINDS {
        let name = format!("{kind}.infrastructure.cluster.x-k8s.io");
        let text = env.kubectl(&["get", "crd", &name, "-o", "json"]).await?;
        let mut crd: Value = serde_json::from_str(&text)?;
        let metadata = crd["metadata"].take();
        crd["metadata"] = json!({"name": metadata["name"], "labels": metadata["labels"]});
        found.push(crd);
    }
    Ok(found)
}

/// Replaces the CRDs, and waits until the operator has noticed.
async fn replace_crds(env: &TestEnv, crds: &[Value]) -> anyhow::Result<()> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": crds});
    env.kubectl_with(&["replace", "-f", "-"], &list.to_string())
        .await?;
    tokio::time::sleep(Duration::from_secs(
        2 * guestcluster_external_apis::capk::contract::POLL_SECONDS,
    ))
    .await;
    Ok(())
}
