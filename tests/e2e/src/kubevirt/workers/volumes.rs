//! Volumes that move between, or are shared by, two workers.

use anyhow::{Result, ensure};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::servers::nfs::{MOUNT_OPTIONS, NfsServer};
use serde_json::{Value, json};

use super::guest;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::kubevirt::Vm;
use crate::kubevirt::lifecycle::wait_until_ready;

/// The Deployment with the CSI driver's volume, and its PVC.
const WRITER: &str = "writer";
const SHARED: &str = "shared";

/// A Pod on one of two workers gets a volume from the CSI driver.
pub async fn volumes(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let class = json!({ "name": "growing", "default": true, "allowVolumeExpansion": true });
    let volumes = json!({ "volumes": { "enabled": true, "storageClasses": [class] } });
    guest.create_with_workers(&volumes).await?;
    guest.wait_for_condition("VolumesReady", "True", "").await?;
    guest
        .apply_in_guest(&claim(WRITER, "ReadWriteOnce", "1Gi"))
        .await?;
    guest
        .apply_in_guest(&workload("Deployment", WRITER))
        .await?;
    holder_first(&guest).await.map(drop)
}

/// With the manual's binding, the mounted file system grows with its PVC.
pub async fn volume_grows(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let account = format!(
        "{}:{}-guest-csi",
        guest.cluster.namespace, guest.cluster.name
    );
    let bind = format!(
        "create clusterrolebinding expansion --clusterrole=guestcluster-volume-expansion --serviceaccount={account}"
    );
    kubectl(env, &bind).await?;
    guest
        .apply_in_guest(&claim(WRITER, "ReadWriteOnce", "2Gi"))
        .await?;
    guest
        .wait("the file system has grown", || async {
            let size = guest
                .exec("deployment/writer", "df -Pm /data | awk 'END { print $2 }'")
                .await?;
            ensure!(size.parse::<u32>()? > 1800, "it has {size} MiB");
            Ok(())
        })
        .await
}

/// A Pod on each worker reads what the other wrote.
pub async fn pods_share_an_nfs_export(env: &TestEnv) -> Result<()> {
    let (guest, _server) = (guest(env), NfsServer::start()?);
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": SHARED },
        "spec": {
            "accessModes": ["ReadWriteMany"], "capacity": { "storage": "1Gi" },
            "nfs": { "server": ROUTER, "path": "/" }, "mountOptions": MOUNT_OPTIONS,
        },
    });
    let mut claim = claim(SHARED, "ReadWriteMany", "1Gi");
    claim["spec"]["storageClassName"] = json!("");
    for object in [volume, claim, workload("DaemonSet", SHARED)] {
        guest.apply_in_guest(&object).await?;
    }
    let [a, b] = guest.workers().await?;
    for (from, to) in [(&a, &b), (&b, &a)] {
        write(from, SHARED).await?;
        read(to, SHARED, from).await?;
    }
    // The mounts must go before their server.
    guest
        .in_guest("delete daemonset shared --cascade=foreground")
        .await
        .map(drop)
}

/// QEMU dies with the volume attached.
pub async fn file_follows_after_a_kill(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [from, to] = holder_first(&guest).await?;
    write(&from, WRITER).await?;
    let (namespace, (launcher, _)) = (guest.cluster.namespace, from.launcher().await?);
    let exec = format!("-n {namespace} exec {launcher} -c compute --");
    let pid = kubectl(env, &format!("{exec} pgrep qemu-system")).await?;
    kubectl(env, &format!("{exec} kill -KILL {}", pid.trim())).await?;
    read(&to, WRITER, &from).await?;
    wait_until_ready(&from).await
}

/// A scale-down drains the worker that has the volume.
pub async fn file_follows_in_a_drain(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [from, to] = holder_first(&guest).await?;
    write(&from, WRITER).await?;
    from.edit_pool(&json!({ "replicas": 0 })).await?;
    read(&to, WRITER, &from).await?;
    from.wait_until_removed().await?;
    guest.cluster.delete().await
}

/// Returns the workers, first the one whose Pod has the volume.
async fn holder_first<'a>(guest: &Vm<'a>) -> Result<[Vm<'a>; 2]> {
    guest
        .wait("the writer runs", || async {
            let [a, b] = guest.workers().await?;
            match a.pod_of(WRITER).await {
                Ok(_) => Ok([a, b]),
                Err(_) => b.pod_of(WRITER).await.map(|_| [b, a]),
            }
        })
        .await
}

async fn write(worker: &Vm<'_>, app: &str) -> Result<()> {
    let name = &worker.machine;
    run(worker, app, &format!("echo {name} > /data/{name}; sync")).await
}

async fn read(worker: &Vm<'_>, app: &str, author: &Vm<'_>) -> Result<()> {
    let name = &author.machine;
    run(worker, app, &format!("grep -x {name} /data/{name}")).await
}

async fn run(worker: &Vm<'_>, app: &str, script: &str) -> Result<()> {
    worker
        .wait(&format!("{}: {script}", worker.machine), || async {
            worker
                .exec(&worker.pod_of(app).await?.0, script)
                .await
                .map(drop)
        })
        .await
}

fn claim(name: &str, mode: &str, size: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name },
        "spec": { "accessModes": [mode], "resources": { "requests": { "storage": size } } },
    })
}

/// Its Pods mount the PVC of the same name, and leave an unreachable Node before that has rebooted.
fn workload(kind: &str, name: &str) -> Value {
    let labels = json!({ "app": name });
    let pod = json!({
        "tolerations": [{ "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1 }],
        "containers": [{
            "name": name,
            "image": "registry.local/busybox:1",
            "command": ["/bin/sh", "-c", "trap exit TERM; sleep 86400 & wait"],
            "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
        }],
        "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": name } }],
    });
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": { "name": name },
        "spec": { "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": pod } },
    })
}
