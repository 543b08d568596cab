//! The machine host: boots real machines from a node image, on disks that persist.
//!
//! The node image's format selects the back end: Linux namespaces with systemd as PID 1, or a QEMU VM.
//! Either way a machine has its own network namespace and cgroups.
//!
//! # Guarantees
//! - A machine's mounts and processes die with its pid 1; the machine host then removes its network
//!   namespace and control groups before [`Machine::wait`] returns.
//! - Nothing of the box changes: mounts stay in the machine's namespace, kernel settings are read-only
//!   but for the network's, and limits are control groups below `gc-<name>`.
//!
//! # Assumes
//! Root, and a runner that is pid 1 of its own process namespace, so that machines die with it even when
//! it is killed. [`sweep()`] removes what is left then.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::network::{Binding, Network};
use crate::node_image::ImageFormat;
use cgroup::Group;
pub use disk::{delete_disk, import_image, imported_image};
use etcd_disk::EtcdDisk;
pub use limits::raise_limits;
pub use qemu::{Accelerator, install_qemu};
pub use slow_disk::SlowDisk;
pub use spec::{Disk, DiskSource, Firmware, Hardware, MachineSpec, PowerState, Seed, SeedFormat};
pub use sweep::sweep;

mod boot;
mod cgroup;
mod disk;
mod etcd_disk;
pub mod helper;
mod kernel_files;
mod limits;
mod namespaces;
mod qemu;
mod root;
mod slow_disk;
mod spec;
mod sweep;

/// File name of the helper program, which is built with this crate.
pub const HELPER: &str = "guestcluster-machine-init";

/// Boots machines on one [`Network`].
#[derive(Debug, Clone)]
pub struct MachineHost {
    network: Arc<Network>,
    group: Group,
    helper: PathBuf,
    accelerator: Accelerator,
}

impl MachineHost {
    /// A machine host that uses `helper`, the program [`HELPER`].
    ///
    /// # Errors
    /// When the helper is missing, or the box has no control groups to freeze and kill machines with.
    pub fn new(network: Arc<Network>, helper: &Path) -> Result<Self> {
        let helper = fs::canonicalize(helper)
            .with_context(|| format!("no helper program {}", helper.display()))?;
        let group = Group::of_run(network.name())?;
        Ok(Self {
            network,
            group,
            helper,
            accelerator: Accelerator::default(),
        })
    }

    /// Sets how QEMU runs machines.
    #[must_use]
    pub fn with_accelerator(self, accelerator: Accelerator) -> Self {
        Self {
            accelerator,
            ..self
        }
    }

    /// Starts a machine; returns once its init runs.
    ///
    /// # Errors
    /// When anything it is made of cannot be made; nothing but its disk is left behind then.
    pub async fn start(&self, spec: &MachineSpec) -> Result<Machine> {
        spec.check()?;
        let parts = Parts {
            network: Arc::clone(&self.network),
            namespace: self.network.member_namespace(&spec.id),
            group: self.group.of_machine(&spec.id),
            etcd: EtcdDisk::new(
                spec.etcd_disk.as_ref().unwrap_or(&spec.disk),
                spec.run.join("etcd"),
            ),
        };
        // Before anything is touched: what cleans up after a failed start would end the other one.
        ensure!(
            !parts.group.populated(),
            "machine {} is running already",
            spec.id
        );
        let (backend, started) = match &spec.image.format {
            ImageFormat::Layers(image) => (
                Backend::Namespaces {
                    helper: self.helper.clone(),
                },
                namespaces::start(&self.helper, spec, image, &parts).await,
            ),
            ImageFormat::Qcow2(image) => (
                Backend::Qemu,
                qemu::start(self.accelerator, spec, image, &parts).await,
            ),
        };
        match started {
            Ok((child, pid)) => Ok(Machine::watch(spec, backend, parts, child, pid)),
            Err(error) => {
                // The first error is the one to tell.
                let _ = parts.remove().await;
                Err(error.context(format!("cannot start machine {}", spec.id)))
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Backend {
    Namespaces { helper: PathBuf },
    Qemu,
}

/// A machine that was started.
#[derive(Debug, Clone)]
pub struct Machine {
    id: String,
    pid: Pid,
    backend: Backend,
    run: PathBuf,
    group: Group,
    etcd: EtcdDisk,
    ended: watch::Receiver<Option<PowerState>>,
}

impl Machine {
    fn watch(
        spec: &MachineSpec,
        backend: Backend,
        parts: Parts,
        mut child: Child,
        pid: Pid,
    ) -> Self {
        let (end, ended) = watch::channel(None);
        let (group, etcd) = (parts.group.clone(), parts.etcd.clone());
        let id = spec.id.clone();
        let power_state = match backend {
            Backend::Namespaces { .. } => PowerState::from_exit_code,
            Backend::Qemu => qemu::power_state,
        };
        tokio::spawn(async move {
            let code = child.wait().await.ok().and_then(|status| status.code());
            if let Err(error) = parts.remove().await {
                tracing::warn!(machine = id, "left behind: {error:#}");
            }
            end.send_replace(Some(power_state(code)));
        });
        Self {
            id: spec.id.clone(),
            pid,
            backend,
            run: spec.run.clone(),
            group,
            etcd,
            ended,
        }
    }

    /// Process ID of its init or QEMU, in the runner's process namespace.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw()
    }

    /// How it ended, if it has.
    pub fn ended(&self) -> Option<PowerState> {
        *self.ended.borrow()
    }

    /// Waits for its end; all that it was made of but its disk is gone then.
    pub async fn wait(&self) -> PowerState {
        let mut ended = self.ended.clone();
        let state = ended.wait_for(Option::is_some).await.map(|state| *state);
        // The watcher always tells before it goes, unless the runtime itself is torn down.
        state.ok().flatten().unwrap_or(PowerState::Killed)
    }

    /// Presses the power button: asks its systemd to stop everything and switch off.
    ///
    /// Returns at once; [`Machine::wait`] tells when it is off. A machine whose systemd is not up yet
    /// does not hear it.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub async fn power_off(&self) -> Result<()> {
        if self.ended().is_some() {
            return Ok(());
        }
        match self.backend {
            Backend::Namespaces { .. } => namespaces::power_off(self.pid).await,
            Backend::Qemu => qemu::power_off(self.pid).await,
        }
    }

    /// Pulls the plug and waits until it is dead. Works on a frozen machine too.
    ///
    /// # Errors
    /// When its pid 1 cannot be killed.
    pub async fn pull_plug(&self) -> Result<()> {
        if self.ended().is_none() {
            match kill(self.pid, Signal::SIGKILL) {
                // Died at the same moment.
                Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
                Err(error) => return Err(error).context("cannot kill the machine"),
            }
            self.wait().await;
        }
        Ok(())
    }

    /// Stops every process of the machine where it stands, as a hung hypervisor does.
    ///
    /// # Errors
    /// When the machine has ended.
    pub async fn freeze(&self) -> Result<()> {
        self.set_frozen(true).await
    }

    /// Lets a frozen machine go on.
    ///
    /// # Errors
    /// When the machine has ended.
    pub async fn thaw(&self) -> Result<()> {
        self.set_frozen(false).await
    }

    async fn set_frozen(&self, frozen: bool) -> Result<()> {
        let group = self.group.clone();
        spawn_blocking(move || group.set_frozen(frozen)).await?
    }

    /// Fills the disk that holds etcd, or gives the space back.
    ///
    /// It stays full when the machine is started again. Only etcd's folder is on it: what else lies on a machine's root
    /// disk still has room.
    ///
    /// # Errors
    /// When the disk cannot be written.
    pub fn set_disk_full(&self, full: bool) -> Result<()> {
        self.check_disk_faults()?;
        if full {
            self.etcd.fill()
        } else {
            self.etcd.free()
        }
    }

    /// Whether the disk that holds etcd was filled.
    pub fn is_disk_full(&self) -> bool {
        self.etcd.is_full()
    }

    /// Holds back each fsync and fdatasync of its etcd by `delay`, until what is returned is dropped.
    ///
    /// # Errors
    /// When no etcd runs in the machine, or strace cannot trace it.
    pub async fn slow_disk(&self, delay: Duration) -> Result<SlowDisk> {
        self.check_disk_faults()?;
        SlowDisk::begin(self.group.clone(), delay).await
    }

    fn check_disk_faults(&self) -> Result<()> {
        ensure!(
            self.backend != Backend::Qemu,
            "machine {} runs in QEMU: disk faults need the namespace back end",
            self.id
        );
        Ok(())
    }

    /// The file with everything its console said, over all starts with the same run folder.
    pub fn console(&self) -> PathBuf {
        console_path(&self.run)
    }

    /// Runs a program inside the machine, as a login on its console would, and waits for its end.
    ///
    /// On a frozen machine it does not end before the machine is thawed.
    ///
    /// # Errors
    /// When the helper or the guest agent is unavailable. A program that fails, or a machine that is gone, shows in the
    /// output's status and standard error.
    pub async fn exec<S: AsRef<str>>(&self, argv: &[S]) -> Result<Output> {
        let argv: Vec<&str> = argv.iter().map(AsRef::as_ref).collect();
        match &self.backend {
            Backend::Namespaces { helper } => {
                namespaces::exec(helper, &self.run, self.pid, &argv).await
            }
            Backend::Qemu => qemu::exec(self.pid, &argv).await,
        }
        .with_context(|| format!("cannot run a program in machine {}", self.id))
    }
}

/// What exists outside a machine's own namespaces, and must go with it.
#[derive(Debug)]
struct Parts {
    network: Arc<Network>,
    namespace: String,
    group: Group,
    etcd: EtcdDisk,
}

impl Parts {
    async fn remove(&self) -> Result<()> {
        let group = self.group.clone();
        // Killed once more: a program that was being run in the machine may have outlived it.
        let removed = spawn_blocking(move || group.kill().and_then(|()| group.remove())).await?;
        self.network.detach(&self.namespace).await?;
        self.etcd.detach()?;
        removed.map(drop)
    }
}

async fn attach(spec: &MachineSpec, parts: &Parts) -> Result<()> {
    let (network, member) = (&parts.network, &parts.namespace);
    match &spec.binding {
        Binding::Bridge => network.attach(member, spec.address, Some(&spec.mac)).await,
        Binding::Masquerade(forwarded) => {
            let pod = (spec.address, &forwarded[..]);
            network.attach_behind(member, pod, &spec.mac).await
        }
    }
}

fn console_path(run: &Path) -> PathBuf {
    run.join("console.log")
}
