//! The machine host: boots machines from a node image on persistent disks.
//!
//! A machine is a set of Linux namespaces with systemd as PID 1.
//! Each machine has its own network namespace and cgroups under `gc-<name>`, which are removed
//! before [`Machine::wait`] returns. Its mounts and processes die with its PID 1, and only network
//! sysctls are writable, so the host system is unaffected.
//!
//! Requires root. The runner must be PID 1 of its own PID namespace, so that machines die with it
//! even on SIGKILL. [`clean_up`] removes the leftovers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::network::{Binding, Network};
use crate::node_image::ImageFormat;
use cgroup::Cgroup;
pub use cleanup::clean_up;
pub use disk::{delete_disk, import_image, imported_image};
use etcd_disk::EtcdDisk;
pub use limits::raise_limits;
pub use slow_disk::SlowDisk;
pub use spec::{MachineSpec, PowerState, SecondaryNic, Seed, SeedFormat};

mod boot;
mod cgroup;
mod cleanup;
mod disk;
mod etcd_disk;
pub mod helper;
mod kernel_files;
mod limits;
mod namespaces;
mod rootfs;
mod slow_disk;
mod spec;

/// File name of the helper binary, which this crate builds.
pub const HELPER: &str = "guestcluster-machine-init";

/// Boots machines on one [`Network`].
#[derive(Debug, Clone)]
pub struct MachineHost {
    network: Arc<Network>,
    cgroup: Cgroup,
    helper: PathBuf,
    boot_delay: Duration,
}

impl MachineHost {
    /// Creates a machine host. `helper` is the path of the [`HELPER`] binary.
    ///
    /// # Errors
    /// Fails if the helper is missing or cgroup v2 is not mounted.
    pub fn new(network: Arc<Network>, helper: &Path) -> Result<Self> {
        let helper = fs::canonicalize(helper)
            .with_context(|| format!("helper binary {} not found", helper.display()))?;
        let cgroup = Cgroup::for_run(network.name())?;
        Ok(Self {
            network,
            cgroup,
            helper,
            boot_delay: Duration::ZERO,
        })
    }

    /// Makes each machine wait before it starts its init system.
    pub(crate) fn with_boot_delay(self, boot_delay: Duration) -> Self {
        Self { boot_delay, ..self }
    }

    /// Lets the running machines outweigh other processes. Otherwise an emulated VM gets too little
    /// CPU time to finish kubeadm.
    pub(crate) fn favour_machines(&self) -> Result<()> {
        self.cgroup.favour(8)
    }

    /// Starts a machine and returns once its init is running.
    ///
    /// # Errors
    /// On failure, all resources except the disk are removed.
    pub async fn start(&self, spec: &MachineSpec) -> Result<Machine> {
        spec.validate()?;
        let resources = HostResources {
            network: Arc::clone(&self.network),
            namespace: self.network.netns_for(&spec.id),
            cgroup: self.cgroup.for_machine(&spec.id),
            etcd: EtcdDisk::new(
                spec.etcd_disk.as_ref().unwrap_or(&spec.disk),
                spec.run.join("etcd"),
            ),
        };
        // Check first: the cleanup after a failed start would kill the running machine.
        ensure!(
            !resources.cgroup.populated(),
            "machine {} is already running",
            spec.id
        );
        let ImageFormat::Layers(image) = &spec.image.format else {
            bail!("machine {}: a bootable image needs real hosts", spec.id);
        };
        match namespaces::start(self, spec, image, &resources).await {
            Ok((child, pid)) => Ok(Machine::watch(spec, &self.helper, resources, child, pid)),
            Err(error) => {
                // Report the original error.
                let _ = resources.remove().await;
                Err(error.context(format!("cannot start machine {}", spec.id)))
            }
        }
    }
}

/// Handle to a started machine.
#[derive(Debug, Clone)]
pub struct Machine {
    id: String,
    pid: Pid,
    helper: PathBuf,
    run: PathBuf,
    cgroup: Cgroup,
    etcd: EtcdDisk,
    exit_state: watch::Receiver<Option<PowerState>>,
}

impl Machine {
    fn watch(
        spec: &MachineSpec,
        helper: &Path,
        resources: HostResources,
        mut child: Child,
        pid: Pid,
    ) -> Self {
        let (exit_tx, exit_state) = watch::channel(None);
        let (cgroup, etcd) = (resources.cgroup.clone(), resources.etcd.clone());
        let id = spec.id.clone();
        tokio::spawn(async move {
            let code = child.wait().await.ok().and_then(|status| status.code());
            if let Err(error) = resources.remove().await {
                tracing::warn!(machine = id, "cleanup failed: {error:#}");
            }
            exit_tx.send_replace(Some(PowerState::from_exit_code(code)));
        });
        Self {
            id: spec.id.clone(),
            pid,
            helper: helper.to_owned(),
            run: spec.run.clone(),
            cgroup,
            etcd,
            exit_state,
        }
    }

    /// Returns the PID of its init in the runner's PID namespace.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw()
    }

    /// Returns the exit state, or `None` while the machine runs.
    pub fn exit_state(&self) -> Option<PowerState> {
        *self.exit_state.borrow()
    }

    /// Waits until the machine has exited and all resources except its disk are removed.
    pub async fn wait(&self) -> PowerState {
        let mut exit_state = self.exit_state.clone();
        let state = exit_state
            .wait_for(Option::is_some)
            .await
            .map(|state| *state);
        // The channel closes without a state only when the runtime shuts down.
        state.ok().flatten().unwrap_or(PowerState::Killed)
    }

    /// Requests a graceful shutdown. Use [`Machine::wait`] to wait for it.
    ///
    /// The request is lost if systemd has not started yet.
    pub async fn power_off(&self) -> Result<()> {
        if self.exit_state().is_some() {
            return Ok(());
        }
        namespaces::power_off(self.pid).await
    }

    /// Kills the machine, even if frozen, and waits for it to exit.
    pub async fn kill(&self) -> Result<()> {
        if self.exit_state().is_none() {
            match kill(self.pid, Signal::SIGKILL) {
                // ESRCH: it has just exited.
                Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
                Err(error) => return Err(error).context("cannot kill the machine"),
            }
            self.wait().await;
        }
        Ok(())
    }

    /// Lets the machine outweigh its peers on a busy CPU.
    pub(crate) fn favour(&self) -> Result<()> {
        self.cgroup.favour(3)
    }

    /// Freezes all processes, like a hung hypervisor. Fails if the machine has exited.
    pub async fn freeze(&self) -> Result<()> {
        self.set_frozen(true).await
    }

    /// Resumes a frozen machine. Fails if the machine has exited.
    pub async fn thaw(&self) -> Result<()> {
        self.set_frozen(false).await
    }

    async fn set_frozen(&self, frozen: bool) -> Result<()> {
        let cgroup = self.cgroup.clone();
        spawn_blocking(move || cgroup.set_frozen(frozen)).await?
    }

    /// Fills or frees the etcd disk.
    ///
    /// The disk stays full across restarts. The rest of the root disk is unaffected.
    pub fn set_disk_full(&self, full: bool) -> Result<()> {
        if full {
            self.etcd.fill()
        } else {
            self.etcd.free()
        }
    }

    /// Returns whether the etcd disk was filled.
    pub fn is_disk_full(&self) -> bool {
        self.etcd.is_full()
    }

    /// Delays each etcd fsync and fdatasync by `delay` until the returned guard is dropped.
    ///
    /// # Errors
    /// Fails if etcd is not running or strace cannot attach.
    pub async fn slow_disk(&self, delay: Duration) -> Result<SlowDisk> {
        SlowDisk::start(self.cgroup.clone(), delay).await
    }

    /// Returns the console log, which spans all boots with the same run directory.
    pub fn console(&self) -> PathBuf {
        console_path(&self.run)
    }

    /// Runs a command inside the machine and waits for it. Blocks while the machine is frozen.
    ///
    /// # Errors
    /// Fails if the helper is unavailable. A failed command or stopped machine shows
    /// in the exit status and stderr.
    pub async fn exec<S: AsRef<str>>(&self, argv: &[S]) -> Result<Output> {
        let argv: Vec<&str> = argv.iter().map(AsRef::as_ref).collect();
        namespaces::exec(&self.helper, &self.run, self.pid, &argv)
            .await
            .with_context(|| format!("cannot run a command in machine {}", self.id))
    }
}

/// Resources outside the machine's namespaces that must be removed with it.
#[derive(Debug)]
struct HostResources {
    network: Arc<Network>,
    namespace: String,
    cgroup: Cgroup,
    etcd: EtcdDisk,
}

impl HostResources {
    async fn remove(&self) -> Result<()> {
        let cgroup = self.cgroup.clone();
        // An `exec` command may have outlived the machine.
        let removed = spawn_blocking(move || cgroup.kill().and_then(|()| cgroup.remove())).await?;
        self.network.detach(&self.namespace).await?;
        self.etcd.detach()?;
        removed.map(drop)
    }
}

async fn attach(spec: &MachineSpec, resources: &HostResources) -> Result<()> {
    let (network, netns) = (&resources.network, &resources.namespace);
    match &spec.binding {
        Binding::Bridge => network.attach(netns, spec.address, Some(&spec.mac)).await,
        Binding::Masquerade(forwarded) => {
            network
                .attach_masqueraded(netns, spec.address, forwarded, &spec.mac)
                .await
        }
    }?;
    network.attach_secondary(netns, &spec.secondary_nics).await
}

fn console_path(run: &Path) -> PathBuf {
    run.join("console.log")
}
