//! Measures one operator on an idle fleet, and then how soon it reports a failed machine.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::stream::{BoxStream, StreamExt as _};
use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::Server;
use guestcluster_fake_guest::FakeGuests;
use guestcluster_fake_guest::runtime::Traffic;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Config};
use kube::{Api, ResourceExt as _};
use tokio::time::{Instant, sleep, timeout_at};

use super::is_ready;
use crate::bench::operator::scrape;
use crate::bench::process::Process;
use crate::bench::results::median;

const ADDRESS: &str = "127.0.0.1:18081";
const SCRAPE_INTERVAL: Duration = Duration::from_secs(30);
/// Every guest is probed about once a minute.
const IDLE_PERIOD: Duration = Duration::from_secs(120);
const TIMEOUT: Duration = Duration::from_secs(400);

/// Follows the guests with a watch, because lists would load the API server.
struct Statuses {
    changes: BoxStream<'static, watcher::Result<GuestCluster>>,
    /// Since when and why each guest is not Ready.
    guests: BTreeMap<Option<String>, Option<(Instant, String)>>,
    writes: u32,
}

impl Statuses {
    async fn follow(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + limit;
        while !is_done(self)
            && let Ok(change) = timeout_at(deadline, self.changes.next()).await
        {
            let Some(Ok(guest)) = change else { continue };
            let state = self.guests.entry(guest.namespace()).or_default();
            let ready = guest
                .status
                .as_ref()
                .and_then(|status| status.conditions.first());
            let since = state
                .as_ref()
                .map_or_else(Instant::now, |(since, _)| *since);
            *state =
                (!is_ready(&guest)).then(|| (since, ready.map_or_default(|c| c.message.clone())));
            self.writes += 1;
        }
    }

    /// Waits up to ten minutes until all guests are Ready and no status changes any more.
    async fn settle(&mut self) {
        for _ in 0..20 {
            let writes = self.writes;
            self.follow(SCRAPE_INTERVAL, |_| false).await;
            if writes == self.writes && self.unready().next().is_none() {
                return;
            }
        }
    }

    fn unready(&self) -> impl Iterator<Item = &(Instant, String)> {
        self.guests.values().flatten()
    }

    fn print(&self, phase: &str) {
        println!("  {phase}: {} guests are not Ready", self.unready().count());
        for (_, cause) in self.unready().take(3) {
            println!("    {cause}");
        }
    }
}

/// `fail` cuts off one worker of every guest, or reconnects it.
pub(super) async fn measure(
    server: &Server,
    fakes: &FakeGuests,
    operator: &Path,
    fail: impl Fn(bool),
    mut record: impl FnMut(&str, f64),
) -> Result<()> {
    let changes = watcher::watcher(Api::all(server.admin()), Config::default());
    let mut statuses = Statuses {
        changes: changes.default_backoff().applied_objects().boxed(),
        guests: BTreeMap::new(),
        writes: 0,
    };
    let mut child = start(&server.kubeconfig(), operator)?;
    let process = Process::new(child.id().context("the operator has exited")?);
    statuses.settle().await;
    statuses.print("started");
    let series = wait_for_readings(&mut statuses).await?;
    println!("  the operator exports {series} series");

    fakes.take_traffic();
    let (cpu, writes, started) = (process.cpu_seconds()?, statuses.writes, Instant::now());
    let scrapes = async {
        while started.elapsed() < IDLE_PERIOD {
            tokio::join!(scrape(ADDRESS), sleep(SCRAPE_INTERVAL)).0?;
        }
        anyhow::Ok(())
    };
    tokio::join!(scrapes, statuses.follow(IDLE_PERIOD, |_| false)).0?;
    statuses.print("idle");
    record(
        "idle_millicores",
        1000.0 * (process.cpu_seconds()? - cpu) / started.elapsed().as_secs_f64(),
    );
    let guests = f64::from(u32::try_from(statuses.guests.len())?);
    let minutes = guests * started.elapsed().as_secs_f64() / 60.0;
    record_traffic(&fakes.take_traffic(), minutes, &mut record);
    record("idle_status_writes", (statuses.writes - writes).into());
    record("peak_mib", process.mib("VmHWM")?);
    record(
        "ready_guests",
        u32::try_from(statuses.guests.len() - statuses.unready().count())?.into(),
    );

    let failed = Instant::now();
    fail(true);
    statuses
        .follow(TIMEOUT, |all| all.unready().count() == all.guests.len())
        .await;
    fail(false);
    statuses.print("with a failed worker");
    let delays: Vec<_> = statuses
        .unready()
        .map(|(since, _)| (*since - failed).as_secs_f64())
        .collect();
    record("failure_median_seconds", median(&delays));
    record("failure_longest_seconds", failed.elapsed().as_secs_f64());
    record("failure_peak_mib", process.mib("VmHWM")?);
    Ok(child.kill().await?)
}

/// These counts explain a change in CPU time.
fn record_traffic(traffic: &Traffic, guest_minutes: f64, record: &mut impl FnMut(&str, f64)) {
    let rate = |count: u32| f64::from(count) / guest_minutes;
    println!("  requests per guest and minute:");
    for (request, count) in &traffic.requests {
        println!("    {:.2} {request}", rate(*count));
    }
    record("idle_handshakes_per_guest_minute", rate(traffic.handshakes));
    let requests = traffic.requests.values().sum();
    record("idle_requests_per_guest_minute", rate(requests));
}

/// Waits until every machine has its latencies and pressure, and returns the number of all series.
async fn wait_for_readings(statuses: &mut Statuses) -> Result<usize> {
    let deadline = Instant::now() + 2 * TIMEOUT;
    loop {
        let text = scrape(ADDRESS).await?;
        let count = |name: &str| text.matches(&format!("_{name}{{")).count();
        let found = ["etcd_wal_fsync_p99_seconds", "node_pressure_ratio"].map(count);
        let expected = [3, 6 * 3].map(|each| each * statuses.guests.len());
        if found == expected {
            return Ok(text.lines().filter(|line| !line.starts_with('#')).count());
        }
        ensure!(
            Instant::now() < deadline,
            "{found:?} series of {expected:?}"
        );
        statuses.follow(SCRAPE_INTERVAL, |_| false).await;
    }
}

pub(super) fn start(kubeconfig: &Path, operator: &Path) -> std::io::Result<tokio::process::Child> {
    tokio::process::Command::new(operator)
        .args([
            "--leader-election=false",
            "--log-level=warn",
            "--image=unused",
            "--unhealthy-after=1h",
        ])
        .args(["--http-address", ADDRESS])
        .env("KUBECONFIG", kubeconfig)
        // For a baseline with glibc's allocator, as in its chart.
        .env("MALLOC_ARENA_MAX", "1")
        .kill_on_drop(true)
        .spawn()
}
