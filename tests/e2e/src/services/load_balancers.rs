//! LoadBalancer Services, with traffic through the kube-proxies of both clusters.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::faults::Fault;
use guestcluster_planner::model::load_balancers::limits::Limits;
use k8s_openapi::api::core::v1::{Event, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::{app, converged_guest, guest};
use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::infrastructure::source_ranges::{LISTED, UNLISTED, connects};
use crate::install::install_chart;
use crate::kubectl::{ensure_fields, kubectl};
use crate::wait::until;

const CONDITION: &str = "LoadBalancersReady";

async fn eventually<T, F: Future<Output = Result<T>>>(
    what: &str,
    check: impl Fn() -> F,
) -> Result<T> {
    until(what, app::TIMEOUT, || async { check().await.map(Some) }).await
}

/// Returns the guest's mirrors by the name of their Service.
async fn mirrors(cluster: &Cluster<'_>) -> Result<BTreeMap<String, Service>> {
    let api = Api::<Service>::namespaced(cluster.env.client(), cluster.namespace);
    let selector = format!("{},{}={}", labels::MIRROR, labels::CLUSTER, cluster.name);
    let all = api
        .list(&ListParams::default().labels(&selector))
        .await?
        .into_iter();
    Ok(all
        .map(|mirror| {
            (
                mirror.annotations()[labels::GUEST_SERVICE].replace("default/", ""),
                mirror,
            )
        })
        .collect())
}

async fn wait_for_mirrors(cluster: &Cluster<'_>, count: usize) -> Result<()> {
    eventually(&format!("{count} mirrors"), || async {
        let all = mirrors(cluster).await?;
        ensure!(all.len() == count, "{:?}", all.keys());
        Ok(())
    })
    .await
}

fn local() -> Value {
    json!({ "spec": { "externalTrafficPolicy": "Local" } })
}

/// Returns the addresses of two Services, with the policies `Cluster` and `Local`.
pub(crate) async fn publish_both(cluster: &Cluster<'_>) -> Result<[Ipv4Addr; 2]> {
    Ok([
        app::publish(cluster, app::NAME, &json!({})).await?,
        app::publish(cluster, "local", &local()).await?,
    ])
}

/// HTTP and DNS work with both policies, and only `Local` preserves the client's address.
async fn check_traffic(cluster: &Cluster<'_>) -> Result<()> {
    for (ip, is_local) in publish_both(cluster).await?.into_iter().zip([false, true]) {
        let client = eventually("a reply over UDP", || app::client_address(ip)).await?;
        ensure!(
            (client == ROUTER) == is_local,
            "through {ip}, the client is {client}"
        );
    }
    cluster
        .wait_for_condition(CONDITION, "True", "Available")
        .await
}

pub(super) async fn protocols_and_policies(env: &TestEnv) -> Result<()> {
    check_traffic(&guest(env).await?).await
}

/// A mirror keeps its address through edits, is repaired, and goes when its Service changes type.
pub(super) async fn service_changes(env: &TestEnv) -> Result<()> {
    let cluster = guest(env).await?;
    let (api, count) = (
        app::services(&cluster).await?,
        mirrors(&cluster).await?.len(),
    );
    let ip = app::publish(&cluster, "edited", &local()).await?;
    ensure!(
        connects(env, UNLISTED, (ip, 80).into()).await?,
        "{UNLISTED} is refused without source ranges"
    );
    let edit = json!({ "spec": {
        "externalTrafficPolicy": "Cluster",
        "sessionAffinity": "ClientIP",
        "ports": [{ "port": 81, "targetPort": 8080 }],
        "loadBalancerSourceRanges": [format!("{LISTED}/32")],
    }});
    app::expose(&api, "edited", &edit).await?;
    eventually("only the listed client reaches the new port", || async {
        ensure!(connects(env, LISTED, (ip, 81).into()).await?);
        ensure!(!connects(env, UNLISTED, (ip, 81).into()).await?);
        Ok(())
    })
    .await?;
    let mirror = mirrors(&cluster)
        .await?
        .remove("edited")
        .context("no mirror")?;
    let drift = Patch::Merge(json!({ "spec": { "loadBalancerSourceRanges": null } }));
    Api::<Service>::namespaced(env.client(), cluster.namespace)
        .patch(&mirror.name_any(), &PatchParams::default(), &drift)
        .await?;
    eventually("the mirror is repaired", || async {
        ensure_fields(
            &json!(mirrors(&cluster).await?)["edited"]["spec"],
            &json!(mirror.spec),
        )
    })
    .await?;
    app::expose(&api, "edited", &json!({ "spec": { "type": "ClusterIP" } })).await?;
    wait_for_mirrors(&cluster, count).await
}

/// A Service over the limit gets a warning, and an address once others are deleted.
pub(super) async fn load_balancer_limit(env: &TestEnv) -> Result<()> {
    let cluster = guest(env).await?;
    let (api, count) = (
        app::services(&cluster).await?,
        mirrors(&cluster).await?.len(),
    );
    let max = Limits::default().max_per_guest;
    for number in count..max {
        app::expose(&api, &format!("filler-{number}"), &json!({})).await?;
    }
    wait_for_mirrors(&cluster, max).await?;
    app::expose(&api, "late", &json!({})).await?;
    cluster
        .wait_for_message(
            CONDITION,
            "False",
            "LoadBalancerRefused",
            &["default/late", "limit"],
        )
        .await?;
    let events = Api::<Event>::namespaced(cluster.guest().await?, "default");
    let warnings =
        ListParams::default().fields("involvedObject.name=late,reason=SyncLoadBalancerFailed");
    eventually("a warning event", || async {
        events
            .list(&warnings)
            .await?
            .items
            .pop()
            .context("no event")
    })
    .await?;
    for number in count..max {
        api.delete(&format!("filler-{number}"), &DeleteParams::default())
            .await?;
    }
    eventually("the Service has an address", || app::address(&api, "late")).await?;
    api.delete("late", &DeleteParams::default()).await?;
    wait_for_mirrors(&cluster, count).await
}

/// Replaces the worker while fetching pages with both policies. Returns the number of requests,
/// and the failures.
pub(crate) async fn roll_under_load(cluster: &Cluster<'_>) -> Result<(u32, Vec<String>)> {
    let addresses = publish_both(cluster).await?;
    let old = app::fetch((addresses[0], 80).into()).await?;
    let mut workers = cluster.get().await?.spec.workers;
    workers[0].machine.cpu += 1;
    cluster.edit(&json!({ "workers": workers })).await?;
    let (done, mut requests, mut failures) = (AtomicBool::new(false), 0, Vec::new());
    let rollout = async {
        let result = cluster.wait_until_healthy(1, 1).await;
        done.store(true, Ordering::Relaxed);
        result
    };
    let load = async {
        while !done.load(Ordering::Relaxed) {
            for (ip, policy) in addresses.into_iter().zip(["Cluster", "Local"]) {
                requests += 1;
                if let Err(error) = app::fetch((ip, 80).into()).await {
                    failures.push(format!("{} {policy}: {error}", Timestamp::now()));
                }
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::join!(rollout, load).0?;
    for ip in addresses {
        ensure!(
            app::fetch((ip, 80).into()).await? != old,
            "{old} still serves {ip}"
        );
    }
    Ok((requests, failures))
}

pub(super) async fn rollout_loses_no_request(env: &TestEnv) -> Result<()> {
    let (requests, failures) = roll_under_load(&guest(env).await?).await?;
    println!("  {} of {requests} requests failed", failures.len());
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

/// Traffic flows without the operator, and when it starts with an unreachable guest. The restart
/// also allows an annotation.
pub(super) async fn traffic_survives_outages(env: &TestEnv) -> Result<()> {
    let cluster = guest(env).await?;
    let addresses = publish_both(&cluster).await?;
    let fetch_both =
        || futures::future::try_join_all(addresses.map(|ip| app::fetch((ip, 80).into())));
    let control_plane = cluster.control_plane().await?.pop().context("no machine")?;
    let annotations = json!({ "metadata": { "annotations": { "lb.example.com/pool": "a", "example.com/ip": "b" } } });
    app::expose(&app::services(&cluster).await?, app::NAME, &annotations).await?;
    let uid = mirrors(&cluster)
        .await?
        .get(app::NAME)
        .and_then(ResourceExt::uid);

    kubectl(
        env,
        &format!("-n {SYSTEM} scale deployment {RELEASE} --replicas=0"),
    )
    .await?;
    kubectl(env, &format!("-n {SYSTEM} delete pod --all")).await?;
    let without_operator = fetch_both().await;
    env.fault(Fault::Cut(cluster.target(&control_plane)))
        .await?;
    let without_api = async {
        let chart = env
            .file("charts/guestcluster-operator")
            .display()
            .to_string();
        let flags = [
            "--reuse-values",
            "--set=loadBalancers.allowedAnnotations={lb.example.com/*}",
        ];
        install_chart(env, &chart, &flags).await?;
        cluster
            .wait_for_condition(CONDITION, "Unknown", "GuestUnreachable")
            .await?;
        fetch_both().await
    }
    .await;
    env.fault(Fault::Restore(cluster.target(&control_plane)))
        .await?;
    without_operator.context("without the operator")?;
    without_api.context("without the guest API")?;

    let expected = json!({ "uid": uid, "annotations": { "lb.example.com/pool": "a", "example.com/ip": null } });
    eventually("the same mirror has the allowed annotation", || async {
        ensure_fields(
            &json!(mirrors(&cluster).await?)[app::NAME]["metadata"],
            &expected,
        )
    })
    .await?;
    cluster.settle().await
}

/// A Converged guest serves through masquerade. Disabling releases and clears its addresses.
pub(super) async fn converged_masquerade(env: &TestEnv) -> Result<()> {
    let cluster = converged_guest(env).await?;
    check_traffic(&cluster).await?;
    cluster
        .edit(&json!({ "loadBalancers": { "enabled": false } }))
        .await?;
    wait_for_mirrors(&cluster, 0).await?;
    let status = json!(app::services(&cluster).await?.get(app::NAME).await?.status);
    ensure!(
        status == json!({ "loadBalancer": {} }),
        "the status is {status}"
    );
    cluster
        .edit(&json!({ "loadBalancers": { "enabled": true } }))
        .await?;
    check_traffic(&cluster).await
}
