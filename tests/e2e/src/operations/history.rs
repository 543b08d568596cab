//! `history` and `undo`, on a guest that was orphaned and taken back.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{NAME, cluster, ensure_worker_kept, run};
use crate::backup::schedule::ensure_fails;
use crate::cluster::READY_TIMEOUT;
use crate::env::TestEnv;
use crate::wait::until;

const FROZEN: &str = "2999-01-01T00:00:00Z";

async fn plugin(env: &TestEnv, command: &str, flags: &[&str]) -> Result<String> {
    env.plugin(&[&[command, NAME, "-n", NAME], flags].concat())
        .await
}

async fn wait_for_history(env: &TestEnv, text: &str) -> Result<String> {
    until(
        &format!("the history has {text}"),
        READY_TIMEOUT,
        || async { Ok(Some(plugin(env, "history", &[]).await?).filter(|all| all.contains(text))) },
    )
    .await
}

async fn pool(env: &TestEnv) -> Result<Value> {
    Ok(json!(
        cluster(env)
            .get()
            .await?
            .spec
            .workers
            .first()
            .context("no pool")?
    ))
}

pub(super) async fn lists_and_undoes_edits(env: &TestEnv) -> Result<()> {
    let (cluster, original) = (&cluster(env), pool(env).await?);
    let owners = "get controllerrevisions -l guestcluster.dev/cluster -o jsonpath={.items[*].metadata.ownerReferences[0].kind}";
    until(
        "the revisions have their new owner",
        READY_TIMEOUT,
        || async {
            let count = plugin(env, "history", &[])
                .await?
                .matches("Revision ")
                .count();
            Ok(
                (count > 1 && run(env, owners).await?.matches("GuestCluster").count() == count)
                    .then_some(()),
            )
        },
    )
    .await?;
    run(
        env,
        &format!("annotate guestcluster {NAME} kubernetes.io/change-cause=labels"),
    )
    .await?;
    let mut edited = original.clone();
    for round in 0..10 {
        edited["labels"] = json!({ "round": format!("r{round}") });
        cluster.edit(&json!({ "workers": [edited] })).await?;
        wait_for_history(env, &format!("\"r{round}\"")).await?;
    }
    let text = until("ten revisions are left", READY_TIMEOUT, || async {
        Ok(Some(plugin(env, "history", &[]).await?)
            .filter(|all| all.matches("Revision ").count() == 10))
    })
    .await?;
    let last = "cause: \"labels\"\n  spec.workers[general].labels.round: \"r8\" -> \"r9\"";
    ensure!(text.contains(last) && text.contains(", by "), "{text}");

    let patch: Value = serde_json::from_str(&plugin(env, "undo", &["--dry-run"]).await?)?;
    ensure!(
        patch["spec"]["workers"][0]["labels"]["round"] == "r8" && pool(env).await? == edited,
        "{patch}"
    );
    plugin(env, "undo", &["--yes"]).await?;
    wait_for_history(env, "by kubectl-guestcluster, cause: \"undo to revision").await?;
    ensure!(pool(env).await?["labels"]["round"] == "r8");
    ensure_fails(
        plugin(env, "undo", &["--yes", "--to-revision=1"]).await,
        "not stored",
    )?;
    cluster.edit(&json!({ "workers": [original] })).await?;
    ensure_worker_kept(cluster).await
}

/// Status has no room for this spec, so only its ControllerRevision holds the edit back.
pub(super) async fn holds_a_large_spec(env: &TestEnv) -> Result<()> {
    let (cluster, original) = (&cluster(env), pool(env).await?);
    let file = json!({ "path": "/etc/large", "content": "x".repeat(300_000) });
    let idle = json!({ "name": "idle", "replicas": 0, "node": { "files": [file] } });
    let write = async |general: &Value| {
        let mut guest = json!(cluster.get().await?);
        guest["metadata"] = json!({ "name": NAME, "namespace": NAME });
        guest["status"] = json!({});
        guest["spec"]["workers"] = json!([general, idle]);
        guest["spec"]["maintenance"]["frozenUntil"] = json!(FROZEN);
        let arguments = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
        env.kubectl_with(&arguments, &guest.to_string()).await
    };
    write(&original).await?;
    until("the revision is stored apart", READY_TIMEOUT, || async {
        Ok(cluster
            .get()
            .await?
            .status
            .and_then(|own| own.revision?.stored_in))
    })
    .await?;
    let mut larger = original.clone();
    larger["machine"]["memory"] = json!("6Gi");
    write(&larger).await?;
    cluster
        .wait_for_message(
            "UpToDate",
            "False",
            "AwaitingWindow",
            &["The edit of workers[general].machine waits"],
        )
        .await?;
    wait_for_history(env, "Waiting\n  spec.workers[general].machine.memory").await?;
    plugin(env, "undo", &["--yes"]).await?;
    ensure!(pool(env).await? == original, "undo left the edit");
    cluster
        .edit(&json!({ "workers": [original], "maintenance": { "frozenUntil": null } }))
        .await?;
    ensure_worker_kept(cluster).await
}
