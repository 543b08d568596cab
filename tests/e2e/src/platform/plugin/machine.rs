//! `replace` and `restart` on a real guest.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels::NODE_DRAIN;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{from_value, json};

use super::user::{User, contains};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::wait::until;

const OLD: &str = "one-general-1";
const NEW: &str = "one-general-2";
const MARKER: &str = "/var/lib/kept-by-restart";

/// The guest is frozen, which holds up neither request.
pub async fn tenant_replaces_and_restarts(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-machine", "one");
    guest.create_namespace().await?;
    let tenant = User::tenant(&guest).await?;
    let spec = json!({
        "controlPlane": { "replicas": 1 },
        "maintenance": {
            "windows": [{ "schedule": "0 2 * * *", "durationMinutes": 60 }],
            "timeZone": "Asia/Tokyo",
            "frozenUntil": "2100-01-01T00:00:00Z",
        },
    });
    guest.apply(1, &spec).await?;
    guest.wait_until_healthy(1, 1).await?;
    let generation = guest.get().await?.metadata.generation;
    let instance = async |name: &str| -> Result<_> {
        let vmi = guest.vmis().await?.remove(name).context("no VMI")?;
        Ok(vmi.metadata.uid)
    };
    let member = instance("one-cp-1").await?;
    check_refusals(&tenant).await?;

    contains(
        &tenant.run(&format!("replace one {OLD} --yes"), 0).await?,
        "Replaced",
    )?;
    guest.wait_until_healthy(1, 1).await?;
    env.exec(guest.target(NEW), &["touch", MARKER]).await?;

    let before = instance(NEW).await?;
    contains(
        &tenant.run(&format!("restart one {NEW}"), 0).await?,
        "Restarted",
    )?;
    let after = instance(NEW).await?;
    ensure!(before != after, "{NEW} did not restart");
    guest.wait_until_healthy(1, 1).await?;
    env.exec(guest.target(NEW), &["test", "-e", MARKER]).await?;
    ensure!(
        guest.get().await?.metadata.generation == generation,
        "the spec changed, which a GitOps sync would revert"
    );

    guest
        .edit(&json!({ "node": { "ntpServers": ["ntp.example.com"] } }))
        .await?;
    guest
        .wait_for_message(
            "UpToDate",
            "False",
            "AwaitingWindow",
            &["2100-01-01T17:00:00Z"],
        )
        .await?;
    ensure!(
        instance(NEW).await? == after && instance("one-cp-1").await? == member,
        "a machine restarted unasked"
    );
    guest.delete().await
}

/// A blocked restart of the only worker evicts nothing. Once it is done, the owner's cordon and a Pod
/// without a controller are still there.
pub async fn restart_leaves_the_rest_alone(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-restart", "one");
    guest.create_namespace().await?;
    guest
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    guest.wait_until_healthy(1, 1).await?;
    let bare = deploy(&guest).await?;
    let client = guest.guest().await?;
    let (pods, nodes) = (
        Api::<Pod>::namespaced(client.clone(), "default"),
        Api::<Node>::all(client.clone()),
    );
    let running = async || -> Result<Vec<_>> {
        let pods = pods.list(&ListParams::default()).await?.into_iter();
        Ok(pods
            .map(|pod| (pod.uid(), pod.metadata.deletion_timestamp))
            .collect())
    };
    let (before, admin) = (running().await?, User::admin(&guest)?);

    let output = admin
        .run(&format!("restart one {OLD} --no-wait"), 0)
        .await?;
    contains(&output, "blocked by the disruption budget web")?;
    guest
        .wait_for_message(
            "Stalled",
            "False",
            "DrainBlocked",
            &["disruption budget web", "none is evicted"],
        )
        .await?;
    ensure!(running().await? == before, "a Pod was evicted");
    let is_cordoned = |node: &Node| {
        node.spec
            .iter()
            .any(|spec| spec.unschedulable == Some(true))
    };
    until("the Node is schedulable", READY_TIMEOUT, || async {
        Ok((!is_cordoned(&nodes.get(OLD).await?)).then_some(()))
    })
    .await?;

    let cordon = Patch::Merge(json!({ "spec": { "unschedulable": true } }));
    nodes.patch(OLD, &PatchParams::default(), &cordon).await?;
    let budgets = Api::<PodDisruptionBudget>::namespaced(client, "default");
    budgets.delete("web", &DeleteParams::default()).await?;
    until("the restart has ended", READY_TIMEOUT, || async {
        guest.ensure_settled().await.map(Some)
    })
    .await?;
    let node = until("the drain has ended", READY_TIMEOUT, || async {
        let node = nodes.get(OLD).await?;
        Ok((!node.annotations().contains_key(NODE_DRAIN)).then_some(node))
    })
    .await?;
    ensure!(is_cordoned(&node), "the owner's cordon was lifted");
    ensure!(running().await? != before, "the Node was not drained");
    ensure!(pods.get("bare").await?.uid() == bare.uid());
    guest.delete().await
}

/// Starts applications with and without a budget, and returns a Pod without a controller.
async fn deploy(guest: &Cluster<'_>) -> Result<Pod> {
    guest.deploy_workload("web", 2, Some(1)).await?;
    guest.deploy_workload("other", 1, None).await?;
    let pods = Api::<Pod>::namespaced(guest.guest().await?, "default");
    let template = pods.list(&ListParams::default()).await?.items.pop();
    let spec = template.context("no Pod")?.spec;
    let bare = from_value(json!({ "metadata": { "name": "bare" }, "spec": spec }))?;
    Ok(pods.create(&PostParams::default(), &bare).await?)
}

async fn check_refusals(tenant: &User<'_>) -> Result<()> {
    let deletion = tenant
        .kubectl(&format!("delete vm {OLD} --dry-run=server"))
        .await;
    contains(&format!("{deletion:?}"), "Forbidden")?;
    contains(&tenant.run("restart one other", 1).await?, "no machine")?;
    contains(
        &tenant
            .run(&format!("replace one {OLD} --cancel"), 1)
            .await?,
        "no such request",
    )
}
