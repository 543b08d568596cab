//! Stops, starts and deletes the machines of a restore.

use super::{HALTED, Restore};
use crate::facts::removal::Grounds;
use crate::facts::scheduling::OUT_OF_SERVICE;
use crate::lifecycle::cleanup;
use crate::model::action::{Kind, RestoreAction, VersionedRef};
use crate::model::observed::Vm;

impl Restore<'_> {
    /// Returns whether the replaced machines are off, and kept from starting.
    pub(super) fn halt_old_machines(&mut self) -> bool {
        let are_halted = self.set_run_strategy(HALTED);
        self.are_off(&self.status.replaced_machines) && are_halted
    }

    /// Returns whether all replaced VMs have this strategy already.
    pub(super) fn set_run_strategy(&mut self, strategy: &'static str) -> bool {
        self.set_run_strategy_of(&self.status.replaced_machines, strategy)
    }

    pub(super) fn set_run_strategy_of(
        &mut self,
        machines: &[String],
        strategy: &'static str,
    ) -> bool {
        let mut done = true;
        // A VM that was off before the restore needs the label too.
        let is_set = |vm: &Vm| {
            vm.run_strategy.as_deref() == Some(strategy)
                && vm.halted_by_restore == (strategy == HALTED)
        };
        for name in machines {
            let vm = self.context.unfiltered.vms.get(name);
            if let Some(vm) = vm.filter(|vm| !vm.meta.deleting && !is_set(vm)) {
                let vm = VersionedRef::new(Kind::VirtualMachine, name, &vm.meta);
                self.push(RestoreAction::SetRunStrategy(vm, strategy));
                done = false;
            }
        }
        done
    }

    /// Returns whether the machines are off and stay off. Otherwise reports what to wait for.
    pub(super) fn are_off(&mut self, machines: &[String]) -> bool {
        let observed = self.context.unfiltered;
        let may_run = |name: &&String| {
            let vm = observed.vms.get(*name);
            observed.vmis.contains_key(*name)
                || vm.is_some_and(|vm| vm.ready || vm.run_strategy.as_deref() != Some(HALTED))
        };
        let Some(name) = machines.iter().find(may_run) else {
            return true;
        };
        let vmi = observed.vmis.get(name);
        if let Some(vmi) =
            vmi.filter(|_| !observed.vms.contains_key(name) && !self.plan.has_disruption())
        {
            self.plan
                .delete(Kind::Vmi, name, &vmi.meta, "its VM is gone");
        }
        let is_dead = |host: &&String| {
            !observed
                .infra
                .hosts
                .iter()
                .any(|h| h.name == **host && h.ready)
        };
        self.report(&match vmi.and_then(|vmi| vmi.host.as_ref()).filter(is_dead) {
            None => format!("waiting for {name} to stop"),
            Some(host) => format!(
                "{name} may still be running on unreachable host {host}. If the host is certainly \
                 powered off, ask an administrator to fence it: `kubectl taint node {host} \
                 {OUT_OF_SERVICE}=nodeshutdown:NoExecute`"
            ),
        });
        false
    }

    /// Returns whether the machines have no objects left.
    pub(super) fn delete_machines(&mut self, machines: &[String], reason: &str) -> bool {
        let observed = self.context.unfiltered;
        let mut done = true;
        for name in machines {
            let vm = observed
                .vms
                .get(name)
                .map(|vm| (Kind::VirtualMachine, name, &vm.meta));
            let vmi = observed
                .vmis
                .get(name)
                .map(|vmi| (Kind::Vmi, name, &vmi.meta));
            let objects = vm
                .or(vmi)
                .map_or_else(|| cleanup::leftovers(observed, name), |object| vec![object]);
            for (kind, name, meta) in objects {
                done = false;
                if !self.plan.has_disruption() {
                    self.plan
                        .destroy(self.context, Grounds::Restore, (kind, name, meta), reason);
                }
            }
        }
        done
    }
}
