//! Members of etcd that have lost the address by which their guest knows them.
//!
//! kubeadm writes it into etcd, certificates and manifests. On the pod network each start brings another one: a
//! member that is started again, by whatever, has all of its data, binds to nothing and never serves.

use std::net::IpAddr;

use guestcluster_foreign::kubevirt::{InstanceInterface, VirtualMachineInstance};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::action::Plan;
use super::seen::{Machine, Seen};
use super::{quorum, secret};

/// How soon it is looked at again who serves.
const LOOK: SignedDuration = SignedDuration::from_secs(10);
/// Type of the address in a status that is a machine's own.
const OWN: &str = "InternalIP";

/// A member that never serves again as it is.
pub(super) struct Loss {
    /// What has happened, and what to do.
    pub why: String,
    /// Others have what it holds.
    pub is_replaceable: bool,
}

/// Whether a machine has another address after each start, and its guest does not take it for the same one then.
/// A network of its user's own keeps the address, and behind masquerade it is always the one that KubeVirt made up.
pub(super) fn is_new_at_each_start(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    let first = first_interface(machine);
    let networks = spec
        .pointer("/template/spec/networks")
        .and_then(Value::as_array);
    let of_first = |network: &&Value| network.get("name") == first;
    let network = networks.and_then(|all| all.iter().find(of_first));
    let is_own = network.is_some_and(|network| network.get("multus").is_some());
    machine.is_control_plane() && !is_own && !is_masked(machine)
}

/// A template need not say so: KubeVirt gives a machine without interfaces one of the kind that its own
/// configuration names.
fn is_masked(machine: &Machine) -> bool {
    let instance = machine.instance.as_ref();
    let first = instance.and_then(|one| one.spec.domain.devices.interfaces.first());
    first.is_some_and(|first| first.masquerade.is_some())
}

/// What is to be said of a running member that has lost its address.
pub(super) fn plan(
    seen: &Seen,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Loss> {
    let (was, is) = lost(seen, machine, now)?;
    plan.look_again_at(now + LOOK);
    // Of the last member KubeadmControlPlane would make a new guest.
    let is_replaceable = quorum::is_only_member(seen, machine) == Ok(false);
    let what =
        format!("it was started again and has the address {is}, while etcd knows it at {was}");
    let why = if is_replaceable {
        format!("{what}: delete its Machine, or let a MachineHealthCheck do so")
    } else {
        format!(
            "{what}, and no other member of etcd is known to have what its guest holds: do not delete its \
             Machine, but have it start at {was} again"
        )
    };
    Some(Loss {
        why,
        is_replaceable,
    })
}

/// The address that a member has lost, and the one that it has now. A person can repair it, and some distributions
/// do so themselves: then its API server answers there.
fn lost(seen: &Seen, machine: &Machine, now: Timestamp) -> Option<(IpAddr, IpAddr)> {
    changed(machine).filter(|_| !quorum::answers(seen, machine, now))
}

/// The address by which a guest has come to know a machine, and the one that it has now, if it has another.
/// A guest that is still to ask for its address has none: that is no other one.
pub(super) fn changed(machine: &Machine) -> Option<(IpAddr, IpAddr)> {
    let was = first_known(machine).filter(|_| is_new_at_each_start(machine))?;
    let is = current(machine).find(|one| one.is_ipv4() == was.is_ipv4())?;
    let is_kept = current(machine).any(|one| one == was);
    (!is_kept).then_some((was, is))
}

/// The address by which its guest knows a machine that has joined, to be noted. What is noted stays while nothing
/// better is known, such as how the interface of a machine is bound that is off.
pub(super) fn to_note(seen: &Seen, machine: &Machine, now: Timestamp) -> Option<IpAddr> {
    if machine.instance.is_none() || !is_new_at_each_start(machine) {
        return noted(machine);
    }
    match changed(machine) {
        Some((_, is)) if quorum::answers(seen, machine, now) => Some(is),
        _ => first_known(machine).or_else(|| current(machine).next()),
    }
}

/// Whether nothing but a machine's status tells the address that it has lost, which is to stay there until it is
/// noted.
pub(super) fn is_told_by_status_alone(seen: &Seen, machine: &Machine, now: Timestamp) -> bool {
    noted(machine).is_none() && lost(seen, machine, now).is_some()
}

/// As it was noted; or, of a machine that another provider made, as its status told it last since it had joined.
fn first_known(machine: &Machine) -> Option<IpAddr> {
    noted(machine).or_else(|| {
        let status = machine.object.status.as_ref();
        let status = status.filter(|status| status.nodeupdated)?;
        let mut own = status.addresses.iter().filter(|one| one.type_ == OWN);
        own.find_map(|one| routed(&one.address))
    })
}

fn noted(machine: &Machine) -> Option<IpAddr> {
    secret::recorded_join(machine)?.address
}

/// Addresses of the interface that comes first, by which the guest's kubeadm goes.
fn current(machine: &Machine) -> impl Iterator<Item = IpAddr> {
    let name = first_interface(machine).and_then(Value::as_str);
    let mut interfaces = machine.instance.iter().flat_map(attached);
    let first = interfaces.find(|one| name.is_none() || one.name.as_deref() == name);
    first.into_iter().flat_map(of_interface)
}

fn first_interface(machine: &Machine) -> Option<&Value> {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    spec.pointer("/template/spec/domain/devices/interfaces/0/name")
}

/// Routable addresses of both families on all attached interfaces.
pub(super) fn all(vmi: &VirtualMachineInstance) -> Vec<IpAddr> {
    attached(vmi).flat_map(of_interface).collect()
}

/// Unnamed interfaces are created inside the guest, for example by its CNI.
fn attached(vmi: &VirtualMachineInstance) -> impl Iterator<Item = &InstanceInterface> {
    let interfaces = vmi.status.iter().flat_map(|status| &status.interfaces);
    interfaces.filter(|one| one.name.is_some())
}

fn of_interface(interface: &InstanceInterface) -> impl Iterator<Item = IpAddr> {
    let primary = interface.ip_address.as_ref();
    let others = interface
        .ip_addresses
        .iter()
        .filter(move |ip| Some(*ip) != primary);
    primary
        .into_iter()
        .chain(others)
        .filter_map(|ip| routed(ip))
}

/// An address that others can reach. While a guest has no other its agent tells of those that it gave itself.
fn routed(address: &str) -> Option<IpAddr> {
    let address: IpAddr = address.parse().ok()?;
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    (!is_local).then_some(address)
}
