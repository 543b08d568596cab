//! Group `gameday-recovery`: the experiments that go back to a backup.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use guestcluster_api::labels;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::storage::{HOTPLUG_DIR, snapshots};
use guestcluster_infra::tools::ensure_snapshot_crds;
use serde_json::{Value, json};

use super::{GameDay, NAMESPACE, ensure_clean, ensure_messages, guest_name, template};
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::{apply, discard, kubectl};
use crate::platform::classes::object;
use crate::security::guest_kubectl;
use crate::services::volumes::restore::install_with_snapshots;
use crate::services::volumes::{GATE, set_gates};
use crate::suite::Scenario;
use crate::wait::until;
use crate::{baking, scenario};

const VERSIONS: [&str; 2] = ["v1.34.0", "v1.34.3"];

/// The scenarios. Each needs only the first.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install_with_snapshots, faults, prerequisite),
        scenario!(recreates_with_a_volume, faults),
        scenario!(fails_without_image_or_key, faults),
        scenario!(interrupted_recreation_cleans_up, faults),
        scenario!(interrupted_upgrade_cleans_up, faults),
        scenario!(upgrades_and_goes_back, faults),
    ]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    ensure_snapshot_crds(progress)?;
    mirror::install(&VERSIONS, progress)
}

async fn upgrades_and_goes_back(env: &TestEnv) -> Result<()> {
    let mirror = Mirror::start()?;
    for version in VERSIONS {
        mirror.publish(version).await?;
    }
    baking::install(env, &mirror, &json!({})).await?;
    template(env).create_namespace().await?;
    let [old, new] = VERSIONS;
    let workers = json!([{ "name": "general", "replicas": 1 }]);
    let spec = json!({ "version": old, "controlPlane": { "replicas": 1 }, "workers": workers });
    let manifest = object("GuestCluster", "template", &spec).to_string();
    let flags = format!("-n {NAMESPACE} --experiments upgrade --upgrade-to {new} --timeout 5m");
    let run = GameDay::spawn(env, &manifest, &flags).await?;
    let report = run.finish(true, &["Passed"; 4]).await?;
    ensure_messages(&report, &[("upgrade", new), ("undo-upgrade", old)])?;
    ensure_clean(env).await
}

/// The registry lacks the new image, and the backup's key is lost with the guest.
async fn fails_without_image_or_key(env: &TestEnv) -> Result<()> {
    let image = json!({ "registry": "registry.local/absent:1" });
    let flags = format!(
        "--experiments restore,recreate --upgrade-to v1.37.0 --upgrade-image {image} --timeout 90s"
    );
    let mut run = GameDay::start(env, 1, &json!({}), &flags).await?;
    run.read_until("  waiting for the deletion of GuestCluster")
        .await?;
    // The key of the built-in backups is backup storage too, and its deletion is refused.
    let key = format!("{},{}", labels::BACKUP_STORAGE, labels::GAMEDAY);
    kubectl(env, &format!("-n {NAMESPACE} delete secret -l {key}")).await?;
    let report = run
        .finish(
            false,
            &["Passed", "Passed", "Failed", "Passed", "Failed", "Passed"],
        )
        .await?;
    ensure_messages(
        &report,
        &[("upgrade", "timed out"), ("recreate", "cannot read Secret")],
    )?;
    ensure_clean(env).await
}

async fn interrupted_recreation_cleans_up(env: &TestEnv) -> Result<()> {
    let mut run = GameDay::start(env, 1, &json!({}), "--experiments recreate").await?;
    run.read_until("  the restore is running").await?;
    until("the guest exists again", READY_TIMEOUT, || async {
        guest_name(env).await.map(Some)
    })
    .await?;
    // The command for a killed game day selects by this label.
    let line = format!(
        "-n {NAMESPACE} get guestcluster,secret -o name -l {}",
        labels::GAMEDAY
    );
    let labelled = kubectl(env, &line).await?;
    run.interrupt(env).await?;
    run.finish(false, &["Passed", "Skipped", "Passed"]).await?;
    anyhow::ensure!(
        labelled.contains("guestcluster") && labelled.contains("-ca\n"),
        "only these have the label: {labelled}"
    );
    ensure_clean(env).await
}

/// The new image is absent, so the upgrade is still under way at the interrupt.
async fn interrupted_upgrade_cleans_up(env: &TestEnv) -> Result<()> {
    let image = json!({ "registry": "registry.local/absent:1" });
    let flags = format!("--experiments upgrade --upgrade-to v1.37.0 --upgrade-image {image}");
    let mut run = GameDay::start(env, 1, &json!({}), &flags).await?;
    run.read_until("upgrade: started").await?;
    let version = format!("-n {NAMESPACE} get guestcluster -o jsonpath={{.items[*].spec.version}}");
    until("the upgrade has begun", READY_TIMEOUT, || async {
        Ok((kubectl(env, &version).await? == "v1.37.0").then_some(()))
    })
    .await?;
    run.interrupt(env).await?;
    run.finish(false, &["Passed", "Skipped", "Skipped", "Passed"])
        .await?;
    ensure_clean(env).await
}

async fn recreates_with_a_volume(env: &TestEnv) -> Result<()> {
    set_gates(env, &["CPUManager", GATE]).await?;
    template(env).create_namespace().await?;
    let mut backup = storage::pvc(&template(env)).await?;
    backup["volumeSnapshots"] = json!(true);
    let spec = json!({ "topology": "Converged", "workers": [], "volumes": { "enabled": true }, "backup": backup });
    let mut run = GameDay::start(env, 1, &spec, "--experiments recreate --timeout 4m").await?;
    run.read_until("recreate: started").await?;
    let name = guest_name(env).await?;
    let cluster = Cluster::new(env, NAMESPACE, &name);
    let report = tokio::select! {
        report = run.finish(true, &["Passed"; 3]) => report,
        failed = act_as_driver(&cluster) => failed,
    };
    discard(
        env,
        &format!("-n {NAMESPACE} pvc/backups secret/backup-key"),
    )
    .await?;
    ensure_messages(&report?, &[("recreate", "and a volume")])?;
    ensure_clean(env).await
}

/// Does the work of the CSI driver, whose images are unavailable. Returns only an error.
async fn act_as_driver(cluster: &Cluster<'_>) -> Result<Value> {
    let (env, volume) = (cluster.env, format!("{}-pv-{:028}", cluster.name, 1));
    let labels = json!({ labels::CLUSTER: cluster.name, labels::DISK: labels::DISK_VOLUME });
    let disk = json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
        "metadata": { "name": volume, "namespace": NAMESPACE, "labels": labels },
        "spec": { "source": { "blank": {} }, "storage": { "resources": { "requests": { "storage": "1Gi" } } } },
    });
    apply(env, &disk).await?;
    let pv = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": volume },
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": { "storage": "1Gi" },
            "storageClassName": "kubevirt", "persistentVolumeReclaimPolicy": "Delete",
            "hostPath": { "path": format!("{HOTPLUG_DIR}/data"), "type": "Directory" },
        },
    });
    guest_kubectl(cluster, "create -f -", &pv.to_string()).await?;
    attach(cluster, &volume).await?;
    let disk_uid = format!("-n {NAMESPACE} get dv {volume} -o jsonpath={{.metadata.uid}}");
    let original = kubectl(env, &disk_uid).await?;
    let phase = format!("-n {NAMESPACE} get guestcluster -o jsonpath={{..status.restore.phase}}");
    while kubectl(env, &phase).await? != "Completed" {
        snapshots::take_pending(env.client(), env.infra()?.run_dir(), NAMESPACE).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    anyhow::ensure!(
        kubectl(env, &disk_uid).await? != original,
        "the volume is the old one"
    );
    attach(cluster, &volume).await?;
    std::future::pending().await
}

async fn attach(cluster: &Cluster<'_>, volume: &str) -> Result<()> {
    let (env, vm) = (
        cluster.env,
        cluster.control_plane().await?.pop().context("no machine")?,
    );
    let disk = json!({ "serial": "data", "disk": { "bus": "scsi" } });
    let body = json!({ "name": volume, "disk": disk, "volumeSource": { "dataVolume": { "name": volume } } });
    let path = format!(
        "/apis/subresources.kubevirt.io/v1/namespaces/{NAMESPACE}/virtualmachines/{vm}/addvolume"
    );
    let arguments = ["replace", "-f-", "--validate=false", "--raw", &path];
    env.kubectl_with(&arguments, &body.to_string()).await?;
    let status = format!("-n {NAMESPACE} get vmi {vm} -o jsonpath={{.status.volumeStatus}}");
    until("the VMI lists the volume", READY_TIMEOUT, || async {
        Ok(kubectl(env, &status).await?.contains(volume).then_some(()))
    })
    .await?;
    // The fake virt-handler attaches disks only at boot.
    kubectl(env, &format!("-n {NAMESPACE} delete vmi {vm} --wait=false"))
        .await
        .map(drop)
}
