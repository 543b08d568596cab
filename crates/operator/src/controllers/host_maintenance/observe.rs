//! Builds a HostMaintenance's observed state from the stores.

use std::collections::BTreeSet;

use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::labels;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_planner::facts::inventory;
use guestcluster_planner::fleet::maintenance::{
    EvictionStatus, HostedMachine, Node, Observed, Request, eviction_status,
};
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use super::cordoned_by;
use crate::cache::capi_machines::{CapiMachines, MachineView};
use crate::cache::stores::{Stores, cluster_of};

const LAUNCHER_PREFIX: &str = "virt-launcher-";

pub(super) fn observe(
    stores: &Stores,
    capi: &CapiMachines,
    analysis: Feasibility,
    object: &HostMaintenance,
    request: &Request,
) -> Observed {
    let host = &*request.host;
    let node = stores.hosts.get(&NamespacedName::new("", host));
    Observed {
        node: node.map(|node| Node {
            uid: node.uid().unwrap_or_default(),
            unschedulable: node.spec.unschedulable,
            cordoned_by: cordoned_by(&node),
        }),
        before: older_maintenance(stores, object),
        machines: host_machines(stores, capi, object, host),
        foreign: count_unmanaged_vms(stores, capi, host),
        feasibility: analysis,
    }
}

/// Returns the oldest maintenance of the same host, if it is older than `object`.
fn older_maintenance(stores: &Stores, object: &HostMaintenance) -> Option<String> {
    let age = |maintenance: &HostMaintenance| {
        let created = maintenance
            .metadata
            .creation_timestamp
            .as_ref()
            .map(|time| time.0);
        (created, maintenance.name_any())
    };
    let own = age(object);
    let oldest = stores.maintenances.fold(None, |oldest, other| {
        let other_age = age(other);
        let counts = other.spec.node_name == object.spec.node_name && other_age < own;
        let is_older = oldest.as_ref().is_none_or(|oldest| other_age < *oldest);
        if counts && is_older {
            Some(other_age)
        } else {
            oldest
        }
    });
    oldest.map(|(_, name)| name)
}

/// Returns the machines with a launcher Pod on the host, plus those listed in status.
fn host_machines(
    stores: &Stores,
    capi: &CapiMachines,
    object: &HostMaintenance,
    host: &str,
) -> Vec<HostedMachine> {
    let mut on_host = stores.launchers.fold(BTreeSet::new(), |mut on_host, pod| {
        if is_on(pod, host) {
            on_host.extend(owner(pod));
        }
        on_host
    });
    on_host.extend(capi.launchers_on(host).into_values());
    let reported = object.status.iter().flat_map(|status| &status.machines);
    let reported = reported.map(|m| {
        let guest = NamespacedName::new(&m.namespace, &m.guest);
        (guest, m.name.clone())
    });
    let all: BTreeSet<_> = on_host.iter().cloned().chain(reported).collect();
    let convert = |(guest, name): (NamespacedName, String)| {
        let launcher = on_host.contains(&(guest.clone(), name.clone()));
        let found = capi.get(&guest, &name);
        let found = found.unwrap_or_else(|| guest_cluster_machine(stores, &guest, &name));
        host_machine(&guest, name, found, launcher)
    };
    all.into_iter().map(convert).collect()
}

fn is_on(pod: &LauncherPod, host: &str) -> bool {
    pod.spec.node_name.as_deref() == Some(host) && !inventory::is_terminated(pod)
}

/// Guest and name of a launcher Pod's machine.
fn owner(pod: &LauncherPod) -> Option<(NamespacedName, String)> {
    let machine = pod.labels().get(labels::MACHINE)?;
    Some((cluster_of(pod)?, machine.clone()))
}

fn guest_cluster_machine(stores: &Stores, guest: &NamespacedName, name: &str) -> MachineView {
    let key = NamespacedName::new(&guest.namespace, name);
    let vm = stores.vms.get(&key);
    let role = vm.as_ref().and_then(|vm| vm.labels().get(labels::ROLE));
    let cluster = stores.guest(guest);
    let reported = cluster.as_ref().and_then(|cluster| cluster.status.as_ref());
    // The guest's status lacks this if its plan ends early, as during a pause.
    let unmanaged = vm
        .as_ref()
        .and_then(|vm| vm.annotations().get(labels::UNMANAGED));
    let eviction = if unmanaged.is_some_and(|value| value == "true") {
        let message = format!(
            "its VM is unmanaged: remove the annotation {}",
            labels::UNMANAGED
        );
        Some(EvictionStatus::Blocked(message))
    } else {
        reported.map(|status| eviction_status(status, name))
    };
    MachineView {
        role: role.cloned().unwrap_or_default(),
        eviction: eviction.unwrap_or_default(),
        vmi: stores.vmis.get(&key),
        vm,
    }
}

fn host_machine(
    guest: &NamespacedName,
    name: String,
    view: MachineView,
    launcher: bool,
) -> HostedMachine {
    let vmi = view.vmi;
    let status = vmi.as_ref().and_then(|i| i.status.clone());
    let status = status.unwrap_or_default();
    let unscheduled = status.conditions.iter();
    let mut unscheduled = unscheduled.filter(|c| c.type_ == "PodScheduled" && c.status == "False");
    HostedMachine {
        namespace: guest.namespace.to_string(),
        guest: guest.name.to_string(),
        name,
        role: view.role,
        launcher,
        exists: view.vm.is_some(),
        running: status.phase.as_deref() == Some("Running"),
        stopping: vmi.is_some_and(|i| i.metadata.deletion_timestamp.is_some()),
        unschedulable: unscheduled.find_map(|c| c.message.clone()),
        host: status.node_name,
        eviction: view.eviction,
    }
}

/// Counts the host's VMs that belong to no guest. Matches Pod names, as labels are not cached.
fn count_unmanaged_vms(stores: &Stores, capi: &CapiMachines, host: &str) -> usize {
    let capi = capi.launchers_on(host);
    stores.host_pods.fold(0, |count, pod| {
        let is_ours = pod.labels().contains_key(labels::MACHINE)
            || capi.contains_key(&NamespacedName::of(pod.as_ref()));
        let is_vm = pod.name_any().starts_with(LAUNCHER_PREFIX);
        count + usize::from(&*pod.host == host && is_vm && !is_ours)
    })
}
