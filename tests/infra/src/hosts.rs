//! Simulated hosts: a Node with a fake kubelet and virt-handler that can be powered off.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::addresses::{self, KUBELET_PORT, POD_CIDR};
use crate::context::InfraContext;
use crate::kubelet::server::ServerTls;
use crate::options::RunnerOptions;
use crate::{kubelet, virt_handler};

/// Node Lease renewal interval.
const LEASE_PERIOD: Duration = Duration::from_secs(10);
/// The kubelet's default Lease duration.
const LEASE_SECONDS: u32 = 40;
/// Number of Lease renewals between Node status updates.
const RENEWALS_PER_STATUS: u64 = 6;
/// virt-controller considers virt-handler dead after five minutes without a heartbeat.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(60);

/// The label and taint of fake hosts beside real ones. They can run machines, but few other Pods.
pub const FAKE_HOST: &str = "guestcluster.dev/fake-host";

/// A simulated host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    /// `host-<n>`.
    pub name: String,
    /// Topology zone.
    pub zone: &'static str,
    /// IP of the kubelet.
    pub address: Ipv4Addr,
}

impl Host {
    /// Returns `count` hosts in two zones, the first half in `zone-a`.
    pub fn all(count: u8) -> Vec<Self> {
        (1..=count)
            .map(|number| Self {
                name: format!("host-{number}"),
                zone: if number <= count.div_ceil(2) {
                    "zone-a"
                } else {
                    "zone-b"
                },
                address: addresses::kubelet(number),
            })
            .collect()
    }

    /// Builds the host's Node, with 32 CPUs and 128 GiB.
    pub fn node(&self) -> Value {
        let resources = json!({
            "cpu": "32", "memory": "128Gi", "ephemeral-storage": "500Gi", "pods": "110",
            "devices.kubevirt.io/kvm": "1k",
            "devices.kubevirt.io/tun": "1k",
            "devices.kubevirt.io/vhost-net": "1k",
        });
        // The real virt-handler discovers the kubevirt.io labels. Live migration needs the CPU
        // model.
        json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": self.name, "labels": {
                "kubernetes.io/hostname": self.name,
                "kubernetes.io/arch": "amd64",
                "kubernetes.io/os": "linux",
                "topology.kubernetes.io/zone": self.zone,
                "kubevirt.io/schedulable": "true",
                "kubevirt.io/cpumanager": "true",
                "machine-type.node.kubevirt.io/q35": "true",
                "cpu-vendor.node.kubevirt.io/Intel": "true",
                "host-model-cpu.node.kubevirt.io/Skylake-Server": "true",
                "cpu-model-migration.node.kubevirt.io/Skylake-Server": "true",
            }},
            "spec": {"podCIDR": POD_CIDR, "podCIDRs": [POD_CIDR]},
            "status": {"capacity": resources, "allocatable": resources},
        })
    }

    /// Builds the Node of a fake host beside real ones.
    pub(crate) fn tainted_node(&self) -> Value {
        let mut node = self.node();
        node["metadata"]["labels"][FAKE_HOST] = json!("true");
        node["spec"]["taints"] = json!([{"key": FAKE_HOST, "effect": "NoSchedule"}]);
        node
    }
}

struct Slot {
    host: Arc<Host>,
    agent: Option<JoinHandle<()>>,
}

/// Shared handle to all hosts.
#[derive(Clone)]
pub struct Hosts {
    ctx: Arc<InfraContext>,
    tls: ServerTls,
    slots: Arc<Mutex<BTreeMap<String, Slot>>>,
}

impl Hosts {
    /// Powers on `hosts`. Their Nodes must already exist.
    pub fn start(ctx: Arc<InfraContext>, tls: ServerTls, hosts: Vec<Host>) -> Self {
        let started = Self {
            ctx,
            tls,
            slots: Arc::default(),
        };
        for host in hosts {
            let host = Arc::new(host);
            let agent = Some(started.boot(host.clone()));
            started
                .lock()
                .insert(host.name.clone(), Slot { host, agent });
        }
        started
    }

    /// Powers off a host, stopping its VMs, kubelet and virt-handler.
    pub async fn kill(&self, name: &str) -> anyhow::Result<()> {
        let agent = self.slot(name, |slot| slot.agent.take())?;
        let agent = agent.with_context(|| format!("{name} is already powered off"))?;
        agent.abort();
        // Wait for the abort, so that no write can follow.
        let _ = agent.await;
        self.ctx.vms.power_loss(name).await;
        Ok(())
    }

    /// Powers a host back on.
    pub fn revive(&self, name: &str) -> anyhow::Result<()> {
        let host = self.slot(name, |slot| slot.agent.is_none().then(|| slot.host.clone()))?;
        let host = host.with_context(|| format!("{name} is already powered on"))?;
        let agent = self.boot(host);
        self.slot(name, |slot| slot.agent = Some(agent))
    }

    /// Lists each host and whether it is powered on.
    pub fn rows(&self) -> Vec<(Arc<Host>, bool)> {
        self.lock()
            .values()
            .map(|slot| (slot.host.clone(), slot.agent.is_some()))
            .collect()
    }

    fn boot(&self, host: Arc<Host>) -> JoinHandle<()> {
        tokio::spawn(run_host(host, self.ctx.clone(), self.tls.clone()))
    }

    fn slot<T>(&self, name: &str, change: impl FnOnce(&mut Slot) -> T) -> anyhow::Result<T> {
        let mut slots = self.lock();
        let known = slots.keys().cloned().collect::<Vec<_>>().join(", ");
        let slot = slots.get_mut(name);
        Ok(change(slot.with_context(|| {
            format!("unknown host {name}; expected one of {known}")
        })?))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs all components of a host. Dropping the future simulates a power loss.
async fn run_host(host: Arc<Host>, ctx: Arc<InfraContext>, tls: ServerTls) {
    // virt-operator installs a policy that refuses virt-handler's writes to Nodes without a bound token.
    let node_writer = match ctx.options.real {
        Some(_) => &ctx.clients.kubelet,
        None => &ctx.clients.handler,
    };
    tokio::join!(
        kubelet_heartbeat(&host, &ctx.clients.kubelet, &ctx.options),
        handler_heartbeat(&host, node_writer),
        kubelet::server::serve(host.clone(), ctx.clone(), tls),
        kubelet::run(host.clone(), ctx.clone()),
        virt_handler::run(host.clone(), ctx.clone()),
    );
}

async fn kubelet_heartbeat(host: &Host, client: &Client, options: &RunnerOptions) {
    let leases: Api<Lease> = Api::namespaced(client.clone(), "kube-node-lease");
    let nodes: Api<Node> = Api::all(client.clone());
    let booted = Timestamp::now();
    let mut ticks = tokio::time::interval(LEASE_PERIOD);
    let mut renewals = 0_u64;
    loop {
        ticks.tick().await;
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": host.name},
            "spec": {
                "holderIdentity": host.name,
                "leaseDurationSeconds": LEASE_SECONDS,
                "renewTime": micro_time(Timestamp::now()),
            },
        });
        let apply = PatchParams::apply("kubelet").force();
        let renewed = leases
            .patch(&host.name, &apply, &Patch::Apply(lease))
            .await
            .map(drop);
        let reported = if renewals.is_multiple_of(RENEWALS_PER_STATUS) {
            let status = node_status(host, booted, options);
            let patch = Patch::Strategic(status);
            nodes
                .patch_status(&host.name, &PatchParams::default(), &patch)
                .await
                .map(drop)
        } else {
            Ok(())
        };
        match renewed.and(reported) {
            Ok(()) => renewals += 1,
            Err(error) => {
                tracing::debug!(host = host.name, %error, "kubelet heartbeat failed");
                // Update the Node status on the next attempt.
                renewals = 0;
                ticks.reset_after(Duration::from_secs(1));
            }
        }
    }
}

fn node_status(host: &Host, booted: Timestamp, options: &RunnerOptions) -> Value {
    let condition = |kind: &str, status: &str, reason: &str| {
        json!({
            "type": kind, "status": status, "reason": reason,
            "message": reason,
            "lastHeartbeatTime": seconds(Timestamp::now()),
            "lastTransitionTime": seconds(booted),
        })
    };
    json!({"status": {
        "addresses": [
            {"type": "InternalIP", "address": host.address.to_string()},
            {"type": "Hostname", "address": host.name},
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": KUBELET_PORT}},
        "nodeInfo": {
            "kubeletVersion": options.release.version(), "operatingSystem": "linux", "architecture": "amd64",
            "osImage": options.site.os_image.as_deref().unwrap_or("local infrastructure"),
            "containerRuntimeVersion": "fake://1",
            "kernelVersion": "", "kubeProxyVersion": "",
            "machineID": host.name, "systemUUID": host.name, "bootID": booted.to_string(),
        },
        "conditions": [
            condition("MemoryPressure", "False", "KubeletHasSufficientMemory"),
            condition("DiskPressure", "False", "KubeletHasNoDiskPressure"),
            condition("PIDPressure", "False", "KubeletHasSufficientPID"),
            condition("Ready", "True", "KubeletReady"),
        ],
    }})
}

async fn handler_heartbeat(host: &Host, client: &Client) {
    let nodes: Api<Node> = Api::all(client.clone());
    let mut ticks = tokio::time::interval(HEARTBEAT_PERIOD);
    loop {
        ticks.tick().await;
        let patch = json!({"metadata": {
            "annotations": {"kubevirt.io/heartbeat": seconds(Timestamp::now())},
            "labels": {"kubevirt.io/schedulable": "true"},
        }});
        let beat = nodes
            .patch(&host.name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        if let Err(error) = beat {
            tracing::debug!(host = host.name, %error, "virt-handler heartbeat failed");
            ticks.reset_after(Duration::from_secs(1));
        }
    }
}

/// RFC 3339 to the second, as Kubernetes' Time.
fn seconds(time: Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// RFC 3339 to the microsecond, as Kubernetes' MicroTime.
fn micro_time(time: Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%S.%6fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::{Host, micro_time, seconds};
    use k8s_openapi::jiff::Timestamp;

    #[test]
    fn splits_hosts_across_two_zones() {
        let zones: Vec<_> = Host::all(4)
            .into_iter()
            .map(|host| (host.name, host.zone))
            .collect();
        assert_eq!(zones[0], ("host-1".to_owned(), "zone-a"));
        assert_eq!(zones[1].1, "zone-a");
        assert_eq!(zones[2].1, "zone-b");
        assert_eq!(zones[3], ("host-4".to_owned(), "zone-b"));
    }

    #[test]
    fn formats_api_timestamps() {
        let time = Timestamp::UNIX_EPOCH;
        assert_eq!(seconds(time), "1970-01-01T00:00:00Z");
        assert_eq!(micro_time(time), "1970-01-01T00:00:00.000000Z");
    }
}
