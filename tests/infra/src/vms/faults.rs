//! Fault injection for running VMs.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context;
use tokio::task::spawn_blocking;

use super::{Vm, Vms};
use crate::faults::Target;

impl Vms {
    /// Hard-resets the machine, keeping its disk and IP.
    pub async fn reset(&self, namespace: &str, name: &str) -> anyhow::Result<()> {
        let (uid, machine) = self.by_name(namespace, name)?;
        if let Some(vm) = self.lock().get_mut(&uid) {
            vm.reset = true;
        }
        machine.kill().await
    }

    /// Kills the machine like a hypervisor crash, which fails the VMI.
    pub async fn crash(&self, namespace: &str, name: &str) -> anyhow::Result<()> {
        self.by_name(namespace, name)?.1.kill().await
    }

    /// Pauses or resumes the machine.
    pub async fn set_frozen(&self, namespace: &str, name: &str, on: bool) -> anyhow::Result<()> {
        let (uid, machine) = self.by_name(namespace, name)?;
        if on {
            machine.freeze().await
        } else {
            machine.thaw().await
        }?;
        if let Some(vm) = self.lock().get_mut(&uid) {
            vm.frozen = on;
        }
        Ok(())
    }

    /// Disconnects or reconnects the machine.
    pub async fn set_cut(&self, namespace: &str, name: &str, on: bool) -> anyhow::Result<()> {
        let (uid, _) = self.by_name(namespace, name)?;
        let spec = self
            .lock()
            .get(&uid)
            .and_then(|vm| vm.config.machine.clone());
        let spec = spec.context("the machine is gone")?;
        let netns = self.network.netns_for(&spec.id);
        self.network
            .set_secondary_connected(&netns, &spec.secondary_nics, !on)
            .await?;
        if on {
            self.network.disconnect(&netns).await
        } else {
            self.network.reconnect(&netns).await
        }?;
        if let Some(vm) = self.lock().get_mut(&uid) {
            vm.cut = on;
        }
        Ok(())
    }

    /// Fills or frees the machine's etcd disk.
    pub async fn set_disk_full(&self, target: &Target, full: bool) -> anyhow::Result<()> {
        let (_, machine) = self.by_name(&target.namespace, &target.name)?;
        spawn_blocking(move || machine.set_disk_full(full)).await?
    }

    /// Delays each etcd fsync by `delay`. `None` clears the fault.
    pub async fn set_slow_disk(
        &self,
        target: &Target,
        delay: Option<Duration>,
    ) -> anyhow::Result<()> {
        let (uid, machine) = self.by_name(&target.namespace, &target.name)?;
        // A process can have only one tracer, so stop the previous one first.
        let previous = self.lock().get_mut(&uid).and_then(|vm| vm.slow.take());
        if let Some(previous) = previous {
            previous.stop().await;
        }
        let Some(delay) = delay else {
            return Ok(());
        };
        let slow = machine.slow_disk(delay).await?;
        if let Some(vm) = self.lock().get_mut(&uid) {
            vm.slow = Some(slow);
        }
        Ok(())
    }

    /// Partitions two machines from each other, or heals the partition.
    ///
    /// Partitions are keyed by IP, so they end when a VMI restarts in a new Pod.
    pub async fn set_cut_between(
        &self,
        first: &Target,
        second: &Target,
        on: bool,
    ) -> anyhow::Result<()> {
        let (first, second) = (self.address(first)?, self.address(second)?);
        if on {
            self.network.partition(first, second).await
        } else {
            self.network.heal(first, second).await
        }
    }

    fn address(&self, target: &Target) -> anyhow::Result<Ipv4Addr> {
        let (uid, _) = self.by_name(&target.namespace, &target.name)?;
        let vms = self.lock();
        let vm = vms.get(&uid).context("the machine is gone")?;
        Ok(vm.config.address)
    }

    /// Lists the VMs that `vm` is partitioned from.
    pub(super) fn cut_from(&self, vms: &BTreeMap<String, Vm>, vm: &Vm) -> Vec<String> {
        let peers = self.network.partitioned_from(vm.config.address);
        let others = vms.values().map(|vm| &vm.config);
        others
            .filter(|config| peers.contains(&config.address))
            .map(|config| format!("{}/{}", config.namespace, config.name))
            .collect()
    }
}
