//! Checks that enough hosts can run VMs, with dedicated CPUs if the guest uses them.

use guestcluster_capacity::cpu_manager;
use guestcluster_external_apis::core::HostNode;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::components::{UPGRADE_1_8, is_1_8_before};
use super::finding::{Outcome, Unknown, names};
use super::snapshot::{Read, Snapshot, is_k0s, items};
use super::taints::admits;
use crate::shape::Shape;

/// The default control plane has three machines, each on its own host.
const CONTROL_PLANE_HOSTS: usize = 3;

pub fn schedulable(cluster: &Snapshot, guest: &Shape) -> Read<Outcome> {
    let mut hosts = vm_hosts(cluster)?;
    if hosts.is_empty() {
        return Ok(Outcome::fail(
            "no Ready, uncordoned Node has the label kubevirt.io/schedulable=true",
            "get virt-handler running: `kubectl get pods -A -l kubevirt.io=virt-handler -o wide`",
        ));
    }
    let emulates = || Ok::<_, Unknown>(developer_config(cluster)?["useEmulation"] == true);
    hosts.retain(|host| has_device(host, "tun") != Some(false));
    if hosts.is_empty() {
        return Ok(Outcome::fail(
            "no host has /dev/net/tun",
            "load the kernel module tun on the hosts",
        ));
    }
    hosts.retain(|host| has_device(host, "kvm") == Some(true));
    if hosts.is_empty() {
        let fix = "enable hardware virtualization, or nested virtualization if the hosts are VMs";
        return Ok(if !emulates()? {
            Outcome::fail("no host has /dev/kvm", fix)
        } else if kubevirt(cluster)?["status"]["observedKubeVirtVersion"]
            .as_str()
            .is_some_and(|v| is_1_8_before(v, 1))
        {
            Outcome::fail(
                "no host has /dev/kvm, which KubeVirt v1.8.0 needs despite useEmulation",
                UPGRADE_1_8,
            )
        } else {
            Outcome::warn("no host has /dev/kvm, so VMs are emulated and slow", fix)
        });
    }
    if !emulates().unwrap_or_default() {
        hosts.retain(|host| has_device(host, "vhost-net") != Some(false));
    }
    if hosts.is_empty() {
        return Ok(Outcome::fail(
            "no host has /dev/vhost-net",
            "load the kernel module vhost_net on the hosts",
        ));
    }
    let untainted = hosts
        .iter()
        .filter(|host| admits(host, &json!(guest.toleration)))
        .count();
    let message = format!("hosts without an untolerated taint that can run VMs: {untainted}");
    Ok(
        if untainted < CONTROL_PLANE_HOSTS && guest.profile.as_deref() != Some("Lab") {
            Outcome::warn(
                format!("{message}; a highly available control plane needs {CONTROL_PLANE_HOSTS}"),
                "add hosts, tolerate their taints in the GuestCluster, or use `profile: Lab`",
            )
        } else {
            Outcome::pass(message)
        },
    )
}

pub fn cpu_manager(cluster: &Snapshot, shared_cpu: bool) -> Read<Outcome> {
    const KUBELET: &str = "set `cpuManagerPolicy: static` and `reservedSystemCPUs` in each kubelet";
    const GATE: &str = "add CPUManager to spec.configuration.developerConfiguration.featureGates \
                        of the KubeVirt object";
    const SHARE: &str = "or set `machine.dedicatedCPU: false` and check with --shared-cpu";
    if shared_cpu {
        return Ok(Outcome::pass("not needed with shared CPUs"));
    }
    let hosts = vm_hosts(cluster)?.into_iter();
    let (with, without): (Vec<_>, Vec<_>) =
        hosts.partition(|host| cpu_manager::is_enabled(host.labels()));
    match (with.is_empty(), without.is_empty()) {
        (true, true) => Err(Unknown::new(
            "no host can run VMs",
            "resolve the `hosts` finding first",
        )),
        (false, true) => Ok(Outcome::pass("enabled on every host")),
        (false, false) => Ok(Outcome::warn(
            format!("not enabled on {}", names(without)),
            format!("{KUBELET}; {SHARE}"),
        )),
        (true, false) => {
            // Without the gate, virt-handler reports false whatever the kubelet's policy is.
            let has_gate = developer_config(cluster)
                .is_ok_and(|config| items(&config["featureGates"]).any(|g| g == "CPUManager"));
            let fix = if has_gate {
                format!("{KUBELET}; {SHARE}")
            } else {
                format!("{GATE} and {KUBELET}; {SHARE}")
            };
            let message = format!("no host has the label {}=true", cpu_manager::LABEL);
            Ok(Outcome::fail(message, fix).flags(["--shared-cpu"]))
        }
    }
}

/// virt-handler finds launchers only in `/var/lib/kubelet`. No API shows a kubelet's directory, but
/// k0s has another by default.
pub fn kubelet_directory(cluster: &Snapshot) -> Read<Outcome> {
    let is_proven = || -> Read<bool> {
        let has_policy = |host: &&HostNode| cpu_manager::is_enabled(host.labels());
        Ok(vm_hosts(cluster)?.iter().any(has_policy) || *cluster.runs_vms.as_ref()?)
    };
    Ok(
        if cluster
            .version
            .as_ref()
            .is_ok_and(|version| is_k0s(version))
            && !is_proven()?
        {
            Outcome::fail(
                "no VM has started, and none can in the default kubelet directory of k0s",
                "start each k0s worker with --kubelet-root-dir=/var/lib/kubelet; if you have, check with --live",
            )
        } else {
            Outcome::pass("no sign of another than /var/lib/kubelet")
        },
    )
}

pub fn vm_hosts(cluster: &Snapshot) -> Read<Vec<&HostNode>> {
    let nodes = cluster.nodes.as_ref()?.iter();
    Ok(nodes
        .filter(|node| node.is_ready() && !node.spec.unschedulable)
        .filter(|node| has_label(node, "kubevirt.io/schedulable"))
        .collect())
}

pub fn kubevirt(cluster: &Snapshot) -> Read<&Value> {
    let kubevirt = cluster.kubevirts.as_ref()?.first();
    Ok(kubevirt.map_or(&Value::Null, |kubevirt| &kubevirt.data))
}

fn developer_config(cluster: &Snapshot) -> Read<&Value> {
    Ok(&kubevirt(cluster)?["spec"]["configuration"]["developerConfiguration"])
}

fn has_label(host: &HostNode, key: &str) -> bool {
    host.labels().get(key).is_some_and(|value| value == "true")
}

/// Returns `None` if virt-handler has not reported the device.
fn has_device(host: &HostNode, name: &str) -> Option<bool> {
    let count = host
        .status
        .allocatable
        .get(&format!("devices.kubevirt.io/{name}"))?;
    Some(count.0 != "0")
}
