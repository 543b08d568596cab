//! Simulates host device allocation.

use std::collections::BTreeMap;

use guestcluster_planner::observed::{Host, Quantity};

use super::World;

impl World {
    /// Returns a machine's device requests.
    pub(super) fn devices_of(&self, machine: &str) -> BTreeMap<String, u64> {
        let vmi = self.objects.vmis.get(machine);
        let pool = vmi.and_then(|vmi| vmi.meta.pool.as_ref());
        let all = self
            .cluster
            .iter()
            .flat_map(|cluster| &cluster.spec.workers);
        let own = all.filter(|spec| Some(&spec.name) == pool);
        let devices = own.flat_map(|spec| &spec.devices);
        let counted = devices.map(|device| (device.device_name.clone(), device.count));
        let counted = counted.filter_map(|(name, count)| Some((name, u64::try_from(count).ok()?)));
        counted.collect()
    }

    /// Whether the host has enough free devices for the machine.
    pub(super) fn has_devices(&self, host: &Host, machine: &str) -> bool {
        let neighbours = self
            .objects
            .vmis
            .iter()
            .filter(|(name, vmi)| *name != machine && vmi.host.as_ref() == Some(&host.name));
        let used: Vec<_> = neighbours.map(|(name, _)| self.devices_of(name)).collect();
        self.devices_of(machine).iter().all(|(name, needs)| {
            let used: u64 = used.iter().filter_map(|devices| devices.get(name)).sum();
            let has = host.allocatable.get(name).copied().unwrap_or_default();
            Quantity::units(used + needs) <= has
        })
    }
}
