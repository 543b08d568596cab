//! Simulates host device allocation.

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Quantity};

use super::World;

impl World {
    /// Keeps the device requests of a new VM, which later edits of its pool do not change.
    pub(super) fn note_devices(&mut self, machine: &str, vm: &serde_json::Value) {
        let devices = &vm["spec"]["template"]["spec"]["domain"]["devices"];
        let lists = ["gpus", "hostDevices"].map(|kind| devices[kind].as_array());
        let units = lists.into_iter().flatten().flatten();
        let names = units.filter_map(|unit| unit["deviceName"].as_str().map(str::to_owned));
        self.objects
            .devices
            .insert(machine.to_owned(), names.collect());
    }

    /// Returns a machine's device requests.
    pub(super) fn devices_of(&self, machine: &str) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for name in self.objects.devices.get(machine).into_iter().flatten() {
            *counts.entry(name.clone()).or_default() += 1;
        }
        counts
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
