//! VolumeSnapshots in a guest, and volume data in a backup, on storage with real snapshots.

use anyhow::{Result, ensure};
use guestcluster_api::restore::RestorePhase;
use guestcluster_infra::real_hosts::snapshots::{CLASS, HOST};
use serde_json::{Value, json};

use super::{Vm, poll};
use crate::backup::storage;
use crate::env::TestEnv;
use crate::kubectl::{discard, kubectl};
use crate::services::volumes::restore::script_pod;

const NAME: &str = "data";
const API: &str = "snapshot.storage.k8s.io";

pub async fn create_with_snapshots(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    let modes = json!({ "accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem" });
    let profile = json!({ "spec": { "claimPropertySets": [modes] } });
    kubectl(
        env,
        &format!("patch storageprofile {CLASS} --type=merge -p {profile}"),
    )
    .await?;
    let class = json!({ "name": "kubevirt", "infraStorageClassName": CLASS, "default": true });
    vm.apply(&json!({
        "controlPlane": { "placement": { "nodeSelector": { "kubernetes.io/hostname": HOST } } },
        "volumes": { "enabled": true, "snapshots": true, "storageClasses": [class] },
    }))
    .await?;
    vm.wait_for_console("bootstrap succeeded").await?;
    for condition in ["Ready", "AddonsReady", "VolumesReady"] {
        vm.wait_for_condition(condition, "True", "").await?;
    }
    Ok(())
}

/// A PVC made from a snapshot has the file that was deleted from the original.
pub async fn file_comes_back_from_a_snapshot(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    apply(&vm, &claim("first", "128Mi", &Value::Null)).await?;
    run(&vm, "first", "echo precious > file").await?;
    let snapshot = json!({
        "apiVersion": format!("{API}/v1"), "kind": "VolumeSnapshot", "metadata": { "name": "before" },
        "spec": { "source": { "persistentVolumeClaimName": "first" } },
    });
    apply(&vm, &snapshot).await?;
    let ready = "wait volumesnapshot/before --for=jsonpath={.status.readyToUse}=true";
    vm.wait("snapshot ready", || in_guest(&vm, ready, ""))
        .await?;
    run(&vm, "first", "rm file").await?;
    let source = json!({ "apiGroup": API, "kind": "VolumeSnapshot", "name": "before" });
    let size = "get volumesnapshot/before -o jsonpath={.status.restoreSize}";
    let size = poll("the size", || in_guest(&vm, size, "")).await?;
    apply(&vm, &claim("second", &size, &source)).await?;
    run(&vm, "second", "grep -x precious file").await
}

/// `restore --volumes` brings back a file that was deleted after the backup.
pub async fn restore_puts_volumes_back(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    let mut policy = storage::pvc(&vm.cluster).await?;
    policy["volumeSnapshots"] = json!(true);
    vm.cluster.edit(&json!({ "backup": policy })).await?;
    let status = storage::take(&vm.cluster, "with-volumes").await?.status;
    let volumes = json!(status.and_then(|status| status.volumes));
    ensure!(volumes == json!({ "total": 2, "ready": 2 }), "{volumes}");
    vm.report("backup taken");
    run(&vm, "second", "rm file && touch later").await?;

    // Under emulation, following the restore would take longer than a command may.
    let command = [
        "restore",
        NAME,
        "-n",
        vm.cluster.namespace,
        "--volumes",
        "--dry-run",
    ];
    let patch = env.plugin(&command).await?;
    let namespace = format!("--namespace={}", vm.cluster.namespace);
    env.kubectl(&[
        "patch",
        &namespace,
        "guestcluster",
        NAME,
        "--type=merge",
        "-p",
        &patch,
    ])
    .await?;
    for phase in [
        RestorePhase::Restoring,
        RestorePhase::Joining,
        RestorePhase::Completed,
    ] {
        vm.wait(&format!("restore {phase:?}"), || async {
            let status = vm.cluster.get().await?.status.unwrap_or_default();
            let restore = status.restore.unwrap_or_default();
            let progress = status.conditions.iter().find(|c| c.type_ == "Reconciling");
            ensure!(restore.phase == phase, "{restore:?} {progress:?}");
            Ok(())
        })
        .await?;
    }
    run(&vm, "second", "grep -x precious file && ! test -e later").await?;
    run(&vm, "first", "! test -e file").await?;
    wait_for_count(&vm, "dv -l guestcluster.dev/disk=copy", 0).await
}

/// The guest's snapshot goes with the guest, and those of the backup with its file.
pub async fn deletion_keeps_only_the_backup(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, NAME);
    let namespace = vm.cluster.namespace;
    wait_for_count(&vm, "volumesnapshots", 3).await?;
    vm.cluster.delete().await?;
    wait_for_count(&vm, "dv", 0).await?;
    wait_for_count(&vm, "volumesnapshots", 2).await?;
    let expire = r#"patch gcb with-volumes --type=merge -p {"spec":{"expire":true}}"#;
    kubectl(env, &format!("-n {namespace} {expire}")).await?;
    wait_for_count(&vm, "gcb,volumesnapshots,volumesnapshotcontents", 0).await?;
    let storage = "pvc/backups secret/backup-key";
    discard(env, &format!("-n {namespace} {storage}"))
        .await
        .map(drop)
}

async fn wait_for_count(vm: &Vm<'_>, objects: &str, count: usize) -> Result<()> {
    let list = format!("-n {} get {objects} -o name", vm.cluster.namespace);
    vm.wait(&format!("{count} {objects}"), || async {
        let found = kubectl(vm.cluster.env, &list).await?;
        ensure!(found.lines().count() == count, "{found}");
        Ok(())
    })
    .await
}

fn claim(name: &str, size: &str, source: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name },
        "spec": {
            "accessModes": ["ReadWriteOnce"], "dataSource": source,
            "resources": { "requests": { "storage": size } },
        },
    })
}

/// Runs a script in a Pod, in the root of a PVC. It must succeed.
async fn run(vm: &Vm<'_>, claim: &str, script: &str) -> Result<()> {
    apply(vm, &script_pod(claim, script)).await?;
    let what = format!("{claim}: {script}");
    let phase = vm.wait(&what, || async {
        let phase = in_guest(vm, "get pod script -o jsonpath={.status.phase}", "").await?;
        ensure!(
            phase == "Succeeded" || phase == "Failed",
            "the Pod is {phase}"
        );
        Ok(phase)
    });
    ensure!(phase.await? == "Succeeded", "{script} failed on {claim}");
    poll("delete the Pod", || {
        in_guest(vm, "delete pod script --ignore-not-found", "")
    })
    .await
    .map(drop)
}

async fn apply(vm: &Vm<'_>, object: &Value) -> Result<()> {
    let text = object.to_string();
    poll("apply", || in_guest(vm, "apply -f -", &text))
        .await
        .map(drop)
}

async fn in_guest(vm: &Vm<'_>, line: &str, input: &str) -> Result<String> {
    let env = vm.cluster.env;
    let file = env.infra()?.run_dir().root().join("snapshots.kubeconfig");
    std::fs::write(&file, json!(vm.cluster.kubeconfig().await?).to_string())?;
    let line = format!("--kubeconfig={} {line}", file.display());
    env.kubectl_with(&line.split(' ').collect::<Vec<_>>(), input)
        .await
}
