//! Runs iproute2's `ip`.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::process;

/// Runs one `ip` command and returns its stdout.
pub(super) async fn ip(arguments: &[&str]) -> Result<String> {
    process::run(Command::new("ip").args(arguments)).await
}

/// Runs an `ip -batch` script in `namespace`, stopping at the first error.
///
/// Attaching a machine takes eight commands, whose cost is mostly process start-up.
pub(super) async fn batch(namespace: &str, script: &str) -> Result<()> {
    let mut child = Command::new("ip")
        .args(["-n", namespace, "-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start ip")?;
    if let Some(mut input) = child.stdin.take() {
        // If ip exited early, the exit status below reports why.
        let _ = input.write_all(script.as_bytes()).await;
    }
    let output = child
        .wait_with_output()
        .await
        .context("cannot wait for ip")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "ip in namespace {namespace}: {}",
        stderr.trim()
    );
    Ok(())
}
