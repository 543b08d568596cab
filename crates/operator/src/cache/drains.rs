//! Derives the input of the drain capacity check from the stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_placement::VolumeAffinity;
use guestcluster_planner::fleet::drains::Drains;
use guestcluster_planner::fleet::maintenance;
use guestcluster_planner::model::site::eviction::{Eviction, EvictionRules};
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use super::capi_machines::CapiMachines;
use super::stores::Stores;
use super::volume::node_affinity;
use super::{capacity, convert};

/// Returns the drains of all HostMaintenances, and the other drains that compete with them.
pub fn drains(stores: &Stores, capi: &CapiMachines) -> Drains {
    let mut drains = maintenance::drains(stores.maintenances.all().iter().map(AsRef::as_ref));
    if drains.is_empty() {
        return drains;
    }
    let evacuated = |vmi: &Arc<VirtualMachineInstance>| {
        let is_drain = matches!(
            eviction(stores, vmi)?,
            Eviction::Drain | Eviction::DrainTaint
        );
        vmi.status.as_ref()?.node_name.clone().filter(|_| is_drain)
    };
    let hosts: Vec<_> = capi.vmis().iter().filter_map(evacuated).collect();
    let hosts = stores.vmis.fold(hosts, |mut hosts, vmi| {
        hosts.extend(evacuated(vmi));
        hosts
    });
    drains.started.extend(hosts);
    drains.volumes = volumes(stores, capi);
    drains
}

/// Returns what evicts a VMI, apart from a HostMaintenance.
pub(crate) fn eviction(stores: &Stores, vmi: &VirtualMachineInstance) -> Option<Eviction> {
    let status = vmi.status.as_ref()?;
    let host = stores
        .hosts
        .get(&NamespacedName::new("", status.node_name.as_ref()?))?;
    // Spares the conversions for nearly every VMI.
    if host.spec.taints.is_empty() && status.evacuation_node_name.is_none() {
        return None;
    }
    let mut vmi = convert::to_vmi(vmi, None);
    vmi.evicted_from
        .take_if(|marked| vmi.host.as_ref() != Some(marked));
    eviction_rules(stores).classify(&vmi, &capacity::to_host(&host))
}

pub(crate) fn eviction_rules(stores: &Stores) -> EvictionRules {
    let mut rules = EvictionRules {
        drain_taint: stores.kubevirt_setting("/migrations/nodeDrainTaintKey"),
        updates_by_eviction: stores.kubevirts.all().iter().any(|kubevirt| {
            let methods =
                kubevirt.spec.workload_update_strategy["workloadUpdateMethods"].as_array();
            methods
                .into_iter()
                .flatten()
                .any(|method| method == "Evict")
        }),
        ..EvictionRules::default()
    };
    let cordons = stores
        .maintenances
        .all()
        .into_iter()
        .filter_map(|maintenance| {
            let host = stores
                .hosts
                .get(&NamespacedName::new("", &maintenance.spec.node_name))?;
            let is_own = *host.annotations().get(labels::CORDONED_BY)? == maintenance.name_any();
            is_own.then_some((host.name_any(), maintenance.creation_timestamp()?.0))
        });
    rules.own_cordons = cordons.collect();
    rules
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
