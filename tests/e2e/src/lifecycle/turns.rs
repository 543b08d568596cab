//! Machines that boot before their turn to join.

use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_api::{labels, names};
use guestcluster_planner::model::turn::Turn;
use serde_json::json;

use super::CHANGE_TIMEOUT;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

const NAME: &str = "turns";
const STANDBY: &str = "turns-general-4";

/// The guest has no bootstrap signer, so only the operator lets machines join. A rollout's standby
/// waits through a pause, and then joins.
pub async fn standby_waits_for_the_operator(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let controllers = json!({ "extraArgs": { "controllers": "*,-bootstrapsigner" } });
    let mut spec = json!({ "controlPlane": { "replicas": 1, "controllerManager": controllers } });
    cluster.apply(2, &spec).await?;
    cluster.wait_until_healthy(1, 2).await?;

    spec["workers"] = json!(cluster.get().await?.spec.workers);
    spec["workers"][0]["machine"]["memory"] = json!("3Gi");
    cluster.edit(&spec).await?;
    until("two new workers have VMs", CHANGE_TIMEOUT, || async {
        Ok((cluster.vms().await?.len() == 5).then_some(()))
    })
    .await?;
    cluster.edit(&json!({ "paused": true })).await?;
    cluster.wait_for_nodes(4).await?;
    // Without the pause, the standby's turn would come now.
    tokio::time::sleep(Duration::from_secs(20)).await;
    let secret = names::user_data_secret(STANDBY);
    let key = labels::JOIN_TURN.replace('.', "\\.");
    let get = format!("-n {NAME} get secret {secret} -o jsonpath={{.metadata.annotations.{key}}}");
    let turn = kubectl(env, &get).await?;
    ensure!(
        turn.trim() == Turn::WAITING && !cluster.nodes().await?.contains_key(STANDBY),
        "{STANDBY} did not wait: its turn is {turn:?}"
    );

    cluster.edit(&json!({ "paused": false })).await?;
    cluster.wait_until_healthy(1, 2).await?;
    ensure!(
        cluster.nodes().await?.contains_key(STANDBY),
        "{STANDBY} was replaced"
    );
    cluster.delete().await
}
