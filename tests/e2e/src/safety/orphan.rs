//! `--cascade=orphan`, and taking the guest back.

use guestcluster_api::labels;
use k8s_openapi::api::core::v1::Service;
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::kubectl::kubectl;
use crate::wait::until;

/// The guest survives orphaning, whether or not the operator is running, and is taken back with the
/// same VMs, disks, CAs and member IPs.
pub async fn orphan_and_take_back(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = super::guest(env).await?;
    let before = identities(&cluster).await?;
    orphan(&cluster).await?;
    wait_until_gone(&cluster).await?;
    cluster.wait_for_nodes(3).await?;
    take_back(&cluster, &before).await?;

    let get = format!("-n {SYSTEM} get deploy/{RELEASE} -o jsonpath={{.spec.replicas}}");
    let replicas = kubectl(env, &get).await?;
    let scale = format!("-n {SYSTEM} scale deploy/{RELEASE} --replicas");
    kubectl(env, &format!("{scale}=0")).await?;
    let orphaned = orphan_without_operator(&cluster).await;
    kubectl(env, &format!("{scale}={replicas}")).await?;
    orphaned?;
    wait_until_gone(&cluster).await?;
    lose_member_addresses(&cluster).await?;
    take_back(&cluster, &before).await
}

async fn orphan(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let (namespace, name) = (cluster.namespace, cluster.name);
    let delete = format!("-n {namespace} delete guestcluster {name} --cascade=orphan --wait=false");
    kubectl(cluster.env, &delete).await.map(drop)
}

async fn orphan_without_operator(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let pods = format!("-n {SYSTEM} get pods -o name");
    until("the operator has stopped", READY_TIMEOUT, || async {
        Ok(kubectl(cluster.env, &pods).await?.is_empty().then_some(()))
    })
    .await?;
    orphan(cluster).await?;
    until("the orphan finalizer is gone", READY_TIMEOUT, || async {
        Ok((cluster.get().await?.finalizers() == [labels::FINALIZER]).then_some(()))
    })
    .await
}

async fn wait_until_gone(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let (namespace, name) = (cluster.namespace, cluster.name);
    let wait = format!("-n {namespace} wait guestcluster/{name} --for=delete --timeout=120s");
    kubectl(cluster.env, &wait).await.map(drop)
}

/// Deletes every member's Service, and recreates all but one without its ClusterIP, as Velero does.
async fn lose_member_addresses(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let services = Api::<Service>::namespaced(cluster.env.client(), cluster.namespace);
    for (index, name) in cluster.control_plane().await?.iter().enumerate() {
        let mut service = services.get(name).await?;
        services.delete(name, &DeleteParams::default()).await?;
        if index > 0 {
            (service.metadata.uid, service.metadata.resource_version) = (None, None);
            let spec = service.spec.get_or_insert_default();
            (spec.cluster_ip, spec.cluster_ips) = (None, None);
            services.create(&PostParams::default(), &service).await?;
        }
    }
    Ok(())
}

async fn take_back(cluster: &Cluster<'_>, before: &str) -> anyhow::Result<()> {
    cluster.apply(0, &super::spec()).await?;
    let uid = cluster.get().await?.uid().unwrap_or_default();
    until("the guest is taken back", READY_TIMEOUT, || async {
        let now = identities(cluster).await?;
        anyhow::ensure!(now == before, "expected:\n{before}\nfound:\n{now}");
        let owners = list(
            cluster,
            "vm,secret,service,role",
            ".metadata.ownerReferences[0].uid",
        )
        .await?;
        anyhow::ensure!(
            owners.lines().all(|line| line.contains(&uid)),
            "owners:\n{owners}"
        );
        Ok(Some(()))
    })
    .await?;
    cluster.wait_until_healthy(3, 0).await
}

async fn identities(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    let uids = list(cluster, "vm,vmi,dv,pvc,secret", ".metadata.uid").await?;
    Ok(uids + &list(cluster, "service", ".spec.clusterIP").await?)
}

/// Lists the guest's objects with one field each.
async fn list(cluster: &Cluster<'_>, kinds: &str, field: &str) -> anyhow::Result<String> {
    let selector = format!(
        "-n {} -l {}={}",
        cluster.namespace,
        labels::CLUSTER,
        cluster.name
    );
    let columns = format!("custom-columns=KIND:.kind,NAME:.metadata.name,VALUE:{field}");
    kubectl(
        cluster.env,
        &format!("get {kinds} {selector} --no-headers -o {columns}"),
    )
    .await
}
