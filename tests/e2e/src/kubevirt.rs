//! Group `kubevirt`: guests on real hosts, with virt-handler, virt-launcher, libvirt and QEMU.
//!
//! Durations are printed, not asserted.

mod agent;
mod baking;
mod lifecycle;
mod load_balancers;
mod migration;
mod networks;
mod node;
mod site;
mod snapshots;
mod volumes;
pub mod workers;
mod workload;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use guestcluster_infra::host_packages::{self, Marker, package};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::real_hosts::{RealHostOptions, guest_spec};
use guestcluster_infra::servers::{mirror, proxy};
use guestcluster_infra::tools::KUBERNETES_VERSION;
use guestcluster_infra::up::UpOptions;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams};
use serde_json::{Value, json};

use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// Timeout of one step under software emulation.
const STEP_TIMEOUT: Duration = Duration::from_mins(15);
/// Frequent polling would take CPU time from the emulator.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(networks::secondary_nics, faults),
        scenario!(lifecycle::create, faults, prerequisite),
        scenario!(lifecycle::cdi_imported_and_cloned_the_image, upstream),
        scenario!(workload::pod_dns, faults, prerequisite),
        scenario!(node::disks_and_memory, faults),
        scenario!(node::cloud_init_applies_ssh_keys_and_ntp, faults),
        scenario!(node::dhcp_search_domains_do_not_reach_pods, faults),
        scenario!(node::cloud_init_keeps_no_private_keys, faults),
        scenario!(lifecycle::virt_handler_restart_changes_no_condition, faults),
        scenario!(volumes::write_to_a_pvc, upstream),
        scenario!(volumes::storage_error_pauses_the_vm, upstream),
        scenario!(lifecycle::restart_with_new_mac_and_ip, faults),
        scenario!(volumes::read_the_pvc_after_the_restart, upstream),
        scenario!(lifecycle::deletion_leaves_nothing, faults),
        scenario!(lifecycle::worker_joins, two_vms),
        scenario!(snapshots::create_with_snapshots, upstream, prerequisite),
        scenario!(snapshots::file_comes_back_from_a_snapshot, upstream),
        scenario!(snapshots::restore_puts_volumes_back, upstream),
        scenario!(snapshots::deletion_keeps_only_the_backup, upstream),
        scenario!(load_balancers::create_balanced, faults, prerequisite),
        scenario!(load_balancers::metallb_announces_the_endpoint, faults),
        scenario!(load_balancers::endpoint_source_ranges, faults),
        scenario!(load_balancers::traffic_policies, faults),
        scenario!(load_balancers::service_source_ranges, faults),
        scenario!(load_balancers::deletion_releases_addresses, faults),
        scenario!(migration::create_masqueraded, faults, prerequisite),
        scenario!(migration::maintenance_live_migrates, faults),
        scenario!(site::live_check, stock_disk),
        scenario!(baking::bake_a_stock_disk, stock_disk),
    ]
}

/// Gives the group's infrastructure real hosts.
pub fn rig(options: &mut UpOptions) {
    let real = UpOptions::new(Some(RealHostOptions::default()));
    (options.hosts, options.real) = (real.hosts, real.real);
}

/// Installs the SSH client, the DHCP server, the mirror and the proxy.
pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    crate::services::lan::prepare(progress)?;
    mirror::install(&[KUBERNETES_VERSION], progress)?;
    proxy::install()?;
    host_packages::install(
        &[package("openssh-client", Marker::Binary("ssh"))],
        progress,
    )
}

/// A guest and one of its machines.
struct Vm<'a> {
    cluster: Cluster<'a>,
    machine: String,
    /// When the scenario started.
    started: Instant,
}

impl<'a> Vm<'a> {
    /// The guest that most scenarios share.
    fn lab(env: &'a TestEnv) -> Self {
        Self::new(env, "lab")
    }

    fn new(env: &'a TestEnv, name: &'a str) -> Self {
        Self {
            cluster: Cluster::new(env, "tenant-vm", name),
            machine: format!("{name}-cp-1"),
            started: Instant::now(),
        }
    }

    /// Another machine of the same guest.
    fn sibling(&self, machine: String) -> Self {
        Self {
            machine,
            started: self.started,
            ..Self::new(self.cluster.env, self.cluster.name)
        }
    }

    async fn apply(&self, extra: &Value) -> Result<()> {
        let mut spec = guest_spec(self.cluster.env.infra()?)?;
        spec["workers"] = json!([]);
        merge(&mut spec, extra);
        self.cluster.apply(0, &spec).await
    }

    /// Waits until a condition has this status, and its message contains `text`.
    async fn wait_for_condition(&self, type_: &str, status: &str, text: &str) -> Result<()> {
        let check = || async {
            let conditions = self
                .cluster
                .get()
                .await?
                .status
                .unwrap_or_default()
                .conditions;
            let found = conditions
                .into_iter()
                .find(|c| c.type_ == type_)
                .context("no such condition")?;
            let state = format!(
                "{type_}={} {}: {}",
                found.status, found.reason, found.message
            );
            anyhow::ensure!(
                found.status == status && found.message.contains(text),
                "{state}"
            );
            Ok(state)
        };
        self.report(&poll(type_, check).await?);
        Ok(())
    }

    /// Polls until `check` succeeds, then prints the time since the scenario started.
    async fn wait<T, F>(&self, what: &str, check: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let value = poll(what, check).await?;
        self.report(what);
        Ok(value)
    }

    fn report(&self, what: &str) {
        println!("  {:>4} s  {what}", self.started.elapsed().as_secs());
    }

    /// The name and IP of the current launcher Pod.
    async fn launcher(&self) -> Result<(String, String)> {
        let pod = self.cluster.launchers().await?.remove(&self.machine);
        pod.and_then(|pod| pod.metadata.name.zip(pod.status?.pod_ip))
            .with_context(|| format!("{} has no running launcher Pod", self.machine))
    }

    /// Waits for `text` in the launcher Pod's console log. Fails early if the bootstrap fails.
    async fn wait_for_console(&self, text: &str) -> Result<()> {
        let pods = Api::<Pod>::namespaced(self.cluster.env.client(), self.cluster.namespace);
        let params = LogParams {
            container: Some("guest-console-log".to_owned()),
            ..Default::default()
        };
        let tail = |log: &str| {
            let lines: Vec<_> = log.lines().collect();
            lines[lines.len().saturating_sub(50)..].join("\n")
        };
        let check = || async {
            let log = pods.logs(&self.launcher().await?.0, &params).await?;
            anyhow::ensure!(
                log.contains(text) || log.contains("bootstrap failed"),
                "the console ends with:\n{}",
                tail(&log)
            );
            Ok(log)
        };
        let log = poll(text, check).await?;
        anyhow::ensure!(log.contains(text), "bootstrap failed:\n{}", tail(&log));
        self.report(text);
        Ok(())
    }
}

async fn poll<T, F>(what: &str, check: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    until(what, STEP_TIMEOUT, || async {
        let result = check().await;
        if result.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        result.map(Some)
    })
    .await
}
