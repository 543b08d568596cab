//! A rollout over a fleet of fake guests.

use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use guestcluster_api::rollout::{GuestClusterRollout, GuestClusterRolloutStatus, RolloutPhase};
use guestcluster_api::spec::GuestCluster;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::classes::{apply_fake_class, object};
use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

/// Name of the namespace, the class and the rollout.
pub(crate) const NAME: &str = "staged";
const GUESTS: usize = 20;

pub(super) async fn rollout_stops_at_bad_canary(env: &TestEnv) -> Result<()> {
    let _machines = Cluster::new(env, NAME, "").fake_machines().await?;
    kubectl(
        env,
        &format!("annotate ns {NAME} {}={NAME}", labels::CLASSES),
    )
    .await?;
    apply_fake_class(env, NAME, &json!({})).await?;
    let spec = json!({ "classRef": { "name": NAME }, "deletion": { "protected": false } });
    let guests: Vec<_> = (0..GUESTS)
        .map(|n| object("GuestCluster", &format!("g{n:02}"), &spec))
        .collect();
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": guests });
    env.kubectl_with(&["-n", NAME, "apply", "-f", "-"], &list.to_string())
        .await?;
    kubectl(
        env,
        &format!("-n {NAME} wait guestcluster --all --for=condition=Ready --timeout=280s"),
    )
    .await?;
    bad_revision(env).await?;
    corrected_revision(env).await?;
    kubectl(
        env,
        &format!("-n {NAME} delete guestcluster --all --timeout=240s"),
    )
    .await?;
    kubectl(env, &format!("delete gcr,gcc,ns {NAME} --wait=false"))
        .await
        .map(drop)
}

async fn bad_revision(env: &TestEnv) -> Result<()> {
    let image = json!({ "registry": "registry.local/guest/node:typo" });
    apply_fake_class(
        env,
        NAME,
        &json!({ "revision": "2", "versions": [{ "version": "v1.36.3", "image": image }] }),
    )
    .await?;
    let spec = json!({
        "className": NAME, "revision": "2", "paused": true, "progressDeadlineSeconds": 15,
        "canary": { "soakSeconds": 3 }, "waves": { "size": 10, "soakSeconds": 1 },
    });
    apply(env, &object("GuestClusterRollout", NAME, &spec)).await?;
    wait_for(env, RolloutPhase::Paused, "resume").await?;
    set_kubevirt_target(env, &json!("v9.0.0")).await?;
    edit(env, &json!({ "paused": false })).await?;
    let waited = wait_for(env, RolloutPhase::WaitingForInfrastructure, "v9.0.0").await;
    let untouched = count(env, "1", 1).await;
    set_kubevirt_target(env, &Value::Null).await?;
    ensure!(
        waited.and(untouched)? == GUESTS,
        "a guest moved before the rollout started"
    );

    let halted = wait_for(env, RolloutPhase::Halted, "manifest unknown").await?;
    println!("    {}", halted.conditions[0].message);
    let mark = Mark::now(env)?;
    tokio::time::sleep(Duration::from_secs(12)).await;
    ensure!(
        count(env, "1", 1).await? == GUESTS - 1,
        "the bad revision went beyond its canary"
    );
    let writes = mark.writes(env)?;
    ensure!(
        writes.iter().all(|write| write.name() != NAME),
        "the halted rollout or its class was written"
    );
    Cluster::new(env, NAME, "g00").wait_until_ready().await
}

async fn corrected_revision(env: &TestEnv) -> Result<()> {
    let template = json!({ "controlPlane": { "machine": { "memory": "2200Mi" } } });
    apply_fake_class(env, NAME, &json!({ "revision": "3", "template": template })).await?;
    edit(
        env,
        &json!({ "revision": "3", "progressDeadlineSeconds": 600 }),
    )
    .await?;
    let done = wait_for(env, RolloutPhase::Completed, "revision 3").await?;
    let waves = [0, 1, 2].map(|wave| {
        done.guests
            .iter()
            .filter(|guest| guest.wave == Some(wave))
            .count()
    });
    ensure!(waves == [1, 10, 9], "the stages had {waves:?} guests");
    ensure!(
        count(env, "3", 2).await? == GUESTS,
        "not every machine was replaced exactly once"
    );
    println!("{}", kubectl(env, "get gcc,gcr -o wide").await?);
    Ok(())
}

/// Counts the guests with this revision and last machine ordinal. Fails if a spec was written.
async fn count(env: &TestEnv, revision: &str, ordinal: u32) -> Result<usize> {
    let mut count = 0;
    for guest in Api::<GuestCluster>::namespaced(env.client(), NAME)
        .list(&ListParams::default())
        .await?
    {
        ensure!(
            guest.metadata.generation == Some(1),
            "the spec of {} was written",
            guest.name_any()
        );
        let status = json!(guest.status);
        count += usize::from(
            status["class"]["revision"] == revision
                && status["controlPlane"]["lastOrdinal"] == ordinal,
        );
    }
    Ok(count)
}

pub(crate) async fn edit(env: &TestEnv, spec: &Value) -> Result<String> {
    kubectl(
        env,
        &format!(
            "patch gcr {NAME} --type=merge -p {}",
            json!({ "spec": spec })
        ),
    )
    .await
}

async fn set_kubevirt_target(env: &TestEnv, version: &Value) -> Result<String> {
    let patch = json!({ "status": { "targetKubeVirtVersion": version } });
    kubectl(
        env,
        &format!(
            "-n kubevirt patch kubevirt kubevirt --subresource=status --type=merge -p {patch}"
        ),
    )
    .await
}

pub(crate) async fn wait_for(
    env: &TestEnv,
    phase: RolloutPhase,
    text: &str,
) -> Result<GuestClusterRolloutStatus> {
    let api = Api::<GuestClusterRollout>::all(env.client());
    until(phase.as_str(), Duration::from_secs(600), || async {
        let status = api.get(NAME).await?.status.unwrap_or_default();
        let message = status.conditions.first().map_or("", |ready| &ready.message);
        ensure!(
            status.phase == phase && message.contains(text),
            "{:?}: {message}",
            status.phase
        );
        Ok(Some(status))
    })
    .await
}
