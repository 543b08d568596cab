//! Host-local volumes, StorageProfiles and default classes.

use guestcluster_api::names;
use guestcluster_infra::storage::{
    DEFAULT_CLASS, DEFAULT_VIRT_CLASS, Driver, STORAGE_CLASS, TRANSFER_SECONDS,
};
use serde_json::json;

use super::single;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::{apply, ensure_fields, kubectl};
use crate::wait::until;

/// With a CSI driver, the launcher Pod is the first consumer of Block volumes.
pub async fn host_local_storage(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "lvm", "g");
    create_on(&cluster, Driver::Lvm, "Block").await?;
    cluster.ensure_etcd_healthy().await?;
    cluster.delete().await?;
    kubectl(env, "delete sc lvm").await.map(drop)
}

/// Without CSI, CDI knows no access mode, and KubeVirt binds the volumes with a temporary Pod.
pub async fn empty_storage_profile(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "local-path", "g");
    let _machines = cluster.fake_machines().await?;
    create_on(&cluster, Driver::LocalPath, "Filesystem").await?;
    let profile = cluster.infra_object("storageprofile/local-path").await?;
    ensure_fields(
        &profile["status"],
        &json!({ "storageClass": "local-path", "claimPropertySets": null }),
    )?;
    cluster.delete().await?;
    kubectl(env, "delete sc local-path").await.map(drop)
}

/// Three control planes confined to three of five hosts: a disk that picks its own host strands one.
async fn create_on(cluster: &Cluster<'_>, driver: Driver, mode: &str) -> anyhow::Result<()> {
    let class = cluster.namespace;
    apply(cluster.env, &driver.class(class)).await?;
    let disk = json!({ "size": "4Gi", "storageClassName": class });
    let spec = json!({ "controlPlane": {
        "machine": { "rootDisk": disk, "etcdDisk": disk },
        "placement": { "nodeSelector": { "topology.kubernetes.io/zone": "zone-a" } },
    }});
    cluster.apply(0, &spec).await?;
    cluster.settle().await?;
    let machines = cluster.control_plane().await?;
    anyhow::ensure!(
        machines == ["g-cp-1", "g-cp-2", "g-cp-3"],
        "machines were replaced: {machines:?}"
    );
    for machine in &machines {
        let host = cluster.host_of(machine).await?;
        let expected = json!({
            "metadata": { "annotations": { "volume.kubernetes.io/selected-node": host } },
            "spec": { "volumeMode": mode, "accessModes": ["ReadWriteOnce"] },
        });
        for disk in [names::root_disk(machine), names::etcd_disk(machine)] {
            ensure_fields(
                &cluster.infra_object(&format!("pvc/{disk}")).await?,
                &expected,
            )?;
        }
    }
    cluster
        .wait_for_condition("StorageSpread", "True", "DisksSpread")
        .await
}

/// The cluster's only default is CDI's. The class is slow, so that status shows the import's progress.
pub async fn default_virt_class(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "virt-class", "g");
    let _machines = cluster.fake_machines().await?;
    let mut class = Driver::Network.class("virt");
    class["metadata"]["annotations"] = json!({ DEFAULT_VIRT_CLASS: "true" });
    class["parameters"] = json!({ TRANSFER_SECONDS: "8" });
    apply(env, &class).await?;
    let annotate = format!("annotate sc {STORAGE_CLASS} {DEFAULT_CLASS}");
    kubectl(env, &format!("{annotate}-")).await?;
    let outcome = async {
        cluster.apply(0, &single(&json!({}))).await?;
        cluster
            .wait_for_message("Ready", "False", "ImagePending", &["%"])
            .await?;
        cluster.settle().await?;
        let root = format!("pvc/{}", names::root_disk("g-cp-1"));
        let expected = json!({ "spec": { "storageClassName": "virt" } });
        ensure_fields(&cluster.infra_object(&root).await?, &expected)?;
        let backups = format!("pvc/{}", names::backup_storage("g"));
        let claim = until("the backups have a PVC", READY_TIMEOUT, || async {
            cluster.infra_object(&backups).await.map(Some)
        });
        ensure_fields(&claim.await?, &expected)?;
        cluster.delete().await
    }
    .await;
    kubectl(env, &format!("{annotate}=true")).await?;
    kubectl(env, "delete sc virt").await?;
    outcome
}
