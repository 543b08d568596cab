//! Group `site-storage`: real machines on the model of each storage driver.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use guestcluster_infra::storage::{Driver, TRANSFER_SECONDS};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::cluster::{Cluster, READY_TIMEOUT, is_ready};
use crate::env::TestEnv;
use crate::kubectl::apply;
use crate::scenario;
use crate::services::NAMESPACE;
use crate::services::volumes::restore::{install_for, restore_files};
use crate::suite::Scenario;
use crate::wait::until;

const MODELS: [&str; 5] = [
    "longhorn",
    "linstor",
    "linstor-local",
    "ceph-rbd",
    "local-path",
];

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install, faults, prerequisite),
        scenario!(longhorn, faults),
        scenario!(linstor, faults),
        scenario!(linstor_local, faults),
        scenario!(ceph_rbd, faults),
        scenario!(local_path, faults),
    ]
}

fn driver(name: &str) -> Result<Driver> {
    Driver::model(name).with_context(|| format!("there is no model {name}"))
}

async fn install(env: &TestEnv) -> Result<()> {
    let mut shared = Vec::new();
    for name in MODELS {
        let driver = driver(name)?;
        let mut class = driver.class(name);
        // So that the copies of an image overlap.
        class["parameters"][TRANSFER_SECONDS] = json!("3");
        apply(env, &class).await?;
        shared.extend((!driver.is_host_local()).then_some((name, driver)));
    }
    install_for(env, &shared).await
}

async fn longhorn(env: &TestEnv) -> Result<()> {
    life(env, "longhorn").await
}

async fn linstor(env: &TestEnv) -> Result<()> {
    life(env, "linstor").await
}

async fn linstor_local(env: &TestEnv) -> Result<()> {
    life(env, "linstor-local").await
}

async fn ceph_rbd(env: &TestEnv) -> Result<()> {
    life(env, "ceph-rbd").await
}

async fn local_path(env: &TestEnv) -> Result<()> {
    life(env, "local-path").await
}

/// A guest's volumes must follow their Pods, so host-local storage has none to restore.
async fn life(env: &TestEnv, class: &str) -> Result<()> {
    let guest = &Cluster::new(env, NAMESPACE, class);
    let machine = json!({ "rootDisk": { "storageClassName": class } });
    let spec = json!({
        "controlPlane": { "replicas": 1, "machine": machine },
        "workers": [{ "name": "general", "replicas": 1, "machine": machine }],
    });
    guest.apply(1, &spec).await?;
    guest.wait_until_healthy(1, 1).await?;
    roll(guest).await?;
    if !driver(class)?.is_host_local() {
        restore_files(guest, class).await?;
    }
    lose_host(guest).await?;
    guest.delete().await
}

async fn roll(guest: &Cluster<'_>) -> Result<()> {
    let old = guest.vms().await?;
    let now = format!("{:.0}", Timestamp::now());
    guest.edit(&json!({ "rolloutAfter": now })).await?;
    until("every machine is replaced", 2 * READY_TIMEOUT, || async {
        let vms = guest.vms().await?;
        Ok(vms.keys().all(|name| !old.contains_key(name)).then_some(()))
    })
    .await?;
    guest.wait_until_healthy(1, 1).await
}

/// The control plane's host dies and returns. Its only member keeps its disk.
async fn lose_host(guest: &Cluster<'_>) -> Result<()> {
    let (env, members) = (guest.env, guest.control_plane().await?);
    let host = guest.host_of(&members[0]).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    let hosts = kube::Api::all(env.client());
    let noticed = until("the host is not ready", READY_TIMEOUT, || async {
        Ok((!is_ready(&hosts.get(&host).await?)).then_some(()))
    })
    .await;
    env.fault(Fault::ReviveHost(host)).await?;
    noticed?;
    guest.wait_until_healthy(1, 1).await?;
    ensure!(
        guest.control_plane().await? == members,
        "the member was replaced"
    );
    Ok(())
}
