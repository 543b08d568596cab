//! Registry of the running VMs.
//!
//! The fake virt-handler starts VMs here, the fake kubelet waits for their exit, and faults are
//! applied to them. A VM stops with its launcher Pod or host unless it has migrated.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use tokio::sync::watch;

use crate::machine::{Machine, MachineHost, MachineSpec, PowerState, SlowDisk};
use crate::network::Network;

/// Delay before a reboot, which throttles reboot loops.
const REBOOT_DELAY: Duration = Duration::from_secs(1);

mod faults;
mod migration;

/// The VM to start for a VMI.
#[derive(Debug, Clone)]
pub struct VmConfig {
    /// UID of the VMI.
    pub uid: String,
    /// Namespace of the VMI.
    pub namespace: String,
    /// Name of the VMI.
    pub name: String,
    /// Current host.
    pub host: String,
    /// IP of the current launcher Pod.
    pub address: Ipv4Addr,
    /// The machine to boot, or `None` for a fake VM.
    pub machine: Option<MachineSpec>,
}

/// Receives a VM's exit state, which is `None` while the VM runs.
pub type ExitWatch = watch::Receiver<Option<PowerState>>;

#[derive(Debug)]
struct Vm {
    config: VmConfig,
    machine: Option<Machine>,
    exit: watch::Sender<Option<PowerState>>,
    /// Restart in place after the next exit.
    reset: bool,
    frozen: bool,
    cut: bool,
    slow: Option<SlowDisk>,
}

/// A VM in the `status` output.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct VmRow {
    /// Namespace of the VMI.
    pub namespace: String,
    /// Name of the VMI.
    pub name: String,
    /// Current host.
    pub host: String,
    /// IP of the launcher Pod.
    pub address: Ipv4Addr,
    /// PID of its init in the runner's namespace, or `None` for a fake VM.
    pub pid: Option<i32>,
    /// Paused by a fault.
    pub frozen: bool,
    /// Disconnected by a fault.
    pub cut: bool,
    /// VMs that this one is partitioned from, as `namespace/name`.
    pub cut_from: Vec<String>,
    /// The etcd disk was filled by a fault.
    pub disk_full: bool,
    /// Injected etcd fsync delay.
    pub slow_disk: Option<Duration>,
    /// Console log, or `None` for a fake VM.
    pub console: Option<PathBuf>,
}

/// Shared handle to all VMs of the infrastructure.
#[derive(Clone)]
pub struct Vms {
    host: Option<MachineHost>,
    network: Arc<Network>,
    table: Arc<Mutex<BTreeMap<String, Vm>>>,
    /// Incremented on each start to wake waiters.
    starts: Arc<watch::Sender<u64>>,
    fake_shutdown: Duration,
}

impl Vms {
    /// Creates an empty registry. Without a machine host, only fake VMs can start.
    pub fn new(host: Option<MachineHost>, network: Arc<Network>, fake_shutdown: Duration) -> Self {
        Self {
            host,
            network,
            table: Arc::default(),
            starts: Arc::default(),
            fake_shutdown,
        }
    }

    /// Starts the VM unless it is already started, and returns a watch on its exit.
    ///
    /// First waits for any earlier VM of the same name, which still uses the disk.
    pub async fn start(&self, config: VmConfig) -> anyhow::Result<ExitWatch> {
        if let Some(exit) = self.exit_watch(&config.uid) {
            return Ok(exit);
        }
        self.wait_for_predecessor(&config).await;
        let machine = match &config.machine {
            None => None,
            Some(spec) => {
                let host = self
                    .host
                    .as_ref()
                    .context("this infrastructure only runs fake VMs")?;
                Some(host.start(spec).await?)
            }
        };
        let (exit, receiver) = watch::channel(None);
        let uid = config.uid.clone();
        let vm = Vm {
            config,
            machine: machine.clone(),
            exit,
            reset: false,
            frozen: false,
            cut: false,
            slow: None,
        };
        self.lock().insert(uid.clone(), vm);
        self.starts.send_modify(|count| *count += 1);
        if let Some(machine) = machine {
            tokio::spawn(self.clone().supervise(uid, machine));
        }
        Ok(receiver)
    }

    /// Returns a watch on the exit of VMI `uid`, or `None` if it has not started.
    pub fn exit_watch(&self, uid: &str) -> Option<ExitWatch> {
        self.lock().get(uid).map(|vm| vm.exit.subscribe())
    }

    /// Waits until VMI `uid` has started and exited.
    pub fn wait_for_exit(&self, uid: &str) -> impl Future<Output = PowerState> + Send + use<> {
        let (vms, uid) = (self.clone(), uid.to_owned());
        async move {
            let mut starts = vms.starts.subscribe();
            let exit = loop {
                match vms.exit_watch(&uid) {
                    Some(exit) => break exit,
                    // Cannot fail: `vms` holds the sender.
                    None => drop(starts.changed().await),
                }
            };
            exit_state(exit).await
        }
    }

    /// Shuts the VM down, kills it after `grace`, and returns its exit state.
    pub fn stop(
        &self,
        uid: &str,
        grace: Duration,
    ) -> impl Future<Output = PowerState> + Send + use<> {
        let (vms, uid) = (self.clone(), uid.to_owned());
        async move {
            let Some(exit) = vms.exit_watch(&uid) else {
                return PowerState::PowerOff;
            };
            match vms.machine(&uid) {
                None => {
                    tokio::time::sleep(vms.fake_shutdown.min(grace)).await;
                    vms.end(&uid, PowerState::PowerOff);
                }
                Some(machine) => {
                    if let Err(error) = machine.power_off().await {
                        tracing::warn!(uid, "graceful shutdown failed: {error:#}");
                    }
                    if tokio::time::timeout(grace, exit_state(exit.clone()))
                        .await
                        .is_err()
                    {
                        kill(&machine).await;
                    }
                }
            }
            exit_state(exit).await
        }
    }

    /// Removes a VM, killing it if it is still running.
    pub fn remove(&self, uid: &str) -> impl Future<Output = ()> + Send + use<> {
        let (vms, uid) = (self.clone(), uid.to_owned());
        async move {
            if let Some(machine) = vms.machine(&uid) {
                kill(&machine).await;
            }
            let Some(vm) = vms.lock().remove(&uid) else {
                return;
            };
            if let Err(error) = vms.network.heal_all(vm.config.address).await {
                tracing::warn!(uid, "failed to clear network partitions: {error:#}");
            }
        }
    }

    /// Kills all VMs on `host` without updating their VMIs.
    pub async fn power_loss(&self, host: &str) {
        let on_host: Vec<_> = {
            let vms = self.lock();
            let here = vms.iter().filter(|(_, vm)| vm.config.host == host);
            here.map(|(uid, _)| uid.clone()).collect()
        };
        futures::future::join_all(on_host.iter().map(|uid| self.remove(uid))).await;
    }

    /// Runs a command inside a machine.
    pub async fn exec(
        &self,
        namespace: &str,
        name: &str,
        argv: &[String],
    ) -> anyhow::Result<std::process::Output> {
        self.by_name(namespace, name)?.1.exec(argv).await
    }

    /// Lists the running VMs.
    pub fn rows(&self) -> Vec<VmRow> {
        let vms = self.lock();
        let running = vms.values().filter(|vm| vm.exit.borrow().is_none());
        running
            .map(|vm| VmRow {
                namespace: vm.config.namespace.clone(),
                name: vm.config.name.clone(),
                host: vm.config.host.clone(),
                address: vm.config.address,
                pid: vm.machine.as_ref().map(Machine::pid),
                frozen: vm.frozen,
                cut: vm.cut,
                cut_from: self.cut_from(&vms, vm),
                disk_full: vm.machine.as_ref().is_some_and(Machine::is_disk_full),
                slow_disk: vm.slow.as_ref().map(SlowDisk::delay),
                console: vm.machine.as_ref().map(Machine::console),
            })
            .collect()
    }

    async fn supervise(self, uid: String, mut machine: Machine) {
        loop {
            let end = machine.wait().await;
            let restart = {
                let mut vms = self.lock();
                let Some(vm) = vms.get_mut(&uid) else {
                    return;
                };
                let restart = end == PowerState::Reboot || vm.reset;
                vm.reset = false;
                vm.frozen = false;
                vm.cut = false;
                vm.slow = None;
                restart.then(|| vm.config.machine.clone()).flatten()
            };
            let (Some(spec), Some(host)) = (restart, &self.host) else {
                return self.end(&uid, end);
            };
            tokio::time::sleep(REBOOT_DELAY).await;
            match host.start(&spec).await {
                Ok(started) => machine = started,
                Err(error) => {
                    tracing::warn!(uid, "restart failed: {error:#}");
                    return self.end(&uid, PowerState::Killed);
                }
            }
            match self.lock().get_mut(&uid) {
                Some(vm) => vm.machine = Some(machine.clone()),
                None => break,
            }
        }
        // The VM was removed while restarting.
        kill(&machine).await;
    }

    async fn wait_for_predecessor(&self, config: &VmConfig) {
        let before: Vec<_> = {
            let vms = self.lock();
            let same = vms.values().filter(|vm| {
                vm.config.namespace == config.namespace && vm.config.name == config.name
            });
            same.map(|vm| vm.exit.subscribe()).collect()
        };
        for exit in before {
            exit_state(exit).await;
        }
    }

    /// Stands in for a serving VM's guaranteed CPU. With equal shares of two cores, machines that
    /// boot starve a control plane until its readiness probes fail.
    pub(crate) fn favour(&self, uid: &str) {
        if let Some(Err(error)) = self.machine(uid).map(|machine| machine.favour()) {
            tracing::warn!(uid, "cannot raise the CPU share: {error:#}");
        }
    }

    fn machine(&self, uid: &str) -> Option<Machine> {
        self.lock().get(uid)?.machine.clone()
    }

    fn by_name(&self, namespace: &str, name: &str) -> anyhow::Result<(String, Machine)> {
        let vms = self.lock();
        let found = vms.iter().find(|(_, vm)| {
            vm.config.namespace == namespace && vm.config.name == name && vm.exit.borrow().is_none()
        });
        let (uid, vm) =
            found.with_context(|| format!("no machine {namespace}/{name} is running"))?;
        let machine = vm.machine.clone();
        Ok((uid.clone(), machine.context("not supported on a fake VM")?))
    }

    fn end(&self, uid: &str, end: PowerState) {
        if let Some(vm) = self.lock().get(uid) {
            vm.exit.send_replace(Some(end));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Vm>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for the exit state. A removed VM counts as killed.
async fn exit_state(mut exit: ExitWatch) -> PowerState {
    let end = exit.wait_for(Option::is_some).await.map(|end| *end);
    end.ok().flatten().unwrap_or(PowerState::Killed)
}

async fn kill(machine: &Machine) {
    if let Err(error) = machine.kill().await {
        tracing::warn!("failed to kill machine: {error:#}");
    }
}
