//! `kubectl guestcluster gameday` on a healthy and on a broken infrastructure.

pub(crate) mod recovery;
pub(super) mod site;

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::faults::Fault;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};

use super::classes::{apply_class, object};
use crate::backup::storage;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{discard, kubectl};
use crate::wait::until;

const NAMESPACE: &str = "gameday";

pub async fn gameday_passes(env: &TestEnv) -> Result<()> {
    // With three hosts left, a control-plane machine starts on the one that will be drained.
    kubectl(env, "cordon host-4 host-5").await?;
    // Outages depend on the load of the test machine.
    let mut run = GameDay::start(env, 3, &json!({}), "--drain host-1 --max-outage 10m").await?;
    let created = run.read_until("create: Passed").await;
    kubectl(env, "uncordon host-4 host-5").await?;
    created?;
    let report = run.finish(true, &["Passed"; 8]).await?;
    let drain = report["steps"][2]["message"].to_string();
    ensure!(!drain.contains("ran 0"), drain);
    let restart = &report["steps"][4];
    ensure!(
        restart["name"] == "restart-all" && restart["requests"]["failed"].as_u64() > Some(0),
        "the prober missed the outage"
    );
    ensure!(
        !kubectl(env, "get node host-1")
            .await?
            .contains("SchedulingDisabled"),
        "the host is still cordoned"
    );
    ensure_clean(env).await
}

/// The application is down while all machines restart, and up while the control plane is replaced.
pub async fn gameday_measures_an_application(env: &TestEnv) -> Result<()> {
    let spec = json!({ "workers": [{ "name": "general", "replicas": 2 }] });
    let run = GameDay::start(
        env,
        1,
        &spec,
        "--experiments restart-all,replace-control-plane",
    )
    .await?;
    let report = run.finish(true, &["Passed"; 4]).await?;
    let (restart, replace) = (&report["steps"][1], &report["steps"][2]);
    ensure!(
        restart["connections"]["failed"].as_u64() > Some(0),
        "the prober missed the outage"
    );
    ensure!(
        replace["connections"]["refusedOrReset"] == 0,
        "connections were lost"
    );
    ensure!(
        replace["writes"]["acknowledged"].as_u64() > Some(0),
        "no write was checked"
    );
    ensure_clean(env).await
}

pub async fn gameday_fails_without_load_balancer(env: &TestEnv) -> Result<()> {
    let mut run = GameDay::start(env, 1, &json!({}), "--timeout 20s").await?;
    run.read_until("restart-all: started").await?;
    env.fault(Fault::StopLoadBalancer).await?;
    let report = run
        .finish(
            false,
            &[
                "Passed", "Skipped", "Skipped", "Failed", "Skipped", "Skipped", "Passed",
            ],
        )
        .await;
    env.fault(Fault::StartLoadBalancer).await?;
    let message = report?["steps"][3]["message"].to_string();
    ensure!(message.contains("does not answer at its endpoint"), message);
    ensure_clean(env).await
}

/// Interrupts a restore of a protected guest from the user's own PVC, which must stay.
pub async fn interrupted_gameday_cleans_up(env: &TestEnv) -> Result<()> {
    template(env).create_namespace().await?;
    let spec = json!({ "backup": storage::pvc(&template(env)).await?, "deletion": { "protected": true, "disks": "Retain" } });
    let mut run = GameDay::start(env, 1, &spec, "--experiments restore").await?;
    run.read_until("restore: started").await?;
    until(
        "the restore has begun",
        Duration::from_secs(120),
        || async {
            let phase = kubectl(
                env,
                &format!("-n {NAMESPACE} get guestcluster -o jsonpath={{..status.restore.phase}}"),
            )
            .await?;
            Ok((!phase.is_empty()).then_some(()))
        },
    )
    .await?;
    run.interrupt(env).await?;
    run.finish(false, &["Passed", "Skipped", "Passed"]).await?;
    discard(
        env,
        &format!("-n {NAMESPACE} pvc/backups secret/backup-key"),
    )
    .await?;
    ensure_clean(env).await
}

/// The class allows no overrides, and provides the backup destination.
pub async fn gameday_with_class(env: &TestEnv) -> Result<()> {
    template(env).create_namespace().await?;
    let control_plane = json!({ "machine": { "memory": "4Gi" } });
    let backup = storage::pvc(&template(env)).await?;
    let class = json!({ "template": { "controlPlane": control_plane, "backup": backup } });
    apply_class(env, NAMESPACE, &class).await?;
    let annotate = format!("annotate ns {NAMESPACE} {}", labels::CLASSES);
    kubectl(env, &format!("{annotate}={NAMESPACE}")).await?;
    let spec = json!({ "classRef": { "name": NAMESPACE } });
    let mut manifest = object("GuestCluster", "template", &spec);
    manifest["metadata"]["namespace"] = json!(NAMESPACE);
    let flags = "--experiments replace-control-plane,restore";
    let run = GameDay::spawn(env, &manifest.to_string(), flags).await?;
    let report = run.finish(true, &["Passed"; 4]).await;
    kubectl(env, &format!("{annotate}-")).await?;
    report?;
    let line = format!("-n {NAMESPACE} gcc/{NAMESPACE} pvc/backups secret/backup-key");
    discard(env, &line).await?;
    ensure_clean(env).await
}

const fn template(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAMESPACE, "template")
}

async fn guest_name(env: &TestEnv) -> Result<String> {
    let name = "jsonpath={.items[0].metadata.name}";
    kubectl(env, &format!("-n {NAMESPACE} get guestcluster -o {name}")).await
}

fn step<'a>(report: &'a Value, name: &str) -> &'a Value {
    let mut steps = report["steps"].as_array().into_iter().flatten();
    steps
        .find(|step| step["name"] == name)
        .unwrap_or(&Value::Null)
}

fn ensure_messages(report: &Value, expected: &[(&str, &str)]) -> Result<()> {
    for (name, text) in expected {
        let message = step(report, name)["message"].to_string();
        ensure!(message.contains(text), "{name} does not say {text:?}");
    }
    Ok(())
}

async fn ensure_clean(env: &TestEnv) -> Result<()> {
    let line =
        format!("-n {NAMESPACE} get hm,guestcluster,gcb,vm,vmi,dv,pvc,pod,service,secret -o name");
    until("nothing is left", Duration::from_secs(60), || async {
        let left = kubectl(env, &line).await?;
        ensure!(left.is_empty(), left);
        Ok(Some(()))
    })
    .await
}

/// The running plugin.
struct GameDay {
    child: Child,
    progress: Lines<BufReader<ChildStderr>>,
}

impl GameDay {
    async fn start(env: &TestEnv, replicas: u32, extra: &Value, flags: &str) -> Result<Self> {
        template(env).create_namespace().await?;
        let mut spec = extra.clone();
        spec["controlPlane"] =
            json!({ "replicas": replicas, "machine": { "cpu": 2, "memory": "4Gi" } });
        Self::spawn(env, &template(env).manifest(replicas / 3, &spec)?, flags).await
    }

    async fn spawn(env: &TestEnv, manifest: &str, flags: &str) -> Result<Self> {
        let mut child =
            Command::new(std::env::current_exe()?.with_file_name("kubectl-guestcluster"))
                .args(["gameday", "-f", "-", "-o", "json"])
                .args(flags.split(' '))
                .env("KUBECONFIG", env.infra()?.run_dir().kubeconfig())
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
        child
            .stdin
            .take()
            .context("no stdin")?
            .write_all(manifest.as_bytes())
            .await?;
        let progress = BufReader::new(child.stderr.take().context("no stderr")?).lines();
        Ok(Self { child, progress })
    }

    async fn read_until(&mut self, expected: &str) -> Result<()> {
        while let Some(line) = self.progress.next_line().await? {
            println!("  {line}");
            if line.starts_with(expected) {
                return Ok(());
            }
        }
        anyhow::bail!("the plugin ended without printing {expected:?}")
    }

    async fn interrupt(&self, env: &TestEnv) -> Result<()> {
        let pid = self.child.id().context("the plugin has exited")?;
        env.run(Path::new("sh"), &["-c", &format!("kill -INT {pid}")], "")
            .await
            .map(drop)
    }

    /// Checks the exit code and the result of each step, and returns the report.
    async fn finish(mut self, passes: bool, expected: &[&str]) -> Result<Value> {
        self.read_until("cleanup: Passed").await?;
        let output = self.child.wait_with_output().await?;
        let report: Value = serde_json::from_slice(&output.stdout)?;
        let steps = report["steps"]
            .as_array()
            .context("the report has no steps")?;
        for step in steps {
            println!("  {step}");
        }
        let results: Vec<_> = steps
            .iter()
            .filter_map(|step| step["result"].as_str())
            .collect();
        ensure!(results == expected, "expected {expected:?}");
        ensure!(
            report["passed"] == passes && output.status.code() == Some(i32::from(!passes)),
            "{}",
            output.status
        );
        Ok(report)
    }
}
