//! Group `vm-workers`: workers in real VMs, with their control plane on a fake host.
//!
//! An emulated control plane would leave them no CPU time.

mod chart;
mod member;
mod migration;
mod network;
mod replacement;
mod volumes;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::real_hosts::FAKE_HOST;
use guestcluster_infra::servers::nfs;
use guestcluster_infra::up::UpOptions;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use serde_json::{Value, json};
use tokio::net::TcpSocket;

use super::{Vm, lifecycle, load_balancers, poll};
use crate::cluster::merge;
use crate::env::TestEnv;
use crate::scenario;
use crate::security::guest_kubectl;
use crate::services::app;
use crate::suite::Scenario;

/// Each worker has its own pool, so that a scenario can choose the one that goes.
const POOLS: [&str; 2] = ["a", "b"];
const MAX_REQUESTS: usize = 3000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);

/// The scenarios, in order. The last one kills a host for good.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(chart::chart, csi_driver),
        scenario!(network::create, faults, prerequisite),
        scenario!(network::pods_reach_each_other, faults),
        scenario!(network::local_load_balancer_follows_its_pod, faults),
        scenario!(network::scale_down_drains_and_shuts_down, faults),
        scenario!(volumes::volumes, upstream, prerequisite),
        scenario!(volumes::volume_grows, upstream),
        scenario!(volumes::pods_share_an_nfs_export, upstream),
        scenario!(volumes::file_follows_after_a_kill, upstream),
        scenario!(volumes::file_follows_in_a_drain, upstream),
        scenario!(migration::migration, faults),
        scenario!(member::etcd_member, faults),
        scenario!(replacement::replacement, faults, prerequisite),
        scenario!(replacement::host_drain_loses_no_request, faults),
        scenario!(replacement::rollout_loses_no_request, faults),
        scenario!(replacement::worker_of_a_fenced_host_returns, faults),
    ]
}

/// Gives the group's infrastructure two real and two fake hosts.
pub fn rig(options: &mut UpOptions) {
    super::rig(options);
    options.extra_fake_hosts = 2;
}

/// Installs the NFS server.
pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    nfs::install(progress).map(drop)
}

fn guest(env: &TestEnv) -> Vm<'_> {
    Vm::new(env, "mixed")
}

fn pool(name: &str) -> Value {
    let disk = json!({ "size": "8Gi", "accessMode": "ReadWriteMany" });
    let machine = json!({ "cpu": 1, "memory": "2Gi", "dedicatedCPU": false, "rootDisk": disk });
    json!({ "name": name, "replicas": 1, "machine": machine })
}

/// Selects the hosts that have `label`, also fake ones.
fn placement(label: &str) -> Value {
    let toleration = json!({ "key": FAKE_HOST, "operator": "Exists", "effect": "NoSchedule" });
    json!({ "nodeSelector": { label: "true" }, "tolerations": [toleration] })
}

impl Vm<'_> {
    /// Creates a guest with `extra` in its spec, and waits until both workers are Ready in QEMU.
    async fn create_with_workers(&self, extra: &Value) -> Result<()> {
        let disk = json!({ "size": "8Gi" });
        let mut spec = json!({
            "topology": "Dedicated",
            "controlPlane": { "placement": placement(FAKE_HOST), "machine": { "rootDisk": disk } },
            "workers": POOLS.map(pool),
            "loadBalancers": { "enabled": true },
        });
        // Only the CSI driver is pulled, and an emulated machine takes a minute to trust a CA.
        if extra["volumes"].is_null() {
            spec["node"] = json!({ "trustedCAs": [], "registryMirrors": [] });
        }
        merge(&mut spec, extra);
        self.apply(&spec).await?;
        let workers = self.wait("both workers exist", || self.workers()).await?;
        for line in ["Linux version", "bootstrap succeeded"] {
            for worker in &workers {
                worker.wait_for_console(line).await?;
            }
        }
        for worker in &workers {
            lifecycle::wait_until_ready(worker).await?;
        }
        Ok(())
    }

    /// Returns the worker of each pool.
    async fn workers(&self) -> Result<[Self; 2]> {
        let names = self.cluster.vms().await?.into_keys();
        let names: Vec<_> = names.filter(|name| !name.contains("-cp-")).collect();
        let both = <[String; 2]>::try_from(names.clone()).ok();
        let both = both.with_context(|| format!("the workers are {names:?}"))?;
        Ok(both.map(|machine| self.sibling(machine)))
    }

    /// Merges `change` into the pool of this worker.
    async fn edit_pool(&self, change: &Value) -> Result<()> {
        let mut pools = json!(self.cluster.get().await?.spec.workers);
        let is_own = |pool: &&str| self.machine.contains(&format!("-{pool}-"));
        merge(
            &mut pools[POOLS.iter().position(is_own).context("no pool")?],
            change,
        );
        self.cluster.edit(&json!({ "workers": pools })).await
    }

    /// Waits until the machine and its Node are gone, and the guest has settled.
    async fn wait_until_removed(&self) -> Result<()> {
        self.wait(&format!("{} is gone", self.machine), || async {
            self.cluster.ensure_settled().await?;
            ensure!(!self.cluster.vms().await?.contains_key(&self.machine));
            ensure!(!self.cluster.nodes().await?.contains_key(&self.machine));
            Ok(())
        })
        .await
    }

    async fn host(&self) -> Result<String> {
        self.cluster.host_of(&self.machine).await
    }

    async fn in_guest(&self, line: &str) -> Result<String> {
        guest_kubectl(&self.cluster, line, "").await
    }

    async fn apply_in_guest(&self, object: &Value) -> Result<()> {
        guest_kubectl(&self.cluster, "apply -f -", &object.to_string())
            .await
            .map(drop)
    }

    /// Runs a script in a Pod, through the API server and the kubelet.
    async fn exec(&self, pod: &str, script: &str) -> Result<String> {
        let line = format!("exec -i {pod} -- sh -e");
        let output = guest_kubectl(&self.cluster, &line, script);
        Ok(output.await?.trim().to_owned())
    }

    /// Returns the name and IP of a running Pod of `app` on this machine.
    async fn pod_of(&self, app: &str) -> Result<(String, String)> {
        let params = ListParams::default()
            .labels(&format!("app={app}"))
            .fields(&format!(
                "spec.nodeName={},status.phase=Running",
                self.machine
            ));
        let pods = Api::<Pod>::namespaced(self.cluster.guest().await?, "default");
        let pods = pods.list(&params).await?.into_iter();
        pods.filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .find_map(|pod| pod.metadata.name.zip(pod.status?.pod_ip))
            .with_context(|| format!("no Pod of {app} runs on {}", self.machine))
    }

    /// Runs the application on both workers. Returns its addresses with the policies `Cluster` and `Local`.
    async fn publish(&self) -> Result<[Ipv4Addr; 2]> {
        self.wait("the application is ready", || {
            app::deploy_light(&self.cluster)
        })
        .await?;
        let local = json!({ "externalTrafficPolicy": "Local" });
        let addresses = [
            load_balancers::publish(self, app::NAME, &json!({})).await?,
            load_balancers::publish(self, "local", &local).await?,
        ];
        for worker in self.workers().await? {
            worker.pod_of(app::NAME).await?;
        }
        // One answer shows only that one of the proxies on the way knows the Service.
        poll("every path serves", || async {
            for ip in addresses.into_iter().cycle().take(20) {
                app::fetch((ip, 80).into()).await?;
            }
            Ok(addresses)
        })
        .await
    }

    /// Sends requests with both policies during `change`, and describes those that were lost. The
    /// shipped prober's rate would take all of an emulated worker's CPU time.
    async fn under_traffic(&self, change: impl Future<Output = Result<()>>) -> Result<Vec<String>> {
        let services = app::services(&self.cluster).await?;
        let addresses = [
            app::address(&services, app::NAME).await?,
            app::address(&services, "local").await?,
        ];
        let (mut sent, mut lost) = (0, Vec::new());
        let requests = async {
            for ip in addresses.into_iter().cycle().take(MAX_REQUESTS) {
                let started = self.started.elapsed();
                let result =
                    app::fetch_from(TcpSocket::new_v4()?, (ip, 80).into(), REQUEST_TIMEOUT).await;
                lost.extend(
                    result
                        .err()
                        .map(|error| format!("{ip} at {started:.0?}: {error}")),
                );
                sent += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            anyhow::bail!("the change outlasted {MAX_REQUESTS} requests")
        };
        tokio::select! { result = requests => result, result = change => result }?;
        self.report(&format!("lost {} of {sent} requests {lost:?}", lost.len()));
        ensure!(sent > lost.len(), "no request succeeded");
        Ok(lost)
    }

    async fn loses_no_request(&self, change: impl Future<Output = Result<()>>) -> Result<()> {
        ensure!(
            self.under_traffic(change).await?.is_empty(),
            "requests were lost"
        );
        Ok(())
    }

    /// Waits until a page from this machine arrives through `ip`.
    async fn wait_for_page(&self, ip: Ipv4Addr) -> Result<()> {
        self.wait(&format!("{} serves {ip}", self.machine), || async {
            let node = app::fetch((ip, 80).into()).await?;
            ensure!(node == self.machine, "{node} answered");
            Ok(())
        })
        .await
    }
}
