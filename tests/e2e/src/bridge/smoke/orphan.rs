//! `--cascade=orphan` in provider mode.

use anyhow::Context as _;
use serde_json::{Value, json};

use super::{NAME, create, kubectl};
use crate::cluster::READY_TIMEOUT;
use crate::env::TestEnv;
use crate::wait::until;

const MACHINE: &str = "kubevirtmachine";

/// Orphaning is rejected until the object is paused. A recreated KubevirtMachine keeps its VM.
pub(super) async fn orphan_and_take_back(env: &TestEnv, name: &str) -> anyhow::Result<()> {
    for (kind, name) in [("kubevirtcluster", NAME), (MACHINE, name)] {
        let delete = ["delete", kind, name, "--cascade=orphan", "--dry-run=server"];
        let error = kubectl(env, &delete)
            .await
            .err()
            .context("orphaning was admitted")?;
        anyhow::ensure!(error.to_string().contains("first annotate it"), "{error}");
    }
    let (mut machine, before) = (get(env, MACHINE, name).await?, get(env, "vm", name).await?);
    kubectl(
        env,
        &["annotate", MACHINE, name, "cluster.x-k8s.io/paused="],
    )
    .await?;
    let patch = r#"--patch={"metadata":{"finalizers":null}}"#;
    kubectl(env, &["patch", MACHINE, name, "--type=merge", patch]).await?;
    kubectl(env, &["delete", MACHINE, name, "--cascade=orphan"]).await?;
    let owners = machine["metadata"]["ownerReferences"].take();
    machine["metadata"] = json!({ "namespace": NAME, "name": name, "ownerReferences": owners });
    create(env, machine, None).await?;
    until("the machine is ready again", READY_TIMEOUT, || async {
        let status = get(env, MACHINE, name).await?["status"].take();
        anyhow::ensure!(status["ready"] == true, "{status}");
        Ok(Some(()))
    })
    .await?;
    let after = get(env, "vm", name).await?;
    anyhow::ensure!(
        after["metadata"]["uid"] == before["metadata"]["uid"],
        "the VM was replaced"
    );
    Ok(())
}

async fn get(env: &TestEnv, kind: &str, name: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(
        &kubectl(env, &["get", kind, name, "-o", "json"]).await?,
    )?)
}
