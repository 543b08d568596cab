//! Group `access`: a removed group is out while its edit waits for quota, and through a restore and a
//! resume.

use std::time::Duration;

use anyhow::{Result, bail};
use guestcluster_api::labels;
use kube::Config;
use serde_json::{Value, json};

use crate::backup::restore::restore;
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::day_two::{ensure_accepted, ensure_refused};
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::platform::classes::object;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "access";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Ten minutes or more.
const MAX_POLLS: u32 = 6000;

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![scenario!(removed_group_stays_out, faults)]
}

async fn removed_group_stays_out(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAME, NAME);
    create(cluster).await?;
    let (dev, ops) = (member(cluster, "dev").await?, member(cluster, "ops").await?);
    wait_for_access(&dev).await?;
    storage::take(cluster, "bound").await?;

    let quota = json!({ "spec": { "quota": { "cpu": 1 } } });
    kubectl(
        env,
        &format!("patch guestclusterclass {NAME} --type=merge -p {quota}"),
    )
    .await?;
    until("the guest has the quota", READY_TIMEOUT, || async {
        let guest = cluster.get().await?;
        Ok(guest.class().and_then(|class| class.quota.as_ref()?.cpu))
    })
    .await?;
    cluster
        .edit(&json!({ "controlPlane": { "replicas": 3 } }))
        .await?;
    cluster
        .wait_for_condition("Accepted", "False", "TenantQuotaExceeded")
        .await?;
    cluster.edit(&admins(&["ops"])).await?;
    wait_for(env, "CredentialsUpToDate").await?;
    ensure_refused(dev.clone(), 403).await?;
    ensure_accepted(ops.clone()).await?;
    cluster
        .edit(&json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    wait_for(env, "Accepted").await?;

    never_accepted(&dev, Box::pin(restore(cluster, &["--backup=bound"]))).await?;
    wait_for_access(&ops).await?;

    cluster.edit(&json!({ "hibernated": true })).await?;
    wait_for(env, "Hibernated").await?;
    let mut edit = admins(&[]);
    edit["hibernated"] = Value::Null;
    let resume = async {
        cluster.edit(&edit).await?;
        wait_for(env, "Ready").await
    };
    never_accepted(&ops, Box::pin(resume)).await?;
    cluster.delete().await?;
    kubectl(env, &format!("delete guestclusterclass {NAME}"))
        .await
        .map(drop)
}

fn admins(groups: &[&str]) -> Value {
    let binding = |group: &&str| json!({ "group": group, "clusterRole": "cluster-admin" });
    json!({ "security": { "groupBindings": groups.iter().map(binding).collect::<Value>() } })
}

async fn create(cluster: &Cluster<'_>) -> Result<()> {
    let env = cluster.env;
    let allowed = [
        "backup",
        "controlPlane",
        "hibernated",
        "security",
        "topology",
    ];
    let class = json!({
        "revision": "1",
        "defaultVersion": "v1.36.3",
        "versions": [{ "version": "v1.36.3", "image": { "registry": env.image()? } }],
        "allowedOverrides": allowed.map(|path| json!({ "path": path })),
    });
    apply(env, &object("GuestClusterClass", NAME, &class)).await?;
    cluster.create_namespace().await?;
    let offer = format!("{}={NAME}", labels::CLASSES);
    kubectl(env, &format!("annotate namespace {NAME} {offer}")).await?;
    let mut spec = admins(&["dev", "ops"]);
    spec["classRef"] = json!({ "name": NAME });
    spec["controlPlane"] = json!({ "replicas": 1 });
    spec["backup"] = storage::pvc(cluster).await?;
    (spec["topology"], spec["workers"]) = (json!("Converged"), json!([]));
    cluster.apply(0, &spec).await?;
    cluster.wait_until_healthy(1, 0).await
}

/// RBAC sees only the group. A token would hide a gap, because a new API server refuses all tokens
/// until it has reached their issuer.
async fn member(cluster: &Cluster<'_>, group: &str) -> Result<Config> {
    let mut config = cluster.guest_config().await?;
    config.auth_info.impersonate = Some("member".to_owned());
    config.auth_info.impersonate_groups = Some(vec![group.to_owned()]);
    Ok(config)
}

async fn wait_for(env: &TestEnv, condition: &str) -> Result<()> {
    let wait = format!("wait --for=condition={condition} --timeout=290s");
    kubectl(env, &format!("-n {NAME} {wait} guestcluster/{NAME}"))
        .await
        .map(drop)
}

async fn wait_for_access(member: &Config) -> Result<()> {
    let attempt = || async { ensure_accepted(member.clone()).await.map(Some) };
    until("the group has access", READY_TIMEOUT, attempt).await
}

/// Polls through the endpoint until the operation has ended and the guest refuses the client.
pub(crate) async fn never_accepted(
    client: &Config,
    operation: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut impatient = client.clone();
    impatient.connect_timeout = Some(POLL_INTERVAL * 3);
    let poll = async {
        for _ in 0..MAX_POLLS {
            if ensure_accepted(impatient.clone()).await.is_ok() {
                return "the withdrawn credential worked";
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        "the operation did not end"
    };
    let finish = async {
        operation.await?;
        let attempt = || async { ensure_refused(client.clone(), 403).await.map(Some) };
        until("the guest refuses the client", READY_TIMEOUT, attempt).await
    };
    tokio::select! {
        error = poll => bail!(error),
        result = finish => result,
    }
}
