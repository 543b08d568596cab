//! Simulates the guest's local PVs, and checks that their disks are not deleted.

use guestcluster_api::names;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::observed::{Guest, LocalVolume, Probe};

use super::World;

impl World {
    /// Binds the PVC `db/data` to a local PV on this machine, or deletes it.
    pub fn set_local_claim(&mut self, machine: Option<&str>) {
        self.local_claim = machine.map(str::to_owned);
    }

    /// Binds it where the scheduler could: on the last machine that takes Pods.
    pub(super) fn switch_local_claim(&mut self, is_on: bool) {
        let nodes = self.guest.nodes.iter();
        let mut usable = nodes.filter(|(name, node)| {
            let vm = self.objects.vms.get(*name);
            node.ready && !node.unschedulable && vm.is_some_and(|vm| !vm.meta.deleting)
        });
        let free = usable.next_back().map(|(name, _)| name.clone());
        self.local_claim = self.local_claim.take().or(free).filter(|_| is_on);
    }

    pub(super) fn probe_local_volumes(&self, guest: &Probe<Guest>) -> Probe<Vec<LocalVolume>> {
        let volume = |machine: &String| LocalVolume {
            name: "local".to_owned(),
            claim: Some("db/data".to_owned()),
            machines: [machine.clone()].into(),
        };
        match guest {
            Probe::Known(_) => Probe::Known(self.local_claim.iter().map(volume).collect()),
            _ => Probe::Unreachable("the guest API is unreachable".to_owned()),
        }
    }

    /// Whether status records that the machine is unhealthy, and has the PV.
    pub(super) fn is_repair_restart(&self, machine: &str) -> bool {
        recorded(&self.status()).any(|m| m.name == machine && m.failed_instance.is_some())
    }

    /// While the guest exists, only the disks with the PV are retained, and those are never deleted.
    pub(super) fn check_local_volume(&mut self, action: &Action) {
        let has_volume = |disk: &str| {
            let machine = self
                .objects
                .disks
                .get(disk)
                .and_then(|d| d.meta.machine.as_ref());
            machine.is_some_and(|machine| {
                Some(machine) == self.local_claim.as_ref() && disk != names::etcd_disk(machine)
            })
        };
        let was_reported = |disk: &str| {
            let prefix = |machine: &str| disk.starts_with(&format!("{machine}-"));
            recorded(&self.status()).any(|m| prefix(&m.name) && m.local_claim.is_some())
        };
        match action {
            Action::Delete { object, .. }
                if object.kind == Kind::DataVolume && has_volume(&object.name) =>
            {
                let message = format!("{} was deleted with a local PV", object.name);
                self.invariants.violate(message);
            }
            Action::RetainDisk { object, .. }
                if !has_volume(&object.name) && !was_reported(&object.name) =>
            {
                let message = format!("{} was retained without a local PV", object.name);
                self.invariants.violate(message);
            }
            _ => {}
        }
    }
}
