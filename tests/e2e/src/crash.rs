//! The fault-injection matrix. A fake guest goes through its lifecycle while chosen writes crash or
//! freeze the operator, fail, time out or stall its watches. The final state must match a run
//! without faults, and no further machine may have been replaced.
//!
//! The infrastructure's control plane, KubeVirt's controllers and the operator with its RBAC are
//! real. Machines and guests are fakes.

mod fault;
mod injector;
mod operation;
mod process;
mod proxy;
mod schedule;
mod snapshot;
mod table;
mod watches;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_fake_guest::{FakeGuests, Timing};
use kube::config::{AuthInfo, KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::json;

use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::suite::summarize;
use crate::wait::until;
use fault::Injection;
use injector::Injector;
use operation::Operation;
use process::{OperatorConfig, Process, write_kubeconfig};
use proxy::{Handler, Proxy};
use schedule::Schedule;
use snapshot::{GuestState, Machines, Snapshot, machines, snapshot};
pub use table::COLUMNS;
use table::Table;
use watches::Watches;

/// Namespace of the clusters.
const NAMESPACE: &str = "crash";
/// Timeout for the state to match the baseline.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the state must stay unchanged to become the baseline.
const STABLE_FOR: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Suffixes of snapshot lines that indicate pending work.
const UNFINISHED: [&str; 5] = [
    " scrubbed=false",
    " terminating",
    " InSync=Unknown",
    " InSync=False",
    " BackupHealthy=Unknown",
];

/// Whether the state still changes without an edit, which makes it unfit for a baseline.
fn is_unfinished(state: &Snapshot) -> bool {
    let has = |text: &str| state.iter().any(|line| line.contains(text));
    let is_pending = |line: &String| UNFINISHED.iter().any(|suffix| line.ends_with(suffix));
    // This condition appears only after the first probe, which waits for the CNI.
    let awaits_probe = has("condition Ready=") && !has("condition NetworkIsolated=");
    // A backup's Pod and Secret have a random suffix, and are deleted when its task ends.
    state.iter().any(is_pending) || awaits_probe || has("<cluster>-backup-")
}

/// State shared by all runs.
struct Harness<'a> {
    env: &'a TestEnv,
    fakes: FakeGuests,
    injector: Arc<Injector>,
    operator: OperatorConfig,
    _proxy: Proxy,
}

/// Runs the given columns, or all if none is given. Returns the numbers of passed and failed cells.
pub async fn run(
    env: &TestEnv,
    binary: &Path,
    columns: &[String],
) -> anyhow::Result<(usize, usize)> {
    let harness = Harness::set_up(env, binary).await?;
    let (mut baseline, mut table) = (BTreeMap::new(), Table::default());
    let started = Instant::now();
    let fault_free = Schedule::fault_free(Operation::SHORT);
    harness
        .execute("calm", &fault_free, &mut baseline, &mut table)
        .await?;
    let mut schedules = if env.full {
        schedule::exhaustive(&table)
    } else {
        schedule::quick()
    };
    schedules.retain(|schedule| schedule.covers(columns));
    // Record a baseline for the operations that short runs skip.
    for operations in [Operation::LONG, Operation::RESTORE] {
        if schedules
            .iter()
            .any(|schedule| schedule.operations == operations)
        {
            schedules.insert(0, Schedule::fault_free(operations));
        }
    }
    for (number, schedule) in schedules.iter().enumerate() {
        let name = format!("c{number}");
        harness
            .execute(&name, schedule, &mut baseline, &mut table)
            .await?;
    }
    println!(
        "\n{}\n{:.0} s total",
        table.render(),
        started.elapsed().as_secs_f32()
    );
    let untried = table.untried(schedules.iter().flat_map(Schedule::columns));
    for column in &untried {
        println!("failed: {column} was never injected");
    }
    let (passed, failed) = table.tally();
    Ok((passed, failed + untried.len()))
}

impl<'a> Harness<'a> {
    async fn set_up(env: &'a TestEnv, binary: &Path) -> anyhow::Result<Self> {
        install_crds_and_rbac(env).await?;
        let document = json!({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": { "name": NAMESPACE, "labels": {
                guestcluster_api::labels::GUESTS_NAMESPACE: "true",
                guestcluster_infra::FAKE_VMS_LABEL: guestcluster_infra::FAKE_VMS_PROBED,
            }},
        });
        env.kubectl_with(&["apply", "-f", "-"], &document.to_string())
            .await?;
        let watches = Arc::<Watches>::default();
        let injector = Arc::new(Injector::new(watches.clone()));
        let run = env.infra()?.run_dir().clone();
        let fakes =
            FakeGuests::start(env.client(), run.clone(), Timing::FAST, injector.clone()).await?;
        let handler = Handler {
            upstream: operator_client(env).await?,
            injector: injector.clone(),
            watches,
        };
        let proxy = Proxy::start(handler).await?;
        let kubeconfig = run.root().join("operator.kubeconfig");
        write_kubeconfig(&kubeconfig, &proxy.url())?;
        let operator = OperatorConfig {
            binary: binary.to_owned(),
            kubeconfig,
            log: run.logs().join("operator.log"),
            client: env.client(),
        };
        let _process = Process::start(&operator, 1, &injector).await?;
        // Clean up after an interrupted run.
        let leftover = [
            "-n",
            NAMESPACE,
            "delete",
            "guestcluster",
            "--all",
            "--timeout=120s",
        ];
        env.kubectl(&leftover).await?;
        Ok(Self {
            env,
            fakes,
            injector,
            operator,
            _proxy: proxy,
        })
    }

    /// Runs one cluster from creation to deletion, and stops at the first failed operation.
    async fn execute(
        &self,
        name: &str,
        schedule: &Schedule,
        baseline: &mut BTreeMap<Operation, Snapshot>,
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let _process = Process::start(&self.operator, schedule.replicas(), &self.injector).await?;
        let cluster = Cluster::new(self.env, NAMESPACE, name);
        for (operation, injection) in schedule.steps() {
            let started = Instant::now();
            self.injector.set(injection);
            let outcome = self.run_operation(operation, &cluster, baseline).await;
            let (lines, faults) = self.injector.count();
            self.injector.set(Injection::NONE);
            let seconds = started.elapsed().as_secs_f32();
            let writes = lines.len();
            println!(
                "{name} {injection}: {} … {} ({writes} writes, {faults} faults, {seconds:.1} s)",
                operation.name(),
                if outcome.is_ok() { "ok" } else { "FAILED" },
            );
            table.record(operation, injection, writes, faults, outcome.is_ok());
            if let Err(error) = outcome {
                let message = format!("{name} {injection}: {}: {error:#}", operation.name());
                println!("failed: {}", summarize(&message));
                let last = lines.iter().rev().take(12).rev();
                last.for_each(|line| println!("    {line}"));
                self.env.describe_failure().await;
                let _ = Operation::Delete.start(&cluster).await;
                let _ = Operation::Delete.wait(&cluster).await;
                break;
            }
        }
        Ok(())
    }

    async fn run_operation(
        &self,
        operation: Operation,
        cluster: &Cluster<'_>,
        baseline: &mut BTreeMap<Operation, Snapshot>,
    ) -> anyhow::Result<()> {
        let old = &machines(cluster).await?;
        operation.start(cluster).await?;
        operation.wait(cluster).await?;
        self.wait_for_faults().await?;
        self.check_invariants()?;
        let Some(baseline) = baseline.get(&operation) else {
            let found = self.stable_snapshot(cluster, old).await?;
            baseline.insert(operation, found);
            return Ok(());
        };
        until("the state matches the baseline", SETTLE_TIMEOUT, || async {
            let found = self.snapshot(cluster, old).await?;
            let missing: Vec<_> = baseline.difference(&found).collect();
            let surplus: Vec<_> = found.difference(baseline).collect();
            anyhow::ensure!(
                missing.is_empty() && surplus.is_empty(),
                "missing {missing:?}, unexpected {surplus:?}"
            );
            Ok(Some(()))
        })
        .await?;
        self.check_invariants()
    }

    /// Waits for faults in progress, such as a delayed request.
    async fn wait_for_faults(&self) -> anyhow::Result<()> {
        until("all faults have ended", SETTLE_TIMEOUT, || async {
            Ok(self.injector.is_idle().then_some(()))
        })
        .await
    }

    /// Returns the state once it stops changing.
    async fn stable_snapshot(
        &self,
        cluster: &Cluster<'_>,
        old: &Machines,
    ) -> anyhow::Result<Snapshot> {
        let started = Instant::now();
        let (mut before, mut since) = (self.snapshot(cluster, old).await?, started);
        while since.elapsed() < STABLE_FOR {
            anyhow::ensure!(
                started.elapsed() < SETTLE_TIMEOUT,
                "the state keeps changing, or is unfinished: {before:?}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
            let found = self.snapshot(cluster, old).await?;
            if found != before || is_unfinished(&found) {
                (before, since) = (found, Instant::now());
            }
        }
        Ok(before)
    }

    async fn snapshot(&self, cluster: &Cluster<'_>, old: &Machines) -> anyhow::Result<Snapshot> {
        let guest = GuestState::capture(&self.fakes.world(), cluster.namespace, cluster.name);
        snapshot(cluster, &guest, old).await
    }

    /// Fails if an invariant was violated or the fake guest got an unsupported request.
    fn check_invariants(&self) -> anyhow::Result<()> {
        let world = self.fakes.world();
        anyhow::ensure!(world.violations.is_empty(), "{:?}", world.violations);
        anyhow::ensure!(
            world.unknown.is_empty(),
            "unsupported requests: {:?}",
            world.unknown
        );
        Ok(())
    }
}

/// Installs the chart without its Deployment.
async fn install_crds_and_rbac(env: &TestEnv) -> anyhow::Result<()> {
    let chart = env
        .file("charts/guestcluster-operator")
        .display()
        .to_string();
    let rendered = env
        .helm(&["template", RELEASE, &chart, "--namespace", SYSTEM])
        .await?;
    let documents: Vec<&str> = rendered
        .split("\n---\n")
        .filter(|document| !document.contains("\nkind: Deployment\n"))
        .collect();
    let namespace =
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": SYSTEM } });
    let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    env.kubectl_with(&apply, &namespace.to_string()).await?;
    env.kubectl_with(&apply, &documents.join("\n---\n")).await?;
    let established = "--for=condition=Established";
    let crd = "crd/guestclusters.guestcluster.dev";
    env.kubectl(&["wait", established, crd, "--timeout=30s"])
        .await
        .map(drop)
}

/// Builds a client with the operator's ServiceAccount.
async fn operator_client(env: &TestEnv) -> anyhow::Result<Client> {
    let token = ["-n", SYSTEM, "create", "token", RELEASE, "--duration=12h"];
    let token = env.kubectl(&token).await?;
    let kubeconfig = Kubeconfig::read_from(env.infra()?.run_dir().kubeconfig())?;
    let options = KubeConfigOptions::default();
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    config.auth_info = AuthInfo {
        token: Some(token.trim().to_owned().into()),
        ..AuthInfo::default()
    };
    config.read_timeout = None;
    config.default_retry = false;
    Client::try_from(config).context("cannot create a client for the operator's ServiceAccount")
}
