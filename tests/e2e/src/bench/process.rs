//! Reads the resource use of Pods from `/proc`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use crate::env::TestEnv;

/// `USER_HZ`, which is fixed on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// The process of a Pod on the local infrastructure.
pub(crate) struct Process(PathBuf);

impl Process {
    pub(crate) fn new(pid: u32) -> Self {
        Self(format!("/proc/{pid}").into())
    }

    /// Finds the process of every Pod in a namespace.
    pub(crate) async fn all(env: &TestEnv, namespace: &str) -> Result<Vec<Self>> {
        let (mut pods, mut found) = (pod_names(env, namespace).await?, Vec::new());
        for entry in std::fs::read_dir("/proc")? {
            let directory = entry?.path();
            if hostname(&directory).is_some_and(|name| pods.remove(&name)) {
                found.push(Self(directory));
            }
        }
        anyhow::ensure!(pods.is_empty(), "no process found for Pods {pods:?}");
        Ok(found)
    }

    /// Returns a memory figure of the process's status, such as `VmRSS`, in MiB.
    pub(crate) fn mib(&self, field: &str) -> Result<f64> {
        let status = std::fs::read_to_string(self.0.join("status"))?;
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        let value = line.with_context(|| format!("no {field} in the process status"))?;
        Ok(value.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
    }

    /// Returns the user and system time used so far.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        let stat = std::fs::read_to_string(self.0.join("stat"))?;
        let (_, fields) = stat.rsplit_once(") ").context("malformed process stat")?;
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<f64>);
        Ok(ticks.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
    }
}

/// Lists the names of non-terminating Pods.
pub(crate) async fn pod_names(env: &TestEnv, namespace: &str) -> Result<BTreeSet<String>> {
    let pods = Api::<Pod>::namespaced(env.client(), namespace);
    let pods = pods.list(&ListParams::default()).await?.items.into_iter();
    let is_active = |pod: &Pod| pod.metadata.deletion_timestamp.is_none();
    Ok(pods.filter(is_active).map(|pod| pod.name_any()).collect())
}

/// Reads a process's `HOSTNAME`, which is its Pod's name.
fn hostname(process: &Path) -> Option<String> {
    let variables = std::fs::read(process.join("environ")).ok()?;
    let mut variables = variables.split(|byte| *byte == 0);
    let name = variables.find_map(|variable| variable.strip_prefix(b"HOSTNAME="))?;
    Some(String::from_utf8_lossy(name).into_owned())
}
