//! Reads and writes objects of the infrastructure cluster with kubectl.

use anyhow::Context as _;
use serde_json::Value;

use crate::env::TestEnv;

/// Runs kubectl with arguments that contain no spaces.
pub(crate) async fn kubectl(env: &TestEnv, line: &str) -> anyhow::Result<String> {
    env.kubectl(&line.split(' ').collect::<Vec<_>>()).await
}

/// Lifts the guard against deleting these objects, which are given as for [`kubectl`].
pub(crate) async fn allow_data_loss(env: &TestEnv, objects: &str) -> anyhow::Result<()> {
    let line = format!("annotate --overwrite {objects} guestcluster.dev/allow-data-loss=true");
    kubectl(env, &line).await.map(drop)
}

/// Deletes objects that hold the only copy of data or keys.
pub(crate) async fn discard(env: &TestEnv, objects: &str) -> anyhow::Result<String> {
    allow_data_loss(env, objects).await?;
    kubectl(env, &format!("delete {objects}")).await
}

/// Applies an object to the infrastructure cluster.
pub(crate) async fn apply(env: &TestEnv, object: &Value) -> anyhow::Result<()> {
    let arguments = ["apply", "--server-side", "-f", "-"];
    env.kubectl_with(&arguments, &object.to_string())
        .await
        .map(drop)
}

/// Fails unless `actual` has every field of `expected`.
pub(crate) fn ensure_fields(actual: &Value, expected: &Value) -> anyhow::Result<()> {
    let Some(fields) = expected.as_object() else {
        anyhow::ensure!(actual == expected, "{actual}, expected {expected}");
        return Ok(());
    };
    fields
        .iter()
        .try_for_each(|(key, value)| ensure_fields(&actual[key], value).context(key.clone()))
}
