//! Simulates HostMaintenance, and the other ways to move VMs off a host.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_capacity::Taint;
use guestcluster_planner::model::observed::Infra;
use guestcluster_planner::model::site::eviction::DRAIN_TAINT;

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

    /// Gives the host KubeVirt's drain taint, or removes it.
    pub fn taint_host(&mut self, host: &str, is_on: bool) {
        self.record(format!("{host} has the drain taint: {is_on}"));
        if is_on || self.has_drain_taint(host) {
            self.drain_taints.insert(host.to_owned(), is_on);
        }
    }

    /// Evicts a launcher Pod without a cordon, as a descheduler or an update of KubeVirt does.
    pub fn evict_launcher(&mut self, machine: &str, is_outdated: bool) {
        self.record(format!("the launcher of {machine} is evicted"));
        if let Some(vmi) = self
            .objects
            .vmis
            .get_mut(machine)
            .filter(|vmi| vmi.phase == "Running")
        {
            vmi.evicted_from.clone_from(&vmi.host);
            vmi.evicted_since.get_or_insert(self.now);
            vmi.has_outdated_launcher = is_outdated;
        }
    }

    pub(super) fn has_drain_taint(&self, host: &str) -> bool {
        self.drain_taints.get(host) == Some(&true)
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

    /// Includes drain taints, and ended maintenances: delete preconditions cover only the VMI, so the operator may
    /// act on a maintenance that has just ended.
    pub(super) fn had_maintenance(&self, host: Option<&String>) -> bool {
        host.is_some_and(|host| {
            self.maintenances.contains_key(host) || self.drain_taints.contains_key(host)
        })
    }

    pub(super) fn observe_maintenances(&self, infra: &mut Infra) {
        for host in infra
            .hosts
            .iter_mut()
            .filter(|host| self.has_drain_taint(&host.name))
        {
            host.taints.push(Taint {
                key: DRAIN_TAINT.to_owned(),
                value: "draining".to_owned(),
                effect: "NoSchedule".to_owned(),
            });
        }
        let all = self.maintenances.iter();
        infra.draining_hosts = all
            .filter_map(|(host, policy)| Some((host.clone(), (*policy)?)))
            .collect();
    }
}
