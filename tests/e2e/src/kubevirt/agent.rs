//! Runs scripts in a VM through libvirt and the guest agent, which need no network.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Vm, poll};

impl Vm<'_> {
    /// Runs a script and returns its output. Fails if the script does.
    pub(super) async fn shell(&self, script: &str) -> Result<String> {
        let command = json!({ "path": "/bin/sh", "arg": ["-ec", script], "capture-output": true });
        let started = poll("the guest agent", || {
            self.call_agent("guest-exec", &command)
        })
        .await?;
        let status = poll("the script to end", || async {
            let status = self.call_agent("guest-exec-status", &started).await?;
            ensure!(status["exited"] == true, "`{script}` is still running");
            Ok(status)
        })
        .await?;
        let text = |field: &str| -> Result<String> {
            let bytes = STANDARD.decode(status[field].as_str().unwrap_or_default())?;
            Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
        };
        ensure!(
            status["exitcode"] == 0,
            "`{script}` failed: {}",
            text("err-data")?
        );
        text("out-data")
    }

    /// Fails unless `script` prints exactly `expected`.
    pub(super) async fn prints(&self, script: &str, expected: &str) -> Result<()> {
        let output = self.shell(script).await?;
        ensure!(
            output == expected,
            "`{script}` printed {output:?}, expected {expected:?}"
        );
        Ok(())
    }

    async fn call_agent(&self, command: &str, arguments: &Value) -> Result<Value> {
        let (namespace, (pod, _)) = (self.cluster.namespace, self.launcher().await?);
        let domain = format!("{namespace}_{}", self.machine);
        let request = json!({ "execute": command, "arguments": arguments }).to_string();
        let exec = ["-n", namespace, "exec", &pod, "-c", "compute", "--"];
        let virsh = [
            "virsh",
            "qemu-agent-command",
            "--timeout=15",
            &domain,
            &request,
        ];
        let response = self
            .cluster
            .env
            .kubectl(&[&exec[..], &virsh].concat())
            .await?;
        let response: Value = serde_json::from_str(&response)?;
        response
            .get("return")
            .cloned()
            .context("the agent returned nothing")
    }
}
