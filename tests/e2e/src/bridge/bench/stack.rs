//! Starts, measures and restarts the controllers under comparison.

use std::time::{Duration, Instant};

use guestcluster_infra::cluster_api;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, ListParams};

use super::super::install_cluster_api;
use crate::audit::{Mark, Write};
use crate::bench::process::{Process, pod_names};
use crate::env::{SYSTEM, TestEnv};
use crate::install::install_operator;
use crate::wait::until;

/// Long enough for an unreleased Lease to expire.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(150);
/// A stack is idle after this long without a write.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Some stacks never become idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

const CLUSTER_API: [&str; 3] = [
    "capi-system",
    "capi-kubeadm-bootstrap-system",
    "capi-kubeadm-control-plane-system",
];

/// A set of controllers that creates guests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stack {
    /// Cluster API with CAPK.
    Capk,
    /// The operator, from GuestClusters.
    Native,
}

impl Stack {
    /// The prefix of the stack's results.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Capk => "capk",
            Self::Native => "native",
        }
    }

    /// Namespaces that hold only this stack's controllers.
    fn namespaces(self) -> Vec<&'static str> {
        match self {
            Self::Capk => [&CLUSTER_API[..], &["capk-system"]].concat(),
            Self::Native => vec![SYSTEM],
        }
    }

    /// Installs the controllers and waits for leader election.
    pub(super) async fn start(self, env: &TestEnv) -> anyhow::Result<()> {
        match self {
            Self::Capk => install_cluster_api(env, cluster_api::Provider::Capk).await?,
            Self::Native => install_operator(env).await?,
        }
        self.wait_for_leaders(env).await
    }

    /// Stops the controllers.
    pub(super) async fn stop(self, env: &TestEnv) -> anyhow::Result<()> {
        for namespace in self.namespaces() {
            let scope = ["--namespace", namespace];
            let scale = ["scale", "deployment", "--all", "--replicas=0"];
            env.kubectl(&[&scope[..], &scale].concat()).await?;
            let gone = ["wait", "pod", "--all", "--for=delete", "--timeout=60s"];
            env.kubectl(&[&scope[..], &gone].concat()).await?;
        }
        Ok(())
    }

    /// Replaces the Pods and waits for leader election.
    pub(crate) async fn restart(self, env: &TestEnv) -> anyhow::Result<()> {
        let deletions = self.namespaces().into_iter().map(|namespace| async move {
            let pods = Api::<Pod>::namespaced(env.client(), namespace);
            let (params, all) = (DeleteParams::default(), ListParams::default());
            pods.delete_collection(&params, &all).await
        });
        futures::future::try_join_all(deletions).await?;
        self.wait_for_leaders(env).await
    }

    /// Waits until a non-terminating Pod holds the Lease in each namespace.
    async fn wait_for_leaders(self, env: &TestEnv) -> anyhow::Result<()> {
        for namespace in self.namespaces() {
            let what = format!("a leader is elected in {namespace}");
            until(&what, ELECTION_TIMEOUT, || async {
                let pods = pod_names(env, namespace).await?;
                let leases = Api::<Lease>::namespaced(env.client(), namespace);
                let leases = leases.list(&ListParams::default()).await?.items;
                let mut holders = leases
                    .into_iter()
                    .filter_map(|lease| lease.spec?.holder_identity);
                // The holder is the Pod's name with a random suffix.
                let elected = holders.any(|holder| {
                    let pod = holder.split_once('_').map_or("", |(pod, _)| pod);
                    pods.contains(pod)
                });
                Ok(elected.then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Sums a memory figure of the controllers' processes, such as `VmRSS`, in MiB.
    pub(super) async fn mib(self, env: &TestEnv, field: &str) -> anyhow::Result<f64> {
        let mut total = 0.0;
        for namespace in self.namespaces() {
            for process in Process::all(env, namespace).await? {
                total += process.mib(field)?;
            }
        }
        Ok(total)
    }

    /// Returns the stack's successful writes since the mark.
    pub(super) fn writes(self, env: &TestEnv, mark: Mark) -> anyhow::Result<Vec<Write>> {
        let namespaces = self.namespaces();
        let mut writes = mark.all_writes(env)?;
        writes.retain(|write| {
            let account = write.user().strip_prefix("system:serviceaccount:");
            let account = account.and_then(|account| account.split_once(':'));
            account.is_some_and(|(namespace, _)| namespaces.contains(&namespace))
        });
        Ok(writes)
    }

    /// Waits until the stack stops writing. A timeout is only printed.
    pub(crate) async fn wait_until_idle(self, env: &TestEnv) -> anyhow::Result<()> {
        let started = Instant::now();
        while started.elapsed() < IDLE_TIMEOUT {
            let mark = Mark::now(env)?;
            tokio::time::sleep(IDLE_AFTER).await;
            if self.writes(env, mark)?.is_empty() {
                return Ok(());
            }
        }
        println!("  {} did not become idle", self.name());
        Ok(())
    }
}
