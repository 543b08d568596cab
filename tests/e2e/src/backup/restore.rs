//! The procedures of `docs/disaster-recovery.md`.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::{labels, names};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, Client, Config, ResourceExt};
use serde_json::{Value, json};

use super::schedule::ensure_fails;
use super::{guest, storage};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::{discard, kubectl};
use crate::wait::until;

const MARKER: &str = "restore-marker";

/// A deleted Deployment returns on the same worker. The old kubeconfig still works, and the
/// revision has not gone back.
pub async fn restore_in_place(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    let (config, old) = (cluster.guest_config().await?, cluster.vms().await?);
    write_marker(cluster, "saved").await?;
    back_up(cluster, storage::pvc(cluster).await?, "before-mistake").await?;
    let deployments = Api::<Deployment>::default_namespaced(cluster.guest().await?);
    deployments.delete("web", &DeleteParams::default()).await?;
    let revision = write_marker(cluster, "lost").await?;

    let early = async {
        wait_for_phase(cluster, &[RestorePhase::Stopping, RestorePhase::Restoring]).await?;
        let restore = cluster.get().await?.status.unwrap_or_default().restore;
        anyhow::Ok(restore.and_then(|restore| restore.first_machine))
    };
    let (restored, early) = tokio::join!(restore(cluster, &["--backup=before-mistake"]), early);
    restored?;
    let (early, vms) = (early?, cluster.vms().await?);
    ensure!(
        early.as_ref().is_some_and(|name| vms.contains_key(name)),
        "the machine that booted during the verification, {early:?}, did not take over"
    );
    cluster.wait_until_healthy(1, 1).await?;
    ensure_intact(cluster, config, "saved", revision).await?;
    let kept: Vec<_> = cluster
        .vms()
        .await?
        .into_keys()
        .filter(|name| old.contains_key(name))
        .collect();
    ensure!(
        kept.len() == 1 && kept[0].contains("general"),
        "kept {kept:?}"
    );
    Ok(())
}

/// Cancelling after the old control plane has stopped brings back its data.
pub async fn cancel_restore(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    back_up(cluster, storage::pvc(cluster).await?, "not-wanted").await?;
    let revision = write_marker(cluster, "newer").await?;
    restore_and_cancel(cluster, &[]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure_intact(cluster, cluster.guest_config().await?, "newer", revision).await
}

/// The guest and its namespace are gone. It returns from the bucket and the key, at a new address.
pub async fn restore_from_bucket(env: &TestEnv) -> Result<()> {
    let (cluster, server) = (&guest(env).await?, storage::start_s3()?);
    let mut config = cluster.guest_config().await?;
    write_marker(cluster, "in the bucket").await?;
    back_up(cluster, storage::s3(cluster, &server).await?, "offsite").await?;
    let revision = write_marker(cluster, "lost").await?;
    cluster.delete().await?;
    discard(env, &format!("namespace {}", cluster.namespace)).await?;

    cluster.create_namespace().await?;
    // Takes the address that the load balancer would otherwise hand out again.
    env.kubectl(&[
        "-n",
        cluster.namespace,
        "create",
        "service",
        "loadbalancer",
        "other",
        "--tcp=80",
    ])
    .await?;
    let flags = [
        "--s3-endpoint",
        &server.endpoint,
        "--s3-bucket=backups",
        "--s3-prefix=guests",
        "--s3-secret=backup-s3",
        "--key-secret=backup-key",
    ];
    storage::s3(cluster, &server).await?;
    let wrong = r#"--patch={"stringData":{"secretKey":"wrong"}}"#;
    env.kubectl(&["-n", cluster.namespace, "patch", "secret/backup-s3", wrong])
        .await?;
    ensure_fails(restore(cluster, &flags).await, "SignatureDoesNotMatch")?;
    storage::s3(cluster, &server).await?;
    restore(cluster, &flags).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let url = cluster.guest_config().await?.cluster_url;
    ensure!(config.cluster_url != url, "the endpoint is still {url}");
    config.cluster_url = url;
    // The backup cannot know whether this kubeconfig was revoked later.
    crate::day_two::ensure_refused(config, 403).await?;
    ensure_intact(
        cluster,
        cluster.guest_config().await?,
        "in the bucket",
        revision,
    )
    .await
}

/// Two of three members lose their disks, and there is no backup. The snapshot outlives its Pod.
pub async fn restore_from_member(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    cluster
        .edit(&json!({ "backup": null, "controlPlane": { "replicas": 3 } }))
        .await?;
    cluster.wait_until_healthy(3, 1).await?;
    let (config, revision) = (
        cluster.guest_config().await?,
        write_marker(cluster, "survived").await?,
    );
    let (survivor, lost) = lose_quorum(cluster).await?;
    for machine in lost {
        let disks = [names::root_disk(&machine), names::etcd_disk(&machine)];
        discard(
            env,
            &format!("-n {} dv {}", cluster.namespace, disks.join(" ")),
        )
        .await?;
    }
    let evict = async {
        wait_for_phase(cluster, &[RestorePhase::Restoring]).await?;
        env.kubectl(&[
            "-n",
            cluster.namespace,
            "get",
            "pvc",
            &names::etcd_disk(&survivor),
        ])
        .await?;
        env.kubectl(&[
            "-n",
            cluster.namespace,
            "delete",
            "pod",
            "-l",
            labels::RESTORE,
        ])
        .await
    };
    let flags = ["--from-member", &survivor];
    // The cancel restarts the survivor, so the second attempt depends on the first one's snapshot.
    restore_and_cancel(cluster, &flags).await?;
    tokio::try_join!(restore(cluster, &flags), evict)?;
    cluster.wait_until_healthy(3, 1).await?;
    ensure_intact(cluster, config, "survived", revision).await
}

/// The survivor has restarted without quorum, so its etcd does not answer. Halfway through the
/// restore, the GuestCluster is orphaned and applied again.
pub async fn restore_from_restarted_member(env: &TestEnv) -> Result<()> {
    let cluster = &guest(env).await?;
    cluster
        .edit(&json!({ "backup": null, "controlPlane": { "replicas": 3 } }))
        .await?;
    cluster.wait_until_healthy(3, 1).await?;
    let (config, revision) = (
        cluster.guest_config().await?,
        write_marker(cluster, "on disk").await?,
    );
    let (survivor, _) = lose_quorum(cluster).await?;
    let (namespace, name) = (cluster.namespace, cluster.name);
    kubectl(env, &format!("-n {namespace} delete vmi {survivor}")).await?;
    kubectl(env, &format!("-n {namespace} wait vmi/{survivor} --for=create --for=jsonpath={{.status.phase}}=Running")).await?;

    let orphan = async {
        wait_for_phase(cluster, &[RestorePhase::Restoring]).await?;
        let object = cluster.get().await?;
        let restarted = object
            .status
            .and_then(|status| status.restore?.restarted_instance);
        ensure!(restarted.is_some(), "the survivor's etcd answered");
        kubectl(
            env,
            &format!("-n {namespace} delete guestcluster {name} --cascade=orphan"),
        )
        .await?;
        let mut manifest = GuestCluster::new(name, object.spec);
        manifest.spec.restore = None;
        env.kubectl_with(
            &["-n", namespace, "apply", "-f", "-"],
            &json!(manifest).to_string(),
        )
        .await
    };
    let flags = [
        "--from-member",
        &survivor,
        r#"--patch={"spec":{"controlPlane":{"replicas":1}}}"#,
    ];
    // The command may or may not notice that its GuestCluster was replaced.
    let (followed, orphaned) = tokio::join!(restore(cluster, &flags), orphan);
    orphaned.with_context(|| format!("{followed:?}"))?;
    wait_for_phase(cluster, &[RestorePhase::Completed]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure_intact(cluster, config, "on disk", revision).await
}

/// Stops all control-plane machines but one. Returns that one and the others.
pub async fn lose_quorum(cluster: &Cluster<'_>) -> Result<(String, Vec<String>)> {
    let mut lost = cluster.control_plane().await?;
    let survivor = lost.pop().context("no machine")?;
    for machine in &lost {
        let halt = r#"--patch={"spec":{"runStrategy":"Halted"}}"#;
        cluster
            .env
            .kubectl(&[
                "-n",
                cluster.namespace,
                "patch",
                "vm",
                machine,
                "--type=merge",
                halt,
            ])
            .await?;
    }
    let command = format!(
        "kubectl guestcluster restore {} -n {}",
        cluster.name, cluster.namespace
    );
    cluster
        .wait_for_message("EtcdHealthy", "False", "QuorumLost", &[&command])
        .await?;
    Ok((survivor, lost))
}

/// Sets `spec.backup` and takes a backup.
pub async fn back_up(
    cluster: &Cluster<'_>,
    policy: Value,
    name: &str,
) -> Result<GuestClusterBackup> {
    cluster.edit(&json!({ "backup": null })).await?;
    cluster.edit(&json!({ "backup": policy })).await?;
    storage::take(cluster, name).await
}

/// Runs `kubectl guestcluster restore` to its end.
pub async fn restore(cluster: &Cluster<'_>, flags: &[&str]) -> Result<()> {
    let command = ["restore", cluster.name, "-n", cluster.namespace, "--yes"];
    let output = match cluster.env.plugin(&[&command[..], flags].concat()).await {
        // On a busy machine, a restore outlasts the time limit of one command.
        Err(error) if error.is::<tokio::time::error::Elapsed>() => {
            cluster
                .env
                .plugin(&[&command[..], &["--follow"]].concat())
                .await?
        }
        result => result?,
    };
    print!("{output}");
    Ok(())
}

pub(crate) async fn wait_for_phase(cluster: &Cluster<'_>, phases: &[RestorePhase]) -> Result<()> {
    until(
        &format!("the restore is in {phases:?}"),
        READY_TIMEOUT,
        || async {
            let restore = cluster
                .get()
                .await?
                .status
                .and_then(|status| status.restore);
            Ok(restore
                .filter(|restore| phases.contains(&restore.phase))
                .map(drop))
        },
    )
    .await
}

/// Writes a Secret in the guest and returns its revision.
pub(crate) async fn write_marker(cluster: &Cluster<'_>, value: &str) -> Result<u64> {
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": MARKER }, "stringData": { "value": value } });
    let secrets = Api::<Secret>::default_namespaced(cluster.guest().await?);
    let written = secrets
        .patch(
            MARKER,
            &PatchParams::apply("e2e").force(),
            &Patch::Apply(secret),
        )
        .await?;
    Ok(written.resource_version().unwrap_or_default().parse()?)
}

/// Checks the value that [`write_marker`] wrote, and returns its revision.
pub(crate) async fn ensure_marker(client: Client, marker: &str) -> Result<u64> {
    let secret = Api::<Secret>::default_namespaced(client)
        .get(MARKER)
        .await?;
    let revision = secret.resource_version().unwrap_or_default().parse()?;
    let value = secret
        .data
        .unwrap_or_default()
        .remove("value")
        .unwrap_or_default();
    ensure!(
        value.0 == marker.as_bytes(),
        "the Secret holds {:?}",
        String::from_utf8(value.0)
    );
    Ok(revision)
}

/// Checks the Secret, the revision and the workload, and that the restore left nothing behind.
pub(crate) async fn ensure_intact(
    cluster: &Cluster<'_>,
    config: Config,
    marker: &str,
    revision: u64,
) -> Result<()> {
    let client = Client::try_from(config)?;
    ensure_marker(client.clone(), marker).await?;
    let now = write_marker(cluster, "checked").await?;
    println!("  revision {revision} before, {now} after");
    ensure!(now > revision, "the revision went back");

    let pods = Api::<Pod>::default_namespaced(client);
    until("a kubelet runs the workload", READY_TIMEOUT, || async {
        let pod = pods
            .list(&ListParams::default().labels("app=web"))
            .await?
            .items
            .pop()
            .context("no Pod")?;
        let node = pod
            .spec
            .as_ref()
            .and_then(|spec| spec.node_name.as_ref())
            .context("not scheduled")?;
        // The Pod's status may be the one in the snapshot.
        let label = format!("--label=io.kubernetes.pod.name={}", pod.name_any());
        let running = cluster
            .env
            .exec(cluster.target(node), &["crictl", "ps", "-q", &label])
            .await?;
        Ok((!running.is_empty()).then_some(()))
    })
    .await?;
    until("the restore's objects are gone", READY_TIMEOUT, || async {
        let all = cluster
            .env
            .kubectl(&[
                "-n",
                cluster.namespace,
                "get",
                "pod,pvc,svc,secret",
                "-oname",
            ])
            .await?;
        let disks = all.lines().filter(|name| name.ends_with("-root")).count();
        ensure!(
            !all.contains("-snapshot") && disks == cluster.vms().await?.len(),
            "{all}"
        );
        Ok(Some(()))
    })
    .await
}

async fn restore_and_cancel(cluster: &Cluster<'_>, flags: &[&str]) -> Result<()> {
    let cancel = async {
        wait_for_phase(cluster, &[RestorePhase::Restoring, RestorePhase::Joining]).await?;
        restore(cluster, &["--cancel"]).await
    };
    let (restored, cancelled) = tokio::join!(restore(cluster, flags), cancel);
    cancelled?;
    ensure_fails(restored, "was cancelled")
}
