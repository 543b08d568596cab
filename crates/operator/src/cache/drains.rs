//! Derives the input of the drain capacity check from the stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::maintenance;
use guestcluster_planner::n_plus_one::Drains;
use guestcluster_planner::observed::VolumeAffinity;
use guestcluster_shell::NamespacedName;
use kube::ResourceExt;

use super::capi_machines::CapiMachines;
use super::stores::Stores;
use super::volume::node_affinity;

/// Returns the drains of all HostMaintenances, and those of `kubectl drain` that compete with them.
pub fn drains(stores: &Stores, capi: &CapiMachines) -> Drains {
    let mut drains = maintenance::drains(stores.maintenances.all().iter().map(AsRef::as_ref));
    if drains.is_empty() {
        return drains;
    }
    let is_cordoned = |host: &String| {
        let node = stores.hosts.get(&NamespacedName::new("", host));
        node.is_some_and(|node| node.spec.unschedulable)
    };
    let evacuated =
        |vmi: &Arc<VirtualMachineInstance>| vmi.status.as_ref()?.evacuation_node_name.clone();
    let hosts: Vec<_> = capi.vmis().iter().filter_map(evacuated).collect();
    let hosts = stores.instances.fold(hosts, |mut hosts, vmi| {
        hosts.extend(evacuated(vmi));
        hosts
    });
    drains.started.extend(hosts.into_iter().filter(is_cordoned));
    drains.volumes = volumes(stores, capi);
    drains
}

/// Returns PV node affinities by machine (`namespace/name`).
fn volumes(stores: &Stores, capi: &CapiMachines) -> BTreeMap<String, Vec<VolumeAffinity>> {
    let mut claims = capi.kept_claims();
    // Adopted machines are replaced, and get new disks.
    stores.disks.fold((), |(), disk| {
        let machine = disk.labels().get(labels::MACHINE).cloned();
        let machine = machine.filter(|_| !disk.labels().contains_key(labels::ADOPTED));
        claims.extend(machine.map(|machine| (NamespacedName::of(disk.as_ref()), machine)));
    });
    let affinities = stores.volumes.fold(BTreeMap::new(), |mut all, volume| {
        if let (Some(pvc), Some(affinity)) = (&volume.spec.claim_ref, node_affinity(volume)) {
            all.insert(NamespacedName::new(&pvc.namespace, &pvc.name), affinity);
        }
        all
    });
    let mut volumes = BTreeMap::<_, Vec<_>>::new();
    for (pvc, machine) in claims {
        if let Some(affinity) = affinities.get(&pvc) {
            let machine = format!("{}/{machine}", pvc.namespace);
            volumes.entry(machine).or_default().push(affinity.clone());
        }
    }
    volumes
}
