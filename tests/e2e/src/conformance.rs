//! Group `conformance`: Kubernetes' own e2e suite, in a guest with two workers.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::conformance::Suite;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::registry::Registry;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::{Scenario, summarize};

/// Tests that cannot pass, each after a comment that says why.
const EXCLUDED: &str = include_str!("conformance/excluded.txt");
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// The shards. Each has a guest of its own.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(parallel, faults),
        scenario!(serial, faults),
        scenario!(load_balancers, faults),
        scenario!(hardened, faults),
        scenario!(network_policies, faults),
    ]
}

/// Builds the suite and its images.
pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    guestcluster_infra::tools::ensure_policy_engine(progress)?;
    Suite::ensure(progress).map(drop)
}

async fn parallel(env: &TestEnv) -> Result<()> {
    // Tests mostly wait, so there are more processes than cores.
    run(env, "parallel", "Conformance && !Serial", 10).await
}

async fn serial(env: &TestEnv) -> Result<()> {
    run(env, "serial", "Conformance && Serial", 1).await
}

async fn load_balancers(env: &TestEnv) -> Result<()> {
    run(env, "balanced", "Feature: containsAny LoadBalancer", 4).await
}

async fn hardened(env: &TestEnv) -> Result<()> {
    run(env, "hardened", "Conformance && !Serial", 10).await
}

async fn network_policies(env: &TestEnv) -> Result<()> {
    run(env, "policies", "Feature: consistsOf NetworkPolicy", 6).await
}

/// Creates the guest `name`, and runs the tests with these labels in it.
async fn run(env: &TestEnv, name: &str, labels: &str, processes: u32) -> Result<()> {
    let suite = tokio::task::block_in_place(|| Suite::ensure(&Progress::detect()))?;
    let registry = Registry::start()?;
    suite.push_images(&registry).await?;
    guestcluster_infra::addon_images::push_policy_engine(&registry).await?;
    let cluster = Cluster::new(env, "conformance", name);
    let mut spec = json!({
        "controlPlane": { "replicas": 1 },
        "loadBalancers": { "enabled": true },
        "node": registry.node_settings("registry.k8s.io")?,
    });
    if processes == 1 {
        // Some serial tests fill half of the Nodes. Two cores cannot start 100 Pods in time.
        spec["node"]["kubelet"] = json!({ "maxPods": 30 });
    }
    if name == "hardened" {
        spec["security"] = json!({ "hardened": true, "networkPolicies": true });
    }
    cluster.apply(2, &spec).await?;
    cluster.wait_until_healthy(1, 2).await?;
    if name == "policies" {
        crate::security::enforce_policies(&cluster).await?;
    }

    run_suite(&cluster, &suite, labels, processes).await?;
    cluster.settle().await?;
    cluster.delete().await
}

async fn run_suite(
    cluster: &Cluster<'_>,
    suite: &Suite,
    labels: &str,
    processes: u32,
) -> Result<()> {
    let dir = cluster.env.infra()?.run_dir().logs().join(cluster.name);
    fs::create_dir_all(&dir)?;
    let kubeconfig = serde_json::to_vec(&cluster.kubeconfig().await?)?;
    fs::write(dir.join("kubeconfig"), kubeconfig)?;
    let log = dir.join("e2e.log");
    let output = fs::File::create(&log)?;
    let excluded = EXCLUDED.lines();
    let excluded = excluded.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let focus = std::env::var_os("GUESTCLUSTER_FOCUS").unwrap_or(".".into());
    let mut ginkgo = Command::new(suite.binaries.path("ginkgo"))
        .args("--no-color --silence-skips --force-newlines --json-report=report.json".split(' '))
        .arg(format!("--output-dir={}", dir.display()))
        .arg(format!("--procs={processes}"))
        .arg(format!("--label-filter={labels}"))
        .args(excluded.map(|test| format!("--skip={}", regex::escape(test))))
        .arg(format!("--focus={}", focus.to_string_lossy()))
        .arg(suite.binaries.path("e2e.test"))
        .args([
            "--",
            "--provider=skeleton",
            "--num-nodes=2",
            "--disable-log-dump",
        ])
        .arg(format!("--kubeconfig={}/kubeconfig", dir.display()))
        .stdout(output.try_clone()?)
        .stderr(output)
        .kill_on_drop(true)
        .spawn()?;
    println!("  the log is {}", log.display());
    let status = loop {
        if let Ok(status) = tokio::time::timeout(PROGRESS_INTERVAL, ginkgo.wait()).await {
            break status?;
        }
        let log = fs::read(&log)?;
        let finished = String::from_utf8_lossy(&log).matches("\n•").count();
        println!("  {finished} tests have finished");
    };
    let report = fs::read(dir.join("report.json")).context("the suite wrote no report")?;
    judge(&serde_json::from_slice(&report)?)?;
    ensure!(status.success(), "ginkgo failed: {status}");
    Ok(())
}

/// Prints the counts of Ginkgo's report. Fails unless every test that it selected has passed.
fn judge(report: &Value) -> Result<()> {
    let (mut passed, mut failures) = (0, Vec::new());
    for spec in report[0]["SpecReports"].as_array().context("no specs")? {
        // Tests that the filter leaves out are skipped too, but without a message.
        match spec["Failure"]["Message"].as_str() {
            Some(message) => failures.push(format!(
                "{} {}: {}",
                spec["State"],
                spec["LeafNodeText"],
                summarize(message)
            )),
            None if spec["State"] == "passed" && spec["LeafNodeType"] == "It" => passed += 1,
            None => {}
        }
    }
    println!("  {passed} passed, {} did not", failures.len());
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    ensure!(passed > 0, "no test ran");
    Ok(())
}
