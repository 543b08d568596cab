//! Group `volume-restore`: a restore with volumes on fake hosts, with real files.
//!
//! The scenario does the CSI driver's work: it creates and hotplugs a DataVolume, and gives the guest
//! a PersistentVolume that finds the disk by its serial.

pub(crate) mod recreate;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::backup::FILE_ANNOTATION;
use guestcluster_api::labels;
use guestcluster_api::restore::RestorePhase;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::storage::{CLONE_SECONDS, Driver as Storage, HOTPLUG_DIR, snapshots};
use guestcluster_infra::tools::ensure_snapshot_crds;
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{Driver, NAMESPACE, worker};
use crate::backup::{restore, schedule, storage};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::security::guest_kubectl;
use crate::suite::Scenario;
use crate::wait::until;
use crate::{install, scenario};

const TIMEOUT: Duration = Duration::from_secs(240);
const CLAIM: &str = "data";
/// No clone that is left to this storage is filled before a scenario ends.
const SLOW_CLONES: &str = "slow-clones";
/// Prints the name and checksum of every file.
const CHECKSUMS: &str = "find . -type f | sort | xargs sha256sum";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install_with_snapshots, faults, prerequisite),
        scenario!(files_come_back, faults),
    ]
}

/// The operator looks for the snapshot API when it starts.
pub(crate) async fn install_with_snapshots(env: &TestEnv) -> Result<()> {
    let mut class = Storage::Network.class(SLOW_CLONES);
    class["parameters"] = json!({ CLONE_SECONDS: "3600" });
    apply(env, &class).await?;
    install_for(env, &[(SLOW_CLONES, Storage::Network)]).await
}

/// Installs the snapshot API, and the chart with volumes on these StorageClasses.
pub(crate) async fn install_for(env: &TestEnv, classes: &[(&str, Storage)]) -> Result<()> {
    let crds = ensure_snapshot_crds(&Progress::detect())?;
    for plural in ["classes", "contents", "s"] {
        let file = crds.join(format!(
            "snapshot.storage.k8s.io_volumesnapshot{plural}.yaml"
        ));
        env.kubectl(&["apply", "-f", &file.to_string_lossy()])
            .await?;
    }
    until("the snapshot API is served", TIMEOUT, || async {
        kubectl(env, "get volumesnapshots").await?;
        for (_, driver) in classes {
            apply(env, &snapshots::class(*driver)).await?;
        }
        Ok(Some(()))
    })
    .await?;
    let names: Vec<_> = classes.iter().map(|(name, _)| *name).collect();
    let allow = format!(
        "--set=volumes.allowedStorageClasses={{{}}}",
        names.join(",")
    );
    install::install_chart(env, &install::chart(env), &[&allow]).await
}

/// A restore undoes changed, deleted and added files, and the deletion of their PVC.
async fn files_come_back(env: &TestEnv) -> Result<()> {
    let cluster = &Cluster::new(env, NAMESPACE, "files");
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    restore_files(cluster, SLOW_CLONES).await?;
    cluster.delete().await
}

/// Takes a guest of 1 + 1 through a restore of a volume of this StorageClass.
pub(crate) async fn restore_files(cluster: &Cluster<'_>, class: &str) -> Result<()> {
    let env = cluster.env;
    provision(cluster, Some(class)).await?;
    let write = "echo old >changed && mkdir dir && head -c 4194304 /dev/urandom >dir/deleted";
    let before = run(cluster, &format!("{write} && {CHECKSUMS}")).await?;
    ensure!(before.lines().count() == 2, "the volume holds {before}");
    back_up(cluster).await?;

    run(cluster, "echo new >changed && rm -r dir && touch added").await?;
    let changed = run(cluster, CHECKSUMS).await?;
    ensure!(changed != before, "the changes did not reach the volume");
    guest_kubectl(cluster, &format!("delete pvc {CLAIM}"), "").await?;

    let flags = ["--backup", &backup_name(cluster), "--volumes"];
    with_snapshotter(env, restore::restore(cluster, &flags)).await?;
    ensure_backups(cluster).await?;
    restore::wait_for_phase(cluster, &[RestorePhase::Completed]).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let after = run(cluster, CHECKSUMS).await?;
    ensure!(after == before, "the volume holds {after}, not {before}");

    let copies = format!(
        "-n {NAMESPACE} get dv,pvc -o name -l {}={}",
        labels::DISK,
        labels::DISK_COPY
    );
    until("the restore's copies are deleted", TIMEOUT, || async {
        let left = kubectl(env, &copies).await?;
        ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

/// Attaches a DataVolume to the worker, and returns its path there.
async fn plug(driver: &Driver<'_>, volume: &str) -> Result<String> {
    let cluster = driver.cluster;
    let (env, vm) = (cluster.env, worker(cluster).await?);
    driver.attach(&vm, volume).await?;
    let disk = cluster.infra_object(&format!("dv/{volume}")).await?;
    let serial = disk["metadata"]["uid"].as_str().context("no UID")?;
    let path = format!("{HOTPLUG_DIR}/{serial}");
    // The fake virt-handler attaches disks only at boot.
    kubectl(env, &format!("-n {NAMESPACE} delete vmi {vm} --wait=false")).await?;
    until("the worker has the disk", TIMEOUT, || async {
        env.exec(cluster.target(&vm), &["ls", &path])
            .await
            .map(Some)
    })
    .await?;
    cluster.wait_until_healthy(1, 1).await?;
    Ok(path)
}

/// Gives the guest a PVC, and returns the DataVolume that has its data.
async fn provision(cluster: &Cluster<'_>, class: Option<&str>) -> Result<String> {
    let driver = Driver::enable(cluster).await?;
    let volume = driver.create_in(class, 1).await?;
    let path = plug(&driver, &volume).await?;
    let node = json!({ "key": labels::NODE_POOL, "operator": "In", "values": ["general"] });
    let pv = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": volume },
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": { "storage": "1Gi" },
            "hostPath": { "path": path, "type": "Directory" },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [node] }] } },
        },
    });
    let pvc = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": CLAIM },
        "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
            "storageClassName": "", "volumeName": volume,
        },
    });
    guest_kubectl(cluster, "create -f -", &format!("{pv}\n{pvc}")).await?;
    Ok(volume)
}

fn backup_name(cluster: &Cluster<'_>) -> String {
    format!("{}-with-volumes", cluster.name)
}

async fn back_up(cluster: &Cluster<'_>) -> Result<()> {
    let mut policy = storage::pvc(cluster).await?;
    policy["volumeSnapshots"] = json!(true);
    cluster.edit(&json!({ "backup": policy })).await?;
    cluster.settle().await?;
    let backup = with_snapshotter(cluster.env, storage::take(cluster, &backup_name(cluster))).await;
    let volumes = json!(backup?.status.and_then(|status| status.volumes));
    ensure!(volumes == json!({ "total": 1, "ready": 1 }), "{volumes}");
    Ok(())
}

/// The restore has saved the volume's earlier data, and the restored backup names its file.
async fn ensure_backups(cluster: &Cluster<'_>) -> Result<()> {
    let api = schedule::api(cluster);
    let all = api.list(&ListParams::default()).await?;
    let saved = all.iter().find(|one| {
        one.name_any()
            .starts_with(&format!("{}-before-restore-", cluster.name))
    });
    let volumes = json!(saved.context("the restore took no backup")?.status)["volumes"].take();
    ensure!(volumes == json!({ "total": 1, "ready": 1 }), "{volumes}");
    let restored = api.get(&backup_name(cluster)).await?;
    let file = restored.annotations().get(FILE_ANNOTATION);
    ensure!(
        file.is_some_and(|file| file.contains(&backup_name(cluster))),
        "{file:?}"
    );
    Ok(())
}

async fn with_snapshotter<T>(env: &TestEnv, work: impl Future<Output = Result<T>>) -> Result<T> {
    let snapshotter = async {
        loop {
            snapshots::take_pending(env.client(), env.infra()?.run_dir(), NAMESPACE).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        done = work => done,
        failed = snapshotter => failed,
    }
}

/// Runs a script on the PVC, and returns its output.
async fn run(cluster: &Cluster<'_>, script: &str) -> Result<String> {
    guest_kubectl(
        cluster,
        "create -f -",
        &script_pod(CLAIM, script).to_string(),
    )
    .await?;
    let (succeeded, output) = until(script, TIMEOUT, || async {
        let status = guest_kubectl(cluster, "get pod script -o jsonpath={.status}", "").await?;
        let status: Value = serde_json::from_str(&status)?;
        let succeeded = status["phase"] == "Succeeded";
        ensure!(succeeded || status["phase"] == "Failed", "{status}");
        Ok(Some((
            succeeded,
            guest_kubectl(cluster, "logs script", "").await?,
        )))
    })
    .await?;
    ensure!(succeeded, "{script}: {output}");
    guest_kubectl(cluster, "delete pod script", "").await?;
    Ok(output)
}

/// The Pod `script`, which runs in the root of a PVC.
pub(crate) fn script_pod(claim: &str, script: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "script" },
        "spec": {
            "restartPolicy": "Never",
            "tolerations": [{ "operator": "Exists" }],
            "containers": [{
                "name": "script", "image": "registry.local/busybox:1", "workingDir": "/data",
                "command": ["/bin/sh", "-c", format!("{script} && sync")],
                "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
            }],
            "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": claim } }],
        },
    })
}
