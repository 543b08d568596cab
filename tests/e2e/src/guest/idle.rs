//! Checks that the operator makes no unnecessary writes.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::{PROD, TENANT};
use crate::audit::{Mark, Write};
use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::wait::until;

/// How long an idle cluster is observed.
const IDLE_PERIOD: SignedDuration = SignedDuration::from_mins(5);
/// Writes may continue for this long after a guest has become idle.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(20);

/// The operator does not modify the user's object.
pub async fn kubectl_diff_is_empty(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let document = cluster.manifest(3, &json!({}))?;
    let diff = env.kubectl_with(&["diff", "-f", "-"], &document).await?;
    anyhow::ensure!(diff.is_empty(), "{diff}");
    Ok(())
}

/// The operator leaves VMs from a release with different defaults alone. Editing the VMs simulates
/// that release.
pub async fn new_defaults_touch_no_vm(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    wait_until_idle(&cluster).await?;
    let template = json!({ "terminationGracePeriodSeconds": 75 });
    let patch = json!({ "spec": { "template": { "spec": template } } }).to_string();
    let vms: Vec<_> = cluster.vms().await?.into_keys().collect();
    let mut arguments = vec!["-n", TENANT, "patch", "vm", "--type=merge", "-p", &patch];
    arguments.extend(vms.iter().map(String::as_str));
    env.kubectl(&arguments).await?;
    // Let KubeVirt process the change.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let before = identities(&cluster).await?;
    let mark = Mark::now(env);
    let deployment = format!("deployment/{RELEASE}");
    for subcommand in ["restart", "status"] {
        env.kubectl(&["-n", SYSTEM, "rollout", subcommand, &deployment])
            .await?;
    }
    wait_for_leader(env).await?;
    // Allow time for a reconcile.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let now = identities(&cluster).await?;
    anyhow::ensure!(now == before, "VMs were {before:?} and are {now:?}");
    if let Ok(mark) = mark {
        let writes: Vec<_> = mark.writes(env)?.iter().map(Write::line).collect();
        anyhow::ensure!(writes.is_empty(), "{writes:?}");
    }
    Ok(())
}

/// Waits for the first backup and metrics-server, which follow Ready. Returns when the last of the
/// three was done.
async fn wait_until_idle(cluster: &Cluster<'_>) -> anyhow::Result<Timestamp> {
    cluster.wait_until_ready().await?;
    cluster
        .wait_for_condition("BackupHealthy", "True", "BackupVerified")
        .await?;
    cluster
        .wait_for_condition("AddonsReady", "True", "Available")
        .await?;
    let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
    conditions
        .iter()
        .filter(|c| matches!(c.type_.as_str(), "Ready" | "BackupHealthy" | "AddonsReady"))
        .map(|c| c.last_transition_time.0)
        .max()
        .context("no Ready condition")
}

/// UID and generation of each VM.
async fn identities(cluster: &Cluster<'_>) -> anyhow::Result<BTreeMap<String, String>> {
    let vms = cluster.vms().await?.into_iter();
    Ok(vms
        .map(|(name, vm)| {
            let meta = vm.metadata;
            (name, format!("{:?} {:?}", meta.uid, meta.generation))
        })
        .collect())
}

/// Waits until a current Pod holds the Lease.
async fn wait_for_leader(env: &TestEnv) -> anyhow::Result<()> {
    until("a leader is elected", Duration::from_secs(60), || async {
        let pods = env
            .kubectl(&["-n", SYSTEM, "get", "pods", "-o", "name"])
            .await?;
        let holder = "jsonpath={.items[*].spec.holderIdentity}";
        let holder = env
            .kubectl(&["-n", SYSTEM, "get", "lease", "-o", holder])
            .await?;
        let mut names = pods.lines().filter_map(|pod| pod.strip_prefix("pod/"));
        Ok(names.any(|name| holder.contains(name)).then_some(()))
    })
    .await
}

/// The operator writes nothing for an idle cluster in five minutes, even while it reconciles
/// others.
pub async fn idle_writes_nothing(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let from = wait_until_idle(&cluster).await? + GRACE_PERIOD;
    let remaining = from + IDLE_PERIOD - Timestamp::now();
    tokio::time::sleep(Duration::try_from(remaining).unwrap_or_default()).await;
    let writes: Vec<_> = Mark::START
        .writes(env)?
        .iter()
        .filter(|write| write.namespace() == TENANT && write.timestamp() > from)
        .map(Write::line)
        .collect();
    anyhow::ensure!(writes.is_empty(), "{writes:?}");
    Ok(())
}
