//! Tests the health check with Argo CD's Lua runner.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::ensure_argocd_health;
use serde_json::{Value, json};

use crate::project::Project;

const SCRIPT: &str = "config/argocd/health.lua";

/// Runs the health check on each distinct status.
pub fn check(project: &Project) -> Result<()> {
    let binary = ensure_argocd_health(&Progress::detect())?;
    let script = project.path(SCRIPT);
    let mut problems = Vec::new();
    for (case, object, expected) in cases().into_iter().chain(rollout_cases()) {
        let health = health(&binary, &script, &object)?;
        if health["status"] != expected {
            problems.push(format!("{case}: got {health}, expected {expected}"));
        }
    }
    if !problems.is_empty() {
        bail!("{SCRIPT}: {}", problems.join("\n  "));
    }
    Ok(())
}

/// Returns (description, object, expected health) for each case.
#[allow(clippy::too_many_lines, reason = "a table")]
fn cases() -> Vec<(&'static str, Value, &'static str)> {
    vec![
        (
            "no status yet",
            json!({"kind": "GuestCluster", "metadata": {"generation": 1}}),
            "Progressing",
        ),
        ("serving", guest_cluster(1, &[("Ready", "True")]), "Healthy"),
        (
            "new generation not observed yet",
            guest_cluster(0, &[("Ready", "True")]),
            "Progressing",
        ),
        (
            "provisioning",
            guest_cluster(1, &[("Ready", "False"), ("Reconciling", "True")]),
            "Progressing",
        ),
        (
            "not ready and not reconciling",
            guest_cluster(1, &[("Ready", "False"), ("Reconciling", "False")]),
            "Degraded",
        ),
        (
            "needs manual intervention",
            guest_cluster(1, &[("Stalled", "True"), ("Ready", "True")]),
            "Degraded",
        ),
        (
            "paused",
            guest_cluster(1, &[("Paused", "True"), ("Ready", "True")]),
            "Suspended",
        ),
        (
            "hibernated",
            guest_cluster(1, &[("Hibernated", "True"), ("Ready", "False")]),
            "Suspended",
        ),
        (
            "not known yet",
            guest_cluster(1, &[("Ready", "Unknown")]),
            "Progressing",
        ),
        (
            "host is draining",
            maintenance("Draining", &[("Ready", "False"), ("Reconciling", "True")]),
            "Progressing",
        ),
        (
            "maintenance is paused",
            maintenance("Paused", &[("Ready", "False"), ("Reconciling", "False")]),
            "Suspended",
        ),
        (
            "drain is blocked",
            maintenance("Blocked", &[("Ready", "False"), ("Stalled", "True")]),
            "Degraded",
        ),
        (
            "host is drained",
            maintenance("Done", &[("Ready", "True"), ("Stalled", "False")]),
            "Healthy",
        ),
    ]
}

fn rollout_cases() -> [(&'static str, Value, &'static str); 4] {
    [
        ("Soaking", "Reconciling", "Progressing"),
        ("Halted", "Stalled", "Degraded"),
        ("Paused", "", "Suspended"),
        ("Completed", "Ready", "Healthy"),
    ]
    .map(|(phase, holds, health)| {
        let conditions = ["Ready", "Reconciling", "Stalled"]
            .map(|name| (name, if name == holds { "True" } else { "False" }));
        let mut object = maintenance(phase, &conditions);
        object["kind"] = json!("GuestClusterRollout");
        (phase, object, health)
    })
}

/// A GuestCluster of generation 1 with conditions.
fn guest_cluster(observed_generation: i64, conditions: &[(&str, &str)]) -> Value {
    let conditions: Vec<Value> = conditions
        .iter()
        .map(|(name, status)| json!({"type": name, "status": status, "reason": "Given", "message": "given"}))
        .collect();
    json!({
        "kind": "GuestCluster",
        "metadata": {"generation": 1},
        "status": {"observedGeneration": observed_generation, "conditions": conditions},
    })
}

/// A HostMaintenance in a phase.
fn maintenance(phase: &str, conditions: &[(&str, &str)]) -> Value {
    let mut object = guest_cluster(1, conditions);
    object["kind"] = json!("HostMaintenance");
    object["status"]["phase"] = json!(phase);
    object
}

fn health(binary: &Path, script: &Path, object: &Value) -> Result<Value> {
    let mut child = Command::new(binary)
        .arg(script)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("start {}", binary.display()))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(object.to_string().as_bytes())?;
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("Argo CD's runner failed on {SCRIPT}");
    }
    serde_json::from_slice(&output.stdout).context("parse the output of Argo CD's runner")
}
