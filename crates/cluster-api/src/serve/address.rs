//! Detects etcd members whose IP address has changed.
//!
//! kubeadm writes the IP into etcd, certificates and manifests. On the pod network every restart
//! changes it, so a restarted member keeps its data but cannot bind or serve.

use std::net::IpAddr;

use guestcluster_external_apis::kubevirt::{InstanceInterface, VirtualMachineInstance};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::action::Plan;
use super::observed::{Machine, Observed};
use super::{join, quorum};

const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
const INTERNAL_IP: &str = "InternalIP";

/// An etcd member broken by an IP change.
pub(super) struct AddressLoss {
    /// The cause and the next step.
    pub message: String,
    /// Whether other members hold the etcd data.
    pub is_replaceable: bool,
}

/// Returns whether a restart would break this machine's etcd member. Multus networks keep the IP,
/// and masquerade always shows the same internal one.
pub(super) fn changes_on_restart(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    let first = first_interface(machine);
    let networks = spec
        .pointer("/template/spec/networks")
        .and_then(Value::as_array);
    let is_first = |network: &&Value| network.get("name") == first;
    let network = networks.and_then(|all| all.iter().find(is_first));
    let is_multus = network.is_some_and(|network| network.get("multus").is_some());
    machine.is_control_plane() && !is_multus && !is_masqueraded(machine)
}

/// Reads the VMI, because KubeVirt applies its default binding if the template has no interfaces.
fn is_masqueraded(machine: &Machine) -> bool {
    let vmi = machine.vmi.as_ref();
    let first = vmi.and_then(|vmi| vmi.spec.domain.devices.interfaces.first());
    first.is_some_and(|first| first.masquerade.is_some())
}

/// Reports a running member whose IP has changed.
pub(super) fn plan(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<AddressLoss> {
    let (old, new) = lost(observed, machine, now)?;
    plan.requeue_at(now + POLL_INTERVAL);
    // KubeadmControlPlane would replace the last member with an empty cluster.
    let is_replaceable = quorum::is_only_member(observed, machine) == Ok(false);
    let cause = format!("VM restarted with IP {new}, but etcd expects {old}");
    let message = if is_replaceable {
        format!("{cause}: delete its Machine, or let a MachineHealthCheck remediate it")
    } else {
        format!(
            "{cause}, and no other etcd member is known to hold the data: do not delete its \
             Machine; restart the VM with IP {old}"
        )
    };
    Some(AddressLoss {
        message,
        is_replaceable,
    })
}

/// Returns the old and new IP, unless the API server is serving on the new one because a user or
/// the distribution repaired it.
fn lost(observed: &Observed, machine: &Machine, now: Timestamp) -> Option<(IpAddr, IpAddr)> {
    changed(machine).filter(|_| !quorum::is_serving(observed, machine, now))
}

/// Returns the old and new IP if they differ. Having no IP yet is not a change.
pub(super) fn changed(machine: &Machine) -> Option<(IpAddr, IpAddr)> {
    let old = original(machine).filter(|_| changes_on_restart(machine))?;
    let new = current(machine).find(|ip| ip.is_ipv4() == old.is_ipv4())?;
    let is_kept = current(machine).any(|ip| ip == old);
    (!is_kept).then_some((old, new))
}

/// Returns the IP to record for a joined machine. Without a VMI the binding is unknown, so the
/// record is kept.
pub(super) fn to_record(observed: &Observed, machine: &Machine, now: Timestamp) -> Option<IpAddr> {
    if machine.vmi.is_none() || !changes_on_restart(machine) {
        return recorded(machine);
    }
    match changed(machine) {
        Some((_, new)) if quorum::is_serving(observed, machine, now) => Some(new),
        _ => original(machine).or_else(|| current(machine).next()),
    }
}

/// Returns whether the old IP survives only in the status, which must keep it until it is recorded.
pub(super) fn is_only_in_status(observed: &Observed, machine: &Machine, now: Timestamp) -> bool {
    recorded(machine).is_none() && lost(observed, machine, now).is_some()
}

/// Returns the recorded IP or, for a joined machine created by CAPK, the last one in its status.
fn original(machine: &Machine) -> Option<IpAddr> {
    recorded(machine).or_else(|| {
        let status = machine.object.status.as_ref();
        let status = status.filter(|status| status.nodeupdated)?;
        let mut internal = status
            .addresses
            .iter()
            .filter(|entry| entry.type_ == INTERNAL_IP);
        internal.find_map(|entry| routable(&entry.address))
    })
}

fn recorded(machine: &Machine) -> Option<IpAddr> {
    join::recorded_join(machine)?.address
}

/// Returns the IPs of the first interface, which kubeadm uses.
fn current(machine: &Machine) -> impl Iterator<Item = IpAddr> {
    let name = first_interface(machine).and_then(Value::as_str);
    let mut interfaces = machine.vmi.iter().flat_map(attached);
    let first = interfaces.find(|interface| name.is_none() || interface.name.as_deref() == name);
    first.into_iter().flat_map(interface_ips)
}

fn first_interface(machine: &Machine) -> Option<&Value> {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    spec.pointer("/template/spec/domain/devices/interfaces/0/name")
}

/// Routable addresses of both families on all attached interfaces.
pub(super) fn all(vmi: &VirtualMachineInstance) -> Vec<IpAddr> {
    attached(vmi).flat_map(interface_ips).collect()
}

/// Unnamed interfaces are created inside the guest, for example by its CNI.
fn attached(vmi: &VirtualMachineInstance) -> impl Iterator<Item = &InstanceInterface> {
    let interfaces = vmi.status.iter().flat_map(|status| &status.interfaces);
    interfaces.filter(|interface| interface.name.is_some())
}

fn interface_ips(interface: &InstanceInterface) -> impl Iterator<Item = IpAddr> {
    let primary = interface.ip_address.as_ref();
    let others = interface
        .ip_addresses
        .iter()
        .filter(move |ip| Some(*ip) != primary);
    primary
        .into_iter()
        .chain(others)
        .filter_map(|ip| routable(ip))
}

/// Skips link-local addresses, which the guest agent reports before DHCP completes.
fn routable(address: &str) -> Option<IpAddr> {
    let address: IpAddr = address.parse().ok()?;
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    (!is_local).then_some(address)
}
