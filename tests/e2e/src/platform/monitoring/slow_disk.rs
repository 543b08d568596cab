//! Group `latency`: the shipped rules blame the right host for a real member's slow disk.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use guestcluster_infra::servers::prometheus::Prometheus;
use serde_json::{Value, json};

use super::{NAMESPACE, expand, render, wait_for};
use crate::bench::operator;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::install::{chart, install_chart};
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const SLOW: &str = "prod-cp-2";
const DELAY: Duration = Duration::from_millis(150);
/// The alert is pending for ten minutes.
const TIMEOUT: Duration = Duration::from_mins(15);

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![scenario!(alert_names_member_and_host, faults)]
}

async fn alert_names_member_and_host(env: &TestEnv) -> Result<()> {
    install_chart(env, &chart(env), &["--set=guestMetricsInterval=45s"]).await?;
    let rules = render(env, "prometheusrule").await?;
    let server = Prometheus::start(&operator::addresses(env).await?, &rules["spec"])?;
    let guest = Cluster::new(env, NAMESPACE, "prod");
    guest
        .apply(0, &json!({ "topology": "Converged", "workers": [] }))
        .await?;
    guest.wait_until_healthy(3, 0).await?;

    env.fault(Fault::SlowDisk(guest.target(SLOW), DELAY))
        .await?;
    println!("  each fsync of {SLOW} now takes {DELAY:?}");
    check_row(env, &server).await?;
    let firing = until("EtcdSyncSlow fires", TIMEOUT, || async {
        let mut alerts = server.alerts()?;
        alerts.retain(|a| a["labels"]["alertname"] == "EtcdSyncSlow" && a["state"] == "firing");
        Ok((!alerts.is_empty()).then_some(alerts))
    })
    .await?;
    let host = guest.host_of(SLOW).await?;
    let summary = format!("etcd member {SLOW} of prod has slow WAL fsyncs on host {host}.");
    ensure!(
        firing.len() == 1 && firing[0]["annotations"]["summary"] == summary,
        "expected only {summary:?}: {firing:?}"
    );
    println!("  {}", firing[0]["annotations"]);
    wait_for(&server, "sum(guestcluster_operator_etcd_has_leader) == 3").await?;

    env.fault(Fault::FastDisk(guest.target(SLOW))).await?;
    let fsync = format!(r#"guestcluster_operator_etcd_wal_fsync_p99_seconds{{machine="{SLOW}"}}"#);
    wait_for(&server, &format!("{fsync} < 0.1")).await?;
    guest.delete().await?;
    wait_for(&server, &format!("absent({fsync})")).await
}

/// Fake hosts have neither steal time nor pressure, so those queries must only be valid.
async fn check_row(env: &TestEnv, server: &Prometheus) -> Result<()> {
    let dashboards = render(env, "dashboards").await?;
    let text = dashboards["data"]["guestcluster-guest.json"].as_str();
    let dashboard: Value = serde_json::from_str(text.context("no dashboard")?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let row = panels.iter().position(|panel| panel["type"] == "row");
    for panel in &panels[row.context("no row")? + 1..] {
        let query = expand(panel["targets"][0]["expr"].as_str().context("no query")?);
        if panel["fieldConfig"]["defaults"]["unit"] != "percentunit" {
            wait_for(server, &query).await?;
        }
        println!("  {}: {}", panel["title"], json!(server.query(&query)?));
    }
    Ok(())
}
