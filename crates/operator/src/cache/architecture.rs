//! Adds to capacity checks what KubeVirt adds to a VM: its CPU architecture and memory overhead.
//!
//! Our VMs name no architecture. KubeVirt fills in its default, and adds it to the launcher Pod's
//! node selector. Only the scheduling requirements change here, never a VM or its hash.

use std::collections::BTreeMap;

use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::n_plus_one::FleetMachine;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use super::capacity::allocations;
use super::stores::Stores;

const LABEL: &str = "kubernetes.io/arch";

/// Selects the architecture that the guest's machines run on, or else KubeVirt's default.
pub(crate) fn select_for_guest(stores: &Stores, desired: &mut Desired) {
    let identity = &desired.identity;
    let key = NamespacedName::new(&identity.namespace, &identity.name);
    let allocations = allocations(stores, &key, &identity.uid);
    let running = allocations
        .iter()
        .find_map(|holding| of_host(stores, &holding.host));
    let architecture = running.or_else(|| {
        stores.kubevirts.fold(None, |found, kubevirt| {
            found.or_else(|| kubevirt.status.as_ref()?.default_architecture.clone())
        })
    });
    let ratio = stores.kubevirt_setting("/additionalGuestMemoryOverheadRatio");
    for pool in desired.all_pools_mut() {
        pool.overhead_ratio = ratio.as_ref().and_then(|ratio| ratio.parse().ok());
        select(&mut pool.requirements.node_selector, architecture.clone());
    }
}

/// Selects the architecture of the host that a Cluster API machine runs on.
pub(crate) fn select_for_machine(stores: &Stores, machine: &mut FleetMachine) {
    let architecture = machine.hosts.iter().find_map(|host| of_host(stores, host));
    select(&mut machine.requirements.node_selector, architecture);
}

fn of_host(stores: &Stores, name: &str) -> Option<String> {
    let host = stores.hosts.get(&NamespacedName::new("", name))?;
    host.labels().get(LABEL).cloned()
}

/// The user's own selector wins, as it does in KubeVirt.
fn select(selector: &mut BTreeMap<String, String>, architecture: Option<String>) {
    if let Some(architecture) = architecture {
        selector.entry(LABEL.to_owned()).or_insert(architecture);
    }
}
