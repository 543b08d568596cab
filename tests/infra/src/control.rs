//! The runner's control protocol: JSON lines over a Unix socket in the run directory.
//!
//! The socket is reachable from outside the network namespace, and only by root.

use std::path::PathBuf;

use anyhow::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::cluster_api::InstallOptions;
use crate::faults::{Fault, Target};
use crate::run_dir::RunDir;

/// A request to the runner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Stream the start-up steps, oldest first.
    Follow,
    /// List hosts, VMs and processes.
    Status,
    /// Inject or clear a fault.
    Fault(Fault),
    /// Use this binary for the operator image. Running Pods pick it up on restart.
    OperatorBinary(PathBuf),
    /// Use this binary as the image of a repository, under its file name in the root directory.
    Image(String, PathBuf),
    /// Install Cluster API.
    ClusterApi(InstallOptions),
    /// Run a command inside a machine.
    MachineExec(Target, Vec<String>),
}

/// Start-up progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartUp {
    /// A step has begun.
    Step(String),
    /// Everything is up.
    Ready,
    /// Start-up failed.
    Failed(String),
}

/// Output of a command run in a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecOutput {
    /// Exit code, or `None` if killed by a signal.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

/// One line of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    /// The result.
    Ok(Value),
    /// An error message.
    Error(String),
}

impl Response {
    /// Converts a result into a response.
    pub fn from_result<T: Serialize>(result: anyhow::Result<T>) -> Self {
        match result.and_then(|value| Ok(serde_json::to_value(value)?)) {
            Ok(value) => Self::Ok(value),
            Err(error) => Self::Error(format!("{error:#}")),
        }
    }
}

/// A connection to a runner.
pub struct Control {
    stream: BufReader<UnixStream>,
}

impl Control {
    /// Connects to the runner of `run`. Fails if it is not running.
    pub async fn connect(run: &RunDir) -> anyhow::Result<Self> {
        let stream = UnixStream::connect(run.control_socket())
            .await
            .with_context(|| format!("the local infrastructure \"{}\" is not up", run.name()))?;
        Ok(Self {
            stream: BufReader::new(stream),
        })
    }

    /// Returns the runner's PID in the caller's PID namespace.
    pub fn runner_pid(&self) -> anyhow::Result<i32> {
        let peer = self.stream.get_ref().peer_cred()?;
        peer.pid()
            .context("the runner's PID is not visible in this namespace")
    }

    /// Sends a request and waits for the response.
    pub async fn call<T: DeserializeOwned>(&mut self, request: &Request) -> anyhow::Result<T> {
        self.send(request).await?;
        self.next()
            .await?
            .context("the runner exited before responding")
    }

    /// Sends a request. Read the responses with [`Control::next`].
    pub async fn send(&mut self, request: &Request) -> anyhow::Result<()> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        self.stream.get_mut().write_all(&line).await?;
        Ok(())
    }

    /// Reads the next response, or `None` once the runner has closed the connection.
    pub async fn next<T: DeserializeOwned>(&mut self) -> anyhow::Result<Option<T>> {
        let mut line = String::new();
        if self.stream.read_line(&mut line).await? == 0 {
            return Ok(None);
        }
        match serde_json::from_str(&line).context("invalid response from the runner")? {
            Response::Ok(value) => Ok(Some(serde_json::from_value(value)?)),
            Response::Error(message) => anyhow::bail!("{message}"),
        }
    }
}
