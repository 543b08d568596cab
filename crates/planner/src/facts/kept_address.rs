//! Whether the network keeps the addresses of bridged machines that live-migrate. KubeVirt checks nothing,
//! and a VM that arrives in a Pod with another address has no network.

use std::collections::BTreeMap;

use guestcluster_api::status::{AddressChange, GuestClusterStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::machines::MachineView;
use crate::model::desired::Desired;
use crate::model::observed::PodAddresses;

fn pods<'a>(machine: &MachineView<'a>) -> Option<&'a PodAddresses> {
    machine.live_vmi()?;
    machine.vmi?.pod_addresses.as_ref()
}

/// Returns the address that the current VMI booted with, once it is recorded.
pub(crate) fn at_boot<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    let (uid, address) = machine.user_data?.boot_address.as_ref()?.split_once('=')?;
    (machine.vmi?.meta.uid == uid).then_some(address)
}

/// Returns the record that is yet to be written. The source Pod may be gone when a migration is noticed.
pub(crate) fn missing_record(machine: &MachineView<'_>) -> Option<String> {
    let pods = pods(machine)?;
    let (address, uid) = (
        pods.source.as_ref().or(pods.current.as_ref())?,
        &machine.vmi?.meta.uid,
    );
    at_boot(machine)
        .is_none()
        .then(|| format!("{uid}={address}"))
}

/// Returns the other address of a Pod that the VM runs in, or is moving to.
pub(crate) fn other<'a>(machine: &MachineView<'a>) -> Option<&'a String> {
    let (pods, own) = (pods(machine)?, at_boot(machine)?);
    pods.current
        .iter()
        .chain(&pods.target)
        .find(|address| *address != own)
}

/// Returns whether the VM has arrived in a Pod with another address.
pub(crate) fn is_lost(machine: &MachineView<'_>) -> bool {
    let current = pods(machine).and_then(|pods| pods.current.as_ref());
    current.is_some() && current == other(machine)
}

/// Returns the change that keeps the guest from migrating.
pub(crate) fn recorded_change<'a>(
    desired: &Desired,
    status: &'a GuestClusterStatus,
    now: Timestamp,
) -> Option<&'a AddressChange> {
    let retry = desired.own_rollout_after().filter(|time| *time <= now);
    let change = status.address_change.as_ref();
    change.filter(|change| retry <= change.time.as_ref().map(|time| time.0))
}

/// Returns the next `status.addressChange`.
pub(crate) fn status(
    desired: &Desired,
    machines: &BTreeMap<String, MachineView<'_>>,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Option<AddressChange> {
    let observed = |machine: &MachineView<'_>| {
        let mut change = AddressChange::default();
        (change.to, change.from) = (other(machine)?.clone(), at_boot(machine)?.to_owned());
        change.machine.clone_from(&machine.name);
        // The API stores whole seconds.
        change.time = Timestamp::from_second(now.as_second()).ok().map(Time);
        Some(change)
    };
    recorded_change(desired, previous, now)
        .cloned()
        .or_else(|| machines.values().find_map(observed))
}
