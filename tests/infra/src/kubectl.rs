//! kubectl wrapper for applying objects during set-up.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Arguments for server-side apply. Client-side validation is off, because it would download every
/// schema on each call.
pub const APPLY: [&str; 4] = [
    "apply",
    "--server-side",
    "--force-conflicts",
    "--validate=false",
];

/// kubectl as the administrator of the infrastructure.
#[derive(Debug, Clone)]
pub struct Kubectl {
    /// Path to the binary.
    pub binary: PathBuf,
    /// The administrator's kubeconfig.
    pub kubeconfig: PathBuf,
}

impl Kubectl {
    /// Runs `kubectl wait`, which gives up on a new CRD whose conditions are still null.
    pub async fn wait(&self, arguments: &[&str]) -> anyhow::Result<()> {
        for _ in 0..30 {
            match self.run(arguments, String::new()).await {
                Err(error) if format!("{error:#}").contains("accessor error") => {
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                }
                result => return result,
            }
        }
        self.run(arguments, String::new()).await
    }

    /// Applies `objects` server-side, forcing conflicts.
    pub async fn apply(&self, objects: Vec<Value>) -> anyhow::Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        self.apply_text(list.to_string()).await
    }

    /// Creates `objects`, including their status.
    pub async fn create(&self, objects: Vec<Value>) -> anyhow::Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        self.run(&["create", "--validate=false", "-f", "-"], list.to_string())
            .await
    }

    /// Applies a YAML or JSON manifest server-side.
    pub async fn apply_text(&self, manifest: String) -> anyhow::Result<()> {
        self.run(&[&APPLY[..], &["-f", "-"]].concat(), manifest)
            .await
    }

    /// Runs kubectl with `arguments` and `input` on its standard input.
    pub async fn run(&self, arguments: &[&str], input: String) -> anyhow::Result<()> {
        let mut child = Command::new(&self.binary)
            .args(arguments)
            .env("KUBECONFIG", &self.kubeconfig)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        let output = child.wait_with_output().await?;
        anyhow::ensure!(
            output.status.success(),
            "kubectl {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(())
    }
}
