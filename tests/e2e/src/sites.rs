//! Group `sites`: a first day on the model of each platform, with fake guests.

mod advice;
mod quirks;
pub(crate) mod storage;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::sites::{Allocator, Site};
use k8s_openapi::api::core::v1::Service;
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::backup::storage::KEY;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const NAMESPACE: &str = "tenant-a";
const FIXED_ADDRESS: &str = "10.79.0.101";

/// The scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(harvester, site),
        scenario!(openshift, site),
        scenario!(cozystack, site),
        scenario!(k3s, site),
        scenario!(talos, site),
    ]
}

async fn harvester(env: &TestEnv) -> Result<()> {
    first_day(
        env,
        &["cpu-manager", "load-balancer"],
        quirks::overcommit_and_halt,
    )
    .await
}

async fn openshift(env: &TestEnv) -> Result<()> {
    first_day(env, &[], quirks::rebalancing).await
}

async fn cozystack(env: &TestEnv) -> Result<()> {
    first_day(env, &["cpu-manager"], quirks::kubevirt_update).await
}

async fn k3s(env: &TestEnv) -> Result<()> {
    first_day(env, &["cpu-manager", "load-balancer"], quirks::host_ports).await
}

async fn talos(env: &TestEnv) -> Result<()> {
    first_day(env, &["taints"], quirks::site_policies).await
}

/// `failures` are the checks that fail before their advice is followed.
async fn first_day(
    env: &TestEnv,
    failures: &[&str],
    quirk: impl AsyncFn(&Cluster<'_>, &[String]) -> Result<()>,
) -> Result<()> {
    let (site, guest) = (
        &env.infra()?.options().site,
        &Cluster::new(env, NAMESPACE, "prod"),
    );
    let _fakes = guest.fake_machines().await?;
    let flags = advice::follow(env, site, failures).await?;
    advice::create(guest, &flags).await?;
    settle(guest).await?;
    let vms = uids(guest.vms().await?);
    load_balancer(guest, site).await?;
    back_up(guest).await?;
    quirk(guest, &flags).await?;
    drain(guest, site).await?;
    ensure!(uids(guest.vms().await?) == vms, "a VM was replaced");
    delete_and_retain(guest, vms.len()).await
}

async fn settle(guest: &Cluster<'_>) -> Result<()> {
    until("the guest is settled", READY_TIMEOUT, || async {
        guest.ensure_settled().await.map(Some)
    })
    .await
}

fn uids<K: ResourceExt>(objects: BTreeMap<String, K>) -> Vec<Option<String>> {
    objects.into_values().map(|object| object.uid()).collect()
}

/// Creates a LoadBalancer Service in the guest.
async fn expose(guest: &Cluster<'_>, port: u16, address: Option<&str>) -> Result<Api<Service>> {
    let services = Api::namespaced(guest.guest().await?, "default");
    let service = serde_json::from_value(json!({
        "metadata": { "namespace": "default", "name": format!("port-{port}") },
        "spec": {
            "type": "LoadBalancer", "loadBalancerIP": address,
            "ports": [{ "port": port, "nodePort": 30_000 + port % 1000, "protocol": "TCP" }],
        },
    }))?;
    services.create(&PostParams::default(), &service).await?;
    Ok(services)
}

async fn load_balancer(guest: &Cluster<'_>, site: &Site) -> Result<()> {
    let fixed = (site.allocator == Allocator::OnRequest).then_some(FIXED_ADDRESS);
    let grant = format!(
        "annotate namespace {NAMESPACE} {}={FIXED_ADDRESS}",
        labels::LOAD_BALANCER_ADDRESSES
    );
    kubectl(guest.env, &grant).await?;
    let services = expose(guest, 8080, fixed).await?;
    guest
        .edit(&json!({ "loadBalancers": { "enabled": true, "fixedAddresses": true } }))
        .await?;
    guest
        .wait_for_message("LoadBalancersReady", "True", "Available", &["1 of 1"])
        .await?;
    until(
        "the guest's Service has an address",
        READY_TIMEOUT,
        || async {
            let status = json!(services.get("port-8080").await?.status);
            let address = status["loadBalancer"]["ingress"][0]["ip"].as_str();
            Ok(address
                .filter(|address| fixed.is_none_or(|fixed| fixed == *address))
                .map(drop))
        },
    )
    .await
}

/// Takes and downloads a backup, whose Pods must find a host.
async fn back_up(guest: &Cluster<'_>) -> Result<()> {
    let env = guest.env;
    let metadata = json!({ "name": "backups", "namespace": NAMESPACE, "labels": { labels::BACKUP_STORAGE: "true" } });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    apply(env, &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "identity": KEY } })).await?;
    apply(env, &json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim })).await?;
    let backup =
        json!({ "destination": { "pvc": { "claimName": "backups" } }, "keySecret": "backups" });
    guest.edit(&json!({ "backup": backup })).await?;
    let completed = format!(
        r#"-n {NAMESPACE} get guestclusterbackups -o jsonpath={{.items[?(@.status.phase=="Completed")].metadata.name}}"#
    );
    let name = until("a backup completes", READY_TIMEOUT, || async {
        Ok(kubectl(env, &completed)
            .await?
            .split_whitespace()
            .next()
            .map(str::to_owned))
    })
    .await?;
    let file = env.infra()?.run_dir().root().join(&name);
    env.plugin(&[
        "backup",
        "download",
        &name,
        "-n",
        NAMESPACE,
        "-o",
        &file.to_string_lossy(),
    ])
    .await?;
    // A rehearsal cannot open a fake guest's snapshot.
    guest.edit(&json!({ "backup": null })).await
}

async fn drain(guest: &Cluster<'_>, site: &Site) -> Result<()> {
    let host = &guest.host_of("prod-cp-1").await?;
    for command in &site.drain {
        kubectl(guest.env, &command.replace("HOST", host)).await?;
    }
    until(
        "every machine runs on another host",
        READY_TIMEOUT,
        || async {
            for name in guest.vms().await?.keys() {
                ensure!(guest.host_of(name).await? != *host, "{name} is on {host}");
            }
            Ok(Some(()))
        },
    )
    .await?;
    for command in &site.undrain {
        kubectl(guest.env, &command.replace("HOST", host)).await?;
    }
    settle(guest).await
}

async fn delete_and_retain(guest: &Cluster<'_>, machines: usize) -> Result<()> {
    guest
        .edit(&json!({ "deletion": { "disks": "Retain" } }))
        .await?;
    guest.delete().await?;
    let list = format!("-n {NAMESPACE} get pvc -l {} -o json", labels::RETAINED);
    let claims: serde_json::Value = kubectl(guest.env, &list).await?.parse()?;
    let claims = claims["items"].as_array().context("no items")?.iter();
    let kept = claims.filter(|claim| {
        ["ownerReferences", "deletionTimestamp"]
            .iter()
            .all(|key| claim["metadata"][key].is_null())
    });
    ensure!(kept.count() == machines, "not every root disk is retained");
    Ok(())
}
