//! The chart's rules and dashboards, on a real Prometheus that scrapes the operator.

pub(crate) mod slow_disk;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::prometheus::{self, Prometheus};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::backup::storage;
use crate::bench::operator;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

const NAMESPACE: &str = "monitored";
const WORKER: &str = "prod-general-1";
/// Covers a probe interval and several rule evaluations.
const TIMEOUT: Duration = Duration::from_secs(200);

pub(crate) fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    prometheus::install(progress).map(drop)
}

/// A worker of `prod`, the API of `down` and virt-api fail together, so that every panel has
/// something to show.
pub(super) async fn dashboards_and_alerts(env: &TestEnv) -> Result<()> {
    let rules = render(env, "prometheusrule").await?;
    let server = Prometheus::start(&operator::addresses(env).await?, &rules["spec"])?;
    let [prod, down] = ["prod", "down"].map(|name| Cluster::new(env, NAMESPACE, name));
    let fakes = prod.fake_machines().await?;
    let spec = json!({ "controlPlane": { "replicas": 1 } });
    prod.apply(1, &spec).await?;
    down.apply(0, &spec).await?;
    prod.settle().await?;
    down.settle().await?;
    check_map(&prod).await?;
    record_backup(&prod, &server).await?;
    wait_for(&server, &slis(1)).await?;

    for machine in [WORKER, "down-cp-1"] {
        let key = (NAMESPACE.to_owned(), machine.to_owned());
        ensure!(
            fakes.world().set_partitioned(&key, true),
            "{machine} is not running"
        );
    }
    env.fault(Fault::StopVirtApi).await?;
    let outcome = check_outage(&prod, &server).await;
    env.fault(Fault::StartVirtApi).await?;
    outcome?;

    for machine in fakes.world().running.values_mut() {
        machine.partitioned = false;
    }
    wait_for(&server, &slis(1)).await?;
    wait_for(&server, r#"absent(ALERTS{alertname="GuestNodeNotReady"})"#).await?;
    prod.delete().await?;
    down.delete().await?;
    kubectl(env, &format!("-n {NAMESPACE} delete gcb --all")).await?;
    wait_for(
        &server,
        &format!(r#"absent(guestcluster_operator_guest_api_up{{namespace="{NAMESPACE}"}})"#),
    )
    .await
}

/// The plugin's own tests use generated data. This covers reading it from a cluster.
async fn check_map(prod: &Cluster<'_>) -> Result<()> {
    let page = prod
        .env
        .plugin(&["map", "-n", NAMESPACE, "-o", "html"])
        .await?;
    let worker = format!("{WORKER}</span> fits on another host");
    for expected in [&*worker, "Gi free", "N+1 holds", "Loses etcd quorum"] {
        ensure!(
            page.contains(expected),
            "the map lacks {expected:?}: {page}"
        );
    }
    Ok(())
}

/// Matches if the SLIs of `down` and the management plane have this value while `prod` is up.
fn slis(value: u8) -> String {
    format!(
        r#"guestcluster:slo:up{{name="prod"}} == 1
        and on () guestcluster:slo:up{{name="down"}} == {value}
        and on () guestcluster:slo:up{{slo="management"}} == {value}"#
    )
}

async fn check_outage(prod: &Cluster<'_>, server: &Prometheus) -> Result<()> {
    prod.edit(&json!({ "workers": [{ "name": "general", "replicas": 2 }] }))
        .await?;
    wait_for(server, &slis(0)).await?;
    wait_for(
        server,
        r#"ALERTS{alertname="GuestAPIErrorBudgetFastBurn", name="down"}"#,
    )
    .await?;
    wait_for(server, r#"ALERTS{alertname="GuestNodeNotReady"}"#).await?;
    let host = prod.host_of(WORKER).await?;
    let expected = format!("VMI: Running. Host: {host} (Ready). PVCs: {WORKER}-root (PV ");
    let alerts = server.alerts()?;
    let mut descriptions = alerts
        .iter()
        .filter_map(|alert| alert["annotations"]["description"].as_str());
    let description = descriptions
        .find(|text| text.starts_with(&expected))
        .with_context(|| format!("no alert says {expected:?}: {alerts:?}"))?;
    println!("GuestNodeNotReady: {description}");

    let dashboards = render(prod.env, "dashboards").await?;
    for (file, text) in dashboards["data"].as_object().context("no dashboards")? {
        let queries = queries(&serde_json::from_str(text.as_str().unwrap_or_default())?);
        ensure!(!queries.is_empty(), "{file} has no queries");
        for query in &queries {
            wait_for(server, query).await?;
        }
        println!("{file}: {} queries return data", queries.len());
    }
    Ok(())
}

/// Returns the queries of all panels and variables, as Grafana would expand them for `prod`.
fn queries(dashboard: &Value) -> Vec<String> {
    fn items(list: &Value) -> impl Iterator<Item = &Value> {
        list.as_array().into_iter().flatten()
    }
    // The row of latencies needs a real etcd; see `slow_disk`.
    let panels = items(&dashboard["panels"])
        .take_while(|panel| panel["type"] != "row")
        .flat_map(|panel| items(&panel["targets"]))
        .map(|target| target["expr"].as_str().unwrap_or_default().to_owned());
    let variables = items(&dashboard["templating"]["list"]).filter_map(|variable| {
        let call = variable["query"].as_str()?.strip_prefix("label_values(")?;
        let (selector, label) = call.strip_suffix(')')?.rsplit_once(", ")?;
        // Drops the series that lack the label.
        Some(format!("{selector} unless on ({label}) vector(1)"))
    });
    panels
        .chain(variables)
        .map(|query| expand(&query))
        .collect()
}

fn expand(query: &str) -> String {
    query
        .replace("$namespace", NAMESPACE)
        .replace("$guest", "prod")
        .replace("$__rate_interval", "2m")
}

/// A fake etcd has no snapshots, so this writes a backup's status while the guest is paused.
async fn record_backup(guest: &Cluster<'_>, server: &Prometheus) -> Result<()> {
    let policy = storage::pvc(guest).await?;
    guest
        .edit(&json!({ "paused": true, "backup": policy }))
        .await?;
    wait_for(server, "guestcluster_operator_backup_healthy == 0").await?;
    let backup = json!({
        "apiVersion": "guestcluster.dev/v1alpha1",
        "kind": "GuestClusterBackup",
        "metadata": { "name": "first", "namespace": NAMESPACE },
        "spec": { "clusterName": guest.name },
    });
    apply(guest.env, &backup).await?;
    let second = Timestamp::now().as_second();
    let time = Timestamp::from_second(second)?.to_string();
    let uid = guest.get().await?.metadata.uid;
    let patch = json!({ "status": {
        "phase": "Completed", "clusterUID": uid, "startTime": time,
        "location": { "destination": policy["destination"], "keySecret": policy["keySecret"], "file": "first" },
        "rehearsal": { "time": time, "lastPassTime": time, "passed": true, "message": "" },
    } });
    let line =
        format!("-n {NAMESPACE} patch gcb first --subresource=status --type=merge -p {patch}");
    kubectl(guest.env, &line).await?;
    for (gauge, value) in [
        ("healthy", 1),
        ("rehearsal_failed", 0),
        ("last_success_seconds", second),
        ("last_rehearsal_seconds", second),
    ] {
        wait_for(
            server,
            &format!("guestcluster_operator_backup_{gauge} == {value}"),
        )
        .await?;
    }
    guest.edit(&json!({ "paused": false })).await
}

/// Renders one template of the chart.
async fn render(env: &TestEnv, template: &str) -> Result<Value> {
    let chart = env
        .file("charts/guestcluster-operator")
        .display()
        .to_string();
    let only = format!("--show-only=templates/{template}.yaml");
    let values = "--set=prometheusRule.enabled=true,dashboards.enabled=true";
    Ok(serde_saphyr::from_str(
        &env.helm(&["template", &chart, &only, values]).await?,
    )?)
}

/// Waits until a query returns a number.
async fn wait_for(server: &Prometheus, query: &str) -> Result<()> {
    until(query, TIMEOUT, || async {
        let series = server.query(query)?;
        Ok(series
            .iter()
            .any(|series| series["value"][1] != "NaN")
            .then_some(()))
    })
    .await
}
