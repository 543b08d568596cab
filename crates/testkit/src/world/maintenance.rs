//! Simulates HostMaintenance.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::observed::Infra;

use super::World;

impl World {
    /// Starts a HostMaintenance, which cordons and drains the host.
    pub fn start_maintenance(&mut self, host: &str, policy: CapacityPolicy) {
        self.record(format!("maintenance of {host} starts ({policy:?})"));
        self.maintenances.insert(host.to_owned(), Some(policy));
    }

    /// Ends the maintenance and uncordons the host.
    pub fn end_maintenance(&mut self, host: &str) {
        self.record(format!("the maintenance of {host} ends"));
        self.maintenances.insert(host.to_owned(), None);
    }

    /// Clears KubeVirt's eviction mark, as a user would.
    pub fn cancel_eviction(&mut self, machine: &str) {
        self.record(format!("the eviction of {machine} is cancelled"));
        if let Some(vmi) = self.objects.vmis.get_mut(machine) {
            vmi.evicted_from = None;
            vmi.evicted_since = None;
        }
    }

    pub(super) fn is_cordoned(&self, host: &str) -> bool {
        self.draining.contains(host) || matches!(self.maintenances.get(host), Some(Some(_)))
    }

    /// Includes ended maintenances: delete preconditions cover only the VMI, so the operator may
    /// act on a maintenance that has just ended.
    pub(super) fn had_maintenance(&self, host: Option<&String>) -> bool {
        host.is_some_and(|host| self.maintenances.contains_key(host))
    }

    pub(super) fn observe_maintenances(&self, infra: &mut Infra) {
        let all = self.maintenances.iter();
        infra.emptied = all
            .filter_map(|(host, policy)| Some((host.clone(), (*policy)?)))
            .collect();
    }
}
