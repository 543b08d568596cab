//! Argo CD's application controller and repo server, with Redis.
//!
//! Start it inside the infrastructure's network namespace: the controller serves its metrics on
//! every address.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::Result;

use super::{Process, free_ports};
use crate::build_command::{child_command, run};
use crate::host_packages::{self, Marker, package};
use crate::progress::Progress;
use crate::tools::ensure_argocd;
use crate::up::Infra;

/// The Redis server, which picks its mode by its own name. Debian's `redis-server` package only
/// links to it, and would start a service.
const REDIS: &str = "/usr/bin/redis-check-rdb";
/// What Argo CD's manifests and API server would create.
const OBJECTS: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: argocd}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: argocd-cm, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}
---
apiVersion: v1
kind: Secret
metadata: {name: argocd-secret, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}
stringData: {server.secretkey: unused}
---
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata: {name: default, namespace: argocd}
spec:
  sourceRepos: ['*']
  destinations: [{server: '*', namespace: '*'}]
  clusterResourceWhitelist: [{group: '*', kind: '*'}]
";

/// Builds Argo CD and installs Redis.
pub fn install(progress: &Progress) -> Result<()> {
    host_packages::install(&[package("redis-tools", Marker::File(REDIS))], progress)?;
    ensure_argocd(progress).map(drop)
}

/// A running Argo CD in the namespace `argocd`. Dropping it kills its processes.
pub struct ArgoCd {
    _controller: Process,
    _repo_server: Process,
    _redis: Process,
    _home: tempfile::TempDir,
}

impl ArgoCd {
    /// Creates Argo CD's objects and starts it. It also ends with the calling thread.
    pub fn start(infra: &Infra) -> Result<Self> {
        let (binary, crds) = ensure_argocd(&Progress::detect())?;
        let home = tempfile::tempdir()?;
        let objects = home.path().join("objects.yaml");
        fs::write(&objects, OBJECTS)?;
        let kubectl = |line: &str| {
            let mut command = infra.command("kubectl");
            command.args(line.split(' '));
            command
        };
        run(kubectl("apply --server-side -f").arg(crds.join("application-crd.yaml")))?;
        run(kubectl("apply --server-side -f").arg(crds.join("appproject-crd.yaml")))?;

        let [redis, repo, repo_metrics, metrics] = free_ports(4)?[..] else {
            anyhow::bail!("no free ports");
        };
        let start = |mut command: Command, flags: String| {
            Process::start(command.args(flags.split(' ')), Ipv4Addr::LOCALHOST, &[])
        };
        let link = home.path().join("redis-server");
        std::os::unix::fs::symlink(REDIS, &link)?;
        let mut cache = start(
            child_command(link),
            format!("--bind 127.0.0.1 --port {redis}"),
        )?;
        cache.wait_for(Command::new("redis-cli").args(["-p", &redis.to_string(), "ping"]))?;
        // Retried until the CRDs are served.
        cache.wait_for(kubectl("apply --server-side -f").arg(&objects))?;
        let path = format!("{}:/usr/bin:/bin", infra.options().programs.display());
        let argocd = |name: &str| {
            let mut command = child_command(&binary);
            command
                .env_clear()
                .env("PATH", &path)
                .env("ARGOCD_BINARY_NAME", name);
            command.env("HOME", home.path()).env("TMPDIR", home.path());
            command.env("ARGOCD_ASK_PASS_SOCK", home.path().join("askpass"));
            command.env("KUBECONFIG", infra.run_dir().kubeconfig());
            command.envs([
                ("ARGOCD_FAKE_IN_CLUSTER", "true"),
                ("ARGOCD_GPG_ENABLED", "false"),
            ]);
            command.arg(format!("--redis=127.0.0.1:{redis}"));
            command
        };
        let repo_server = format!(
            "--address=127.0.0.1 --port={repo} --metrics-address=127.0.0.1 \
             --metrics-port={repo_metrics} --disable-tls"
        );
        // Argo CD can miss that a new CRD is established, until its next resync.
        let controller = format!(
            "--namespace=argocd --repo-server=127.0.0.1:{repo} --repo-server-plaintext \
             --metrics-port={metrics} --persist-resource-health --app-resync=10 --app-resync-jitter=0"
        );
        Ok(Self {
            _repo_server: start(argocd("argocd-repo-server"), repo_server)?,
            _controller: start(argocd("argocd-application-controller"), controller)?,
            _redis: cache,
            _home: home,
        })
    }
}
