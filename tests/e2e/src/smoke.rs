//! Group `smoke`: the one pass through a real guest that CI runs.
//!
//! It must pass on a busy machine. Timeouts only detect hangs, and nothing asserts on speed.

mod defaults;

use anyhow::Context as _;
use guestcluster_infra::servers::mirror::Mirror;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

use crate::audit::Mark;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::prober::Prober;
use crate::suite::Scenario;
use crate::wait::until;
use crate::{backup, baking, bridge, guest, install, lifecycle, scenario, sequences};

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install::helm_install, prerequisite),
        scenario!(create, prerequisite),
        scenario!(defaults::runs_an_ordinary_chart),
        scenario!(defaults::is_backed_up),
        scenario!(restart, faults),
        scenario!(drain, faults),
        scenario!(replace, faults),
        scenario!(autoscale),
        scenario!(delete),
        scenario!(bake_and_harden, faults),
        scenario!(backup_and_restore, faults),
        scenario!(bridge::smoke::capk_provider, faults),
        scenario!(sequences::generated_sequences, faults),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, "smoke", "smoke")
}

/// Three control-plane machines and a worker become Ready and run a Pod.
async fn create(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = cluster(env);
    cluster.apply(1, &json!({})).await?;
    until("the guest is Ready", READY_TIMEOUT * 3, || async {
        cluster.ensure_settled().await.map(Some)
    })
    .await?;
    cluster.wait_for_nodes(4).await?;
    let hosts = cluster.control_plane_hosts().await?;
    anyhow::ensure!(hosts.len() == 3, "the control plane runs on {hosts:?}");
    cluster.deploy_workload("web", 1, None).await
}

/// The autoscaler's requests add a worker, and remove the one that it names.
async fn autoscale(env: &TestEnv) -> anyhow::Result<()> {
    crate::elastic::autoscaler::replay(&cluster(env)).await
}

/// A control-plane machine restarts with a new IP and rejoins as the same etcd member.
async fn restart(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = cluster(env);
    cluster.wait_until_healthy(3, 1).await?;
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    guest::restart(&cluster, &[machine]).await
}

/// Draining the etcd leader's host fails no request.
async fn drain(env: &TestEnv) -> anyhow::Result<()> {
    lifecycle::drain::drain_leader_host(&cluster(env)).await
}

/// A spec change replaces the control plane without a failed request. Each old machine is taken out
/// of the endpoint before it is removed from etcd. `kubectl logs` and `exec` work afterwards.
async fn replace(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = cluster(env);
    let mut launchers = cluster.launchers().await?;
    let mut old = Vec::new();
    for machine in cluster.control_plane().await? {
        let pod = launchers.remove(&machine).context("no launcher Pod")?;
        old.push((cluster.member_id(&machine).await?, pod.name_any(), machine));
    }
    let mark = Mark::now(env)?;
    let prober = Prober::start(cluster.guest_config().await?);
    let change = json!({ "controlPlane": { "machine": { "memory": "9Gi" } } });
    cluster.revoke_kubelet_access().await?;
    cluster.edit(&change).await?;
    for (.., machine) in &old {
        until(
            &format!("{machine} is deleted"),
            READY_TIMEOUT * 2,
            || async { Ok((!cluster.vms().await?.contains_key(machine)).then_some(())) },
        )
        .await?;
    }
    cluster.wait_until_healthy(3, 1).await?;
    let requests = prober.stop().await?;
    cluster.ensure_kubelet_access().await?;
    // An older kubeadm's API server needs no binding, but the next upgrade's does.
    let binding = "get clusterrolebinding kubeadm:apiserver-kubelet-client";
    crate::security::guest_kubectl(&cluster, binding, "").await?;
    let writes = mark.writes(env)?;
    for (member, pod, machine) in &old {
        // The operator patches a launcher Pod only to change its endpoint label.
        let patch = writes
            .iter()
            .rfind(|w| w.verb == "patch" && w.name() == pod);
        let left = patch
            .with_context(|| format!("{machine} never left the endpoint"))?
            .timestamp();
        let removed = removal_time(&cluster, *member).await?;
        anyhow::ensure!(
            left < removed,
            "{machine} was removed from etcd at {removed}, but left the endpoint only at {left}"
        );
    }
    requests.ensure_none_lost()
}

/// When etcd logged the removal of a member. Local machines share the audit log's clock.
async fn removal_time(cluster: &Cluster<'_>, member: u64) -> anyhow::Result<Timestamp> {
    // The first replacement joined before any old member was removed.
    let machines = cluster.control_plane().await?;
    let witness = cluster.target(machines.first().context("no machine")?);
    let logs = "/var/log/pods/kube-system_etcd-*/etcd/*.log";
    let script = format!("grep -h 'removed member.*{member:x}' {logs}");
    let lines = cluster.env.exec(witness, &["sh", "-c", &script]).await?;
    let (time, _) = lines
        .split_once(' ')
        .context("no timestamp in etcd's log")?;
    Ok(time.parse()?)
}

/// Deletion leaves nothing, and RBAC denied none of the operator's writes during the whole pass.
async fn delete(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = cluster(env);
    cluster.delete().await?;
    guest::ensure_no_leftovers(&cluster).await?;
    defaults::ensure_no_backups(&cluster).await?;
    if env.infra().is_ok() {
        let denied = Mark::START.denied(env)?;
        anyhow::ensure!(denied.is_empty(), "denied: {denied:?}");
    }
    Ok(())
}

/// A second, smaller guest is hardened and has a baked image.
async fn bake_and_harden(env: &TestEnv) -> anyhow::Result<()> {
    let mirror = Mirror::start_with(env.release())?;
    mirror.publish(env.release().version()).await?;
    baking::install(env, &mirror, &baking::node::site()).await?;
    let spec = json!({ "image": null, "security": { "hardened": true } });
    let cluster = backup::guest_with(env, spec).await?;
    baking::node::ensure_baked_and_hardened(&cluster).await
}

/// That guest is backed up to a PVC and restored in place, without its mirror.
async fn backup_and_restore(env: &TestEnv) -> anyhow::Result<()> {
    Box::pin(backup::restore::restore_in_place(env)).await?;
    backup::delete_shared_guest(env).await?;
    install::install_operator(env).await
}
