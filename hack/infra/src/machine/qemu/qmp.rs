//! Clients for QEMU's monitor and the guest agent. Both speak QMP: one JSON object per line.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Output};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

pub(super) const MONITOR_SOCKET: &str = "monitor.sock";
pub(super) const AGENT_SOCKET: &str = "agent.sock";

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until the monitor executes commands, which it does only after all devices are set up.
pub(super) async fn wait_for_monitor(qemu: Pid) -> Result<()> {
    let ready = async {
        while monitor(qemu).await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(REPLY_TIMEOUT, ready)
        .await
        .context("QEMU's monitor did not start")
}

/// Presses the ACPI power button.
pub async fn power_off(qemu: Pid) -> Result<()> {
    monitor(qemu)
        .await?
        .call("system_powerdown", json!({}))
        .await
        .map(drop)
}

/// Runs a command in the guest and waits for it to exit.
pub async fn exec(qemu: Pid, argv: &[&str]) -> Result<Output> {
    ensure!(!argv.is_empty(), "no command was given");
    let mut agent = Connection::open(qemu, AGENT_SOCKET).await?;
    let argv = [
        &["HOME=/root", "KUBECONFIG=/etc/kubernetes/admin.conf"],
        argv,
    ]
    .concat();
    let command = json!({"path": "/usr/bin/env", "arg": argv, "capture-output": true});
    let process = agent.call("guest-exec", command).await?;
    loop {
        let status = agent
            .call("guest-exec-status", json!({"pid": process["pid"]}))
            .await?;
        if status["exited"] == true {
            return output(&status);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn output(status: &Value) -> Result<Output> {
    let decode = |field: &str| {
        base64::engine::general_purpose::STANDARD.decode(status[field].as_str().unwrap_or_default())
    };
    let exited = status["exitcode"].as_i64().map(|code| code << 8);
    let wait_status = exited
        .or(status["signal"].as_i64())
        .context("the guest agent reported no exit status")?;
    Ok(Output {
        status: ExitStatus::from_raw(wait_status.try_into()?),
        stdout: decode("out-data")?,
        stderr: decode("err-data")?,
    })
}

async fn monitor(qemu: Pid) -> Result<Connection> {
    let mut monitor = Connection::open(qemu, MONITOR_SOCKET).await?;
    monitor.call("qmp_capabilities", json!({})).await?;
    Ok(monitor)
}

struct Connection(BufReader<UnixStream>);

impl Connection {
    async fn open(qemu: Pid, socket: &str) -> Result<Self> {
        // The run directory's own path can exceed the 107 bytes of a socket address.
        let stream = UnixStream::connect(format!("/proc/{qemu}/cwd/{socket}")).await;
        Ok(Self(BufReader::new(
            stream.with_context(|| format!("cannot connect to {socket}"))?,
        )))
    }

    async fn call(&mut self, command: &str, arguments: Value) -> Result<Value> {
        let id = rand::random::<u32>();
        let request = json!({"execute": command, "arguments": arguments, "id": id});
        self.0.write_all(format!("{request}\n").as_bytes()).await?;
        let reply = timeout(REPLY_TIMEOUT, self.reply(id)).await;
        let mut reply = reply.with_context(|| format!("{command} timed out"))??;
        if let Some(error) = reply.get("error") {
            bail!("{command} failed: {}", error["desc"]);
        }
        Ok(reply["return"].take())
    }

    /// Skips the greeting, events, and whatever the agent still had to send to an earlier client.
    async fn reply(&mut self, id: u32) -> Result<Value> {
        loop {
            let mut line = Vec::new();
            ensure!(
                self.0.read_until(b'\n', &mut line).await? > 0,
                "QEMU closed the connection"
            );
            let message: Value = serde_json::from_slice(&line).unwrap_or_default();
            if message["id"] == id {
                return Ok(message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn events_and_stale_replies_are_skipped() {
        let (client, mut server) = UnixStream::pair().unwrap();
        let sent = b"rn\": 0}\n{\"event\": \"RESET\"}\n{\"id\": 1}\n{\"id\": 2, \"return\": 7}\n";
        server.write_all(sent).await.unwrap();
        drop(server);
        let mut connection = Connection(BufReader::new(client));
        assert_eq!(connection.reply(2).await.unwrap()["return"], 7);
        assert!(connection.reply(3).await.is_err());
    }

    #[test]
    fn exit_codes_and_signals_are_distinguished() {
        let failed = output(&json!({"exitcode": 9, "err-data": "bm8="})).unwrap();
        assert_eq!(
            (failed.status.code(), &failed.stderr[..]),
            (Some(9), &b"no"[..])
        );
        assert_eq!(
            output(&json!({"signal": 9})).unwrap().status.signal(),
            Some(9)
        );
        assert!(output(&json!({})).is_err());
    }
}
