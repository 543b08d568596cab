//! Simulated live migration.
//!
//! All VMs run locally, so no memory is copied: the VM is paused, attached to the target Pod's
//! network, and resumed.

use std::net::Ipv4Addr;

use anyhow::Context;

use super::Vms;
use crate::machine::Machine;
use crate::network::Binding;

impl Vms {
    /// Returns the IP of the Pod that runs VMI `uid`.
    pub fn address_of(&self, uid: &str) -> Option<Ipv4Addr> {
        self.lock().get(uid).map(|vm| vm.config.address)
    }

    /// Returns whether VMI `uid` runs in the Pod with this IP.
    pub fn is_in_pod(&self, uid: &str, address: Option<Ipv4Addr>) -> bool {
        let vms = self.lock();
        let vm = vms.get(uid);
        vm.is_some_and(|vm| Some(vm.config.address) == address)
    }

    /// Returns whether VMI `uid` runs on `host`.
    pub fn is_on_host(&self, uid: &str, host: &str) -> bool {
        let vms = self.lock();
        vms.get(uid).is_some_and(|vm| vm.config.host == host)
    }

    /// Migrates VMI `uid` to the Pod with IP `to` on `host`, keeping injected faults. Idempotent.
    ///
    /// # Errors
    /// Fails if the VM is not running or cannot migrate. It then stays on the source.
    pub async fn migrate(&self, uid: &str, host: &str, to: Ipv4Addr) -> anyhow::Result<()> {
        let (config, machine, frozen, cut) = {
            let vms = self.lock();
            let running = vms.get(uid).filter(|vm| vm.exit.borrow().is_none());
            let vm = running.context("the VM is no longer running")?;
            let machine = vm.machine.clone();
            (vm.config.clone(), machine, vm.frozen, vm.cut)
        };
        let is_moved = config.address != to;
        if let (Some(machine), Some(spec), true) = (machine, &config.machine, is_moved) {
            let netns = self.network.netns_for(&spec.id);
            if let Binding::Masquerade(ports) = &spec.binding {
                let rewire = self.network.migrate(&netns, to, ports);
                if frozen {
                    rewire.await?;
                } else {
                    while_paused(&machine, rewire).await?;
                }
            }
            // A bridged VM keeps its DHCP lease, whose address the network no longer routes.
            if cut || spec.binding == Binding::Bridge {
                self.network.disconnect(&netns).await?;
            }
        }
        if is_moved {
            self.network.move_partitions(config.address, to).await?;
        }
        if let Some(vm) = self.lock().get_mut(uid) {
            host.clone_into(&mut vm.config.host);
            vm.config.address = to;
            if let Some(spec) = &mut vm.config.machine {
                spec.address = to;
            }
        }
        Ok(())
    }
}

async fn while_paused(
    machine: &Machine,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    machine.freeze().await?;
    let result = work.await;
    machine.thaw().await?;
    result
}
