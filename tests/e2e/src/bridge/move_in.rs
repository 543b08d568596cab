//! A cluster that CAPK made becomes a GuestCluster like any other.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::adoption::{Snapshot, take_over};
use super::guest::Guest;
use super::{Provider, STEP_TIMEOUT};
use crate::audit::Mark;
use crate::backup::restore::{back_up, ensure_marker, restore, write_marker};
use crate::backup::storage;
use crate::cluster::Cluster;
use crate::day_two::ensure_refused;
use crate::day_two::rotation::{step, with_served_chain};
use crate::env::TestEnv;
use crate::kubectl::{apply, discard, kubectl};
use crate::prober::Prober;
use crate::wait::until;

const NAME: &str = "move";

/// It changes provider and contract, goes back once, is adopted and rotates its CAs. No request is lost.
pub async fn move_in_for_good(env: &TestEnv) -> Result<()> {
    Provider::Capk.activate(env).await?;
    let (guest, cluster) = (
        &Guest::new(env, Provider::Capk, NAME, NAME),
        &Cluster::new(env, NAME, NAME),
    );
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    let (old, before) = (guest.config().await?, Snapshot::capture(guest).await?);
    let prober = Prober::start(old.clone());
    let refusal = env
        .plugin(&["contract", "v1beta2"])
        .await
        .err()
        .context("CAPK got the new contract")?;
    ensure!(refusal.to_string().contains("CAPK is running"), "{refusal}");
    switch(env, guest).await?;
    Provider::Capk.activate(env).await?;
    guest.scale(1, 1).await?;
    guest.wait_for_machines(1, 1).await?;
    switch(env, guest).await?;
    guest.wait_for_machines(1, 1).await?;
    before.ensure_unchanged(guest).await?;

    take_over(guest, cluster).await?;
    step(cluster, &[], 1).await?;
    cluster.ensure_kubelet_access().await?;
    step(cluster, &[], 1).await?;
    let (mut chained, new) = (
        with_served_chain(cluster, old).await?,
        cluster.guest_config().await?,
    );
    let next = Prober::start(new.clone());
    let first = prober.stop().await?.ensure_none_lost();
    step(cluster, &[], 1).await?;
    let second = next.stop().await?.ensure_none_lost();
    chained.root_cert = new.root_cert;
    ensure_refused(chained, 401).await?;
    cluster.ensure_kubelet_access().await?;

    hibernate_and_restore(cluster).await?;
    Box::pin(add_class(cluster)).await?;
    env.plugin(&["export", NAME, "-n", NAME, "--to-namespace", "move-out"])
        .await?;
    cluster.delete().await?;
    discard(env, "guestclusterclass/move namespace/move").await?;
    first.and(second)
}

/// Cluster API keeps the failure domains when they turn from a map into a list, and no VM is written.
async fn switch(env: &TestEnv, guest: &Guest<'_>) -> Result<()> {
    let mark = Mark::now(env)?;
    Provider::Operator.activate(env).await?;
    for is_new in [false, true] {
        if is_new {
            env.plugin(&["contract", "v1beta2"]).await?;
        }
        until("the status follows the contract", STEP_TIMEOUT, || async {
            let status = guest.get("kubevirtcluster/move").await?["status"].take();
            let zones = &status["failureDomains"];
            ensure!(
                if is_new {
                    zones.is_array()
                } else {
                    zones.is_object()
                },
                "{status}"
            );
            let machine = guest.get("kubevirtmachines").await?["items"][0]["status"].take();
            for status in [status, machine] {
                ensure!(
                    (status["initialization"]["provisioned"] == true) == is_new,
                    "{status}"
                );
            }
            Ok(guest.get("cluster/move").await?["status"]["failureDomains"]
                .get(1)
                .map(drop))
        })
        .await?;
    }
    ensure!(
        mark.writes(env)?
            .iter()
            .all(|write| !write.resource().starts_with("virtualmachine")),
        "a VM was written"
    );
    println!("  switched to the operator and to v1beta2");
    Ok(())
}

async fn hibernate_and_restore(cluster: &Cluster<'_>) -> Result<()> {
    write_marker(cluster, "saved").await?;
    for command in ["hibernate", "resume"] {
        cluster.env.plugin(&[command, NAME, "-n", NAME]).await?;
    }
    cluster.wait_until_healthy(1, 1).await?;
    back_up(cluster, storage::pvc(cluster).await?, NAME).await?;
    write_marker(cluster, "lost").await?;
    restore(cluster, &["--backup", NAME]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    println!("  hibernated and restored");
    ensure_marker(cluster.guest().await?, "saved")
        .await
        .map(drop)
}

async fn add_class(cluster: &Cluster<'_>) -> Result<()> {
    let (env, spec, before) = (cluster.env, cluster.get().await?.spec, cluster.vms().await?);
    let allowed = "addons backup capacityPolicy controlPlane credentials network profile repair workers[].machine workers[].rollout";
    let allowed: Vec<_> = allowed
        .split(' ')
        .map(|path| json!({ "path": path }))
        .collect();
    let class = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterClass", "metadata": { "name": NAME },
        "spec": {
            "revision": "1", "defaultVersion": spec.version, "allowedOverrides": allowed,
            "versions": [{ "version": spec.version, "image": spec.image }],
        },
    });
    apply(env, &class).await?;
    kubectl(env, "annotate namespace move guestcluster.dev/classes=move").await?;
    let edit = json!({ "classRef": { "name": NAME }, "image": null });
    until("the class is added", STEP_TIMEOUT, || async {
        cluster.edit(&edit).await.map(Some)
    })
    .await?;
    cluster.settle().await?;
    ensure!(
        cluster.vms().await?.keys().eq(before.keys()),
        "the class replaced a machine"
    );
    println!("  put under a class");
    Ok(())
}

/// Three members sign with new CAs, and return to Cluster API's. Its clients lose no request.
pub async fn cancel_rotation(env: &TestEnv) -> Result<()> {
    Provider::Operator.activate(env).await?;
    let guest = &Guest::new(env, Provider::Operator, "move-back", NAME);
    let cluster = &Cluster::new(env, "move-back", NAME);
    guest.apply().await?;
    guest.scale(3, 1).await?;
    guest.wait_for_machines(3, 1).await?;
    let old = guest.config().await?;
    take_over(guest, cluster).await?;
    let prober = Prober::start(old.clone());
    step(cluster, &[], 3).await?;
    step(cluster, &[], 3).await?;
    cluster.ensure_kubelet_access().await?;
    let mut new = cluster.guest_config().await?;
    step(cluster, &["--cancel"], 3).await?;
    cluster.ensure_kubelet_access().await?;
    new.root_cert = old.root_cert;
    ensure_refused(new, 401).await?;
    prober.stop().await?.ensure_none_lost()?;
    cluster.delete().await
}

/// The operator's provider creates the export of an adopted guest, with kubelet and API server settings.
pub async fn export_adopted_guest(env: &TestEnv) -> Result<()> {
    Provider::Operator.activate(env).await?;
    let [guest, copy] = ["move-in", "move-out"]
        .map(|namespace| Guest::new(env, Provider::Operator, namespace, NAME));
    let cluster = Cluster::new(env, "move-in", NAME);
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    take_over(&guest, &cluster).await?;
    let settings = json!({
        "node": { "kubelet": { "maxPods": 77 }, "files": [{ "path": "/etc/exported", "content": "yes" }] },
        "audit": { "policy": { "rules": [{ "level": "Metadata", "verbs": ["create"] }] } },
    });
    cluster.edit(&json!({ "controlPlane": settings })).await?;
    let manifests = env
        .plugin(&[
            "export",
            NAME,
            "-n",
            "move-in",
            "--to-namespace",
            "move-out",
        ])
        .await?;
    cluster.delete().await?;
    copy.apply_all(copy.prerequisites()?).await?;
    env.kubectl_with(&["apply", "--server-side", "-f", "-"], &manifests)
        .await?;
    copy.kubectl(&["label", "cluster/move", "pod-network=move"])
        .await?;
    copy.wait_for_machines(1, 0).await?;
    let machine = copy
        .machines("cluster.x-k8s.io/role=control-plane")
        .await?
        .concat();
    let script = "grep yes /etc/exported; grep 'maxPods: 77' /var/lib/kubelet/config.yaml; test -s /var/log/kubernetes/audit/audit.log";
    env.exec(
        Cluster::new(env, "move-out", NAME).target(&machine),
        &["sh", "-exc", script],
    )
    .await?;
    copy.delete().await
}
