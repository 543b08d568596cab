//! Client API for the local infrastructure: start, inspect, inject faults and tear down.
//!
//! [`up`] is idempotent and changes only one kernel limit on the system. [`down`] removes
//! everything else. If the runner is killed, its processes, mounts and network namespaces disappear
//! at once, and the next [`up`] or [`down`] removes the cgroups and the run directory.
//!
//! Requires root. API clients must run inside the network namespace; see [`Infra::command`].

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::build_command::without_proxy;
use crate::cluster_api::{InstallOptions, Provider};
use crate::control::{Control, ExecOutput, Request, StartUp};
use crate::faults::{Fault, Target};
use crate::machine::{HELPER, clean_up, delete_disk, raise_limits};
use crate::options::{Delays, RunnerOptions};
use crate::progress::{Progress, Step};
use crate::real_hosts::{RealHostOptions, Upstream};
use crate::run_dir::RunDir;
use crate::sites::Site;
use crate::status::StatusReport;
use crate::tools::{ClusterApi, Release};
use crate::{disk_space, host_packages, node_image, static_binary, tools};

/// File name of the runner, which is built with this crate.
pub const RUNNER: &str = "guestcluster-infra";

const START_TIMEOUT: Duration = Duration::from_mins(20);

/// Options for [`up`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpOptions {
    /// Name of the infrastructure. Different names can run side by side.
    pub name: String,
    /// The Kubernetes release of the infrastructure and of its node image.
    pub release: Release,
    /// Number of hosts.
    pub hosts: u8,
    /// Number of fake hosts beside real ones. They have [`crate::real_hosts::FAKE_HOST`] as a label and a taint.
    pub extra_fake_hosts: u8,
    /// Use fake VMs: VMIs become Running without booting anything.
    pub fake_vms: bool,
    /// Delays of each machine.
    pub delays: Delays,
    /// Also build the node image of the next minor version, for upgrades.
    pub upgrades: bool,
    /// Also build the disk that a bake starts from on real hosts. Fake hosts always have one.
    pub stock_disk: bool,
    /// The name of a site profile, for fake hosts.
    pub site: Option<String>,
    /// Use real hosts, which run all of KubeVirt.
    pub real: Option<RealHostOptions>,
    /// The static binary that Pods of the operator's image run; can be set later.
    pub operator_binary: Option<PathBuf>,
}

impl UpOptions {
    /// Returns the defaults for real or fake hosts.
    pub fn new(real: Option<RealHostOptions>) -> Self {
        Self {
            name: "infra".to_owned(),
            release: Release::Current,
            // Real hosts cost CPU time, and two are enough for a live migration.
            hosts: if real.is_some() { 2 } else { 4 },
            extra_fake_hosts: 0,
            fake_vms: false,
            delays: Delays::default(),
            upgrades: false,
            stock_disk: false,
            site: None,
            real,
            operator_binary: None,
        }
    }
}

impl Default for UpOptions {
    fn default() -> Self {
        Self::new(None)
    }
}

/// Handle to a running infrastructure.
#[derive(Debug, Clone)]
pub struct Infra {
    run: RunDir,
    options: RunnerOptions,
    pid: i32,
}

/// Builds and starts an infrastructure, and waits until it can run VirtualMachines.
///
/// # Errors
/// Fails without root or enough disk space, if a build or component fails, or if it is already
/// running with other options.
pub async fn up(options: UpOptions, progress: &Progress) -> anyhow::Result<Infra> {
    host_packages::require_root("bring up the local infrastructure")?;
    let run = RunDir::new(&options.name)?;
    let desired = {
        let progress = progress.clone();
        tokio::task::spawn_blocking(move || prepare(options, &progress)).await??
    };
    if let Ok(infra) = Infra::open(run.name()).await {
        check_reusable(&infra, &desired)?;
        // Another process may still be starting it. If that start fails, start over.
        let step = progress.step(format!("local infrastructure {}", run.name()));
        if wait_until_ready(&run, None, &step).await.is_ok() {
            if let Some(binary) = &desired.operator_binary {
                infra.set_operator_binary(binary).await?;
            }
            step.done("already running");
            return Ok(infra);
        }
    }
    down(run.name()).await?;
    for change in raise_limits()? {
        progress.note(&change);
    }
    create_dirs(&run, &desired).await?;
    desired.write(&run)?;
    let mut runner = start_runner(&run)?;
    let step = progress.step(format!("local infrastructure {}", run.name()));
    let result = tokio::time::timeout(
        START_TIMEOUT,
        wait_until_ready(&run, Some(&mut runner), &step),
    )
    .await;
    let outcome = result.unwrap_or_else(|_| {
        Err(anyhow::anyhow!(
            "timed out waiting for the infrastructure to start"
        ))
    });
    if let Err(error) = outcome {
        stop(&run).await?;
        return Err(error.context(format!("see the logs in {}", run.logs().display())));
    }
    let infra = Infra::open(run.name()).await?;
    step.done(&format!("kubeconfig {}", run.kubeconfig().display()));
    Ok(infra)
}

/// Stops and removes an infrastructure in any state. Returns what was removed besides its
/// processes.
pub async fn down(name: &str) -> anyhow::Result<Vec<String>> {
    let run = RunDir::new(name)?;
    stop(&run).await?;
    // Before the run directory is unmounted.
    crate::storage::block::detach_all(&run.disks()).await?;
    let mut removed = clean_up(name).await?;
    if run.root().exists() {
        let root = run.root().to_owned();
        tokio::task::spawn_blocking(move || delete_disk(&root)).await??;
        removed.push(format!("directory {}", run.root().display()));
    }
    Ok(removed)
}

impl Infra {
    /// Connects to the infrastructure `name`. Fails if it is not running.
    pub async fn open(name: &str) -> anyhow::Result<Self> {
        let run = RunDir::new(name)?;
        let pid = Control::connect(&run).await?.runner_pid()?;
        let options = RunnerOptions::read(&run)?;
        Ok(Self { run, options, pid })
    }

    /// Returns the run directory, which holds the kubeconfig and logs.
    pub fn run_dir(&self) -> &RunDir {
        &self.run
    }

    /// Returns the options that the infrastructure was started with.
    pub fn options(&self) -> &RunnerOptions {
        &self.options
    }

    /// Lists the hosts, VMs and processes.
    pub async fn status(&self) -> anyhow::Result<StatusReport> {
        self.call(Request::Status).await
    }

    /// Injects or clears a fault, and returns once it is in effect.
    pub async fn fault(&self, fault: Fault) -> anyhow::Result<()> {
        self.call(Request::Fault(fault)).await
    }

    /// Uses `binary` for the operator image. Running Pods pick it up on restart.
    pub async fn set_operator_binary(&self, binary: &Path) -> anyhow::Result<()> {
        let binary = static_binary::check(binary)?;
        self.call(Request::OperatorBinary(binary)).await
    }

    /// Lets fake hosts run the images of `repository`, which have only `binary` in their root directory.
    pub async fn set_image(&self, repository: &str, binary: &Path) -> anyhow::Result<()> {
        let binary = static_binary::check(binary)?;
        self.call(Request::Image(repository.to_owned(), binary))
            .await
    }

    /// Installs Cluster API with `provider` and waits for its controllers and webhooks.
    pub async fn install_cluster_api(
        &self,
        built: &ClusterApi,
        provider: Provider,
    ) -> anyhow::Result<()> {
        self.call(Request::ClusterApi(InstallOptions::new(built, provider)))
            .await
    }

    /// Runs a command inside a machine, or inside a real host if the namespace is empty.
    pub async fn machine_exec(&self, target: Target, argv: &[&str]) -> anyhow::Result<ExecOutput> {
        let argv = argv.iter().map(|&arg| arg.to_owned()).collect();
        self.call(Request::MachineExec(target, argv)).await
    }

    /// Returns the path of a real host's network namespace.
    pub fn host_netns(&self, host: &str) -> String {
        format!(
            "/proc/{}/root/run/netns/gc-{}.{host}",
            self.pid,
            self.run.name()
        )
    }

    /// Builds a command that runs in the network namespace, with `KUBECONFIG` set and the
    /// infrastructure's binaries (kubectl, helm, …) first in `PATH`.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = without_proxy("nsenter");
        command
            .arg(format!("--net=/proc/{}/ns/net", self.pid))
            .arg("--")
            .arg(program)
            .env("KUBECONFIG", self.run.kubeconfig())
            .env("PATH", self.path());
        command
    }

    /// Runs `argv` inside the network namespace, on this process's terminal.
    pub fn exec<S: AsRef<OsStr>>(&self, argv: &[S]) -> anyhow::Result<ExitStatus> {
        let (program, arguments) = argv.split_first().context("no command was given")?;
        let mut command = self.command(program);
        command
            .args(arguments)
            .status()
            .context("cannot start nsenter")
    }

    fn path(&self) -> String {
        let bin_dir = self.options.programs.display();
        let inherited = std::env::vars_os().find(|(name, _)| name == "PATH");
        match inherited.and_then(|(_, path)| path.into_string().ok()) {
            Some(path) => format!("{bin_dir}:{path}"),
            None => bin_dir.to_string(),
        }
    }

    async fn call<T: serde::de::DeserializeOwned>(&self, request: Request) -> anyhow::Result<T> {
        Control::connect(&self.run).await?.call(&request).await
    }
}

/// Builds the binaries and images, and returns the runner options.
pub fn prepare(options: UpOptions, progress: &Progress) -> anyhow::Result<RunnerOptions> {
    // Report a wrong directory before the long builds.
    if let Some(images) = options.real.as_ref().and_then(|real| real.images.as_ref()) {
        Upstream::open(images)?;
    }
    let site = options
        .site
        .as_deref()
        .map_or_else(|| Ok(Site::default()), Site::load)?;
    host_packages::ensure(progress)?;
    let tools = tools::ensure_for(options.release, progress)?;
    let built = |release, enabled: bool| {
        let built = enabled.then(|| node_image::ensure(release, progress));
        built.transpose()
    };
    let mut image = built(options.release, !options.fake_vms)?;
    let next_image = built(Release::Next, !options.fake_vms && options.upgrades)?;
    let mut host_image = None;
    if let (Some(_), Some(image)) = (&options.real, &mut image) {
        host_image = Some(std::mem::replace(
            image,
            node_image::bootable::ensure(progress)?,
        ));
    }
    let stock_image = image
        .as_ref()
        .filter(|_| options.real.is_none() || options.stock_disk)
        .map(|image| node_image::stock::ensure(image, progress))
        .transpose()?;
    let disks: Vec<_> = image.iter().chain(&stock_image).collect();
    let real = options
        .real
        .zip(host_image)
        .map(|(flags, host_image)| flags.build(host_image, &disks, progress))
        .transpose()?;
    let operator_binary = options
        .operator_binary
        .map(|binary| static_binary::check(&binary))
        .transpose()?;
    let has_engine = real.is_none() && !options.fake_vms;
    let policy_engine = has_engine.then(|| tools::ensure_policy_engine(progress));
    let desired = RunnerOptions {
        name: options.name,
        release: options.release,
        hosts: options.hosts,
        extra_fake_hosts: options.extra_fake_hosts,
        fake_vms: options.fake_vms,
        delays: options.delays,
        programs: tools.binaries.bin,
        site_programs: site.control_plane(progress)?,
        site,
        cdi_crds: tools.cdi_crds,
        image,
        next_image,
        stock_image,
        real,
        policy_engine: policy_engine.transpose()?,
        machine_helper: find_binary(HELPER)?,
        operator_binary,
    };
    desired.validate()?;
    Ok(desired)
}

/// Checks that a running infrastructure can be reused. Only the operator binary may differ.
fn check_reusable(infra: &Infra, desired: &RunnerOptions) -> anyhow::Result<()> {
    let same = RunnerOptions {
        operator_binary: infra.options.operator_binary.clone(),
        // An image that is present but not needed does no harm.
        next_image: desired
            .next_image
            .clone()
            .or(infra.options.next_image.clone()),
        ..desired.clone()
    };
    anyhow::ensure!(
        same == infra.options,
        "\"{0}\" is running with different options or binaries: run `cargo xtask infra --name {0} down` first",
        infra.run.name()
    );
    Ok(())
}

async fn create_dirs(run: &RunDir, options: &RunnerOptions) -> anyhow::Result<()> {
    fs::DirBuilder::new()
        .mode(0o755)
        .create(run.root())
        .with_context(|| format!("cannot create {}", run.root().display()))?;
    if !options.fake_vms {
        disk_space::provide(run.root(), options.real.is_some()).await?;
    }
    for dir in [run.logs(), run.pki(), run.kubeconfigs()] {
        fs::create_dir(&dir)?;
    }
    Ok(())
}

/// Starts the runner in a new PID namespace.
///
/// `unshare` stays outside as its parent. Killing either process stops everything.
fn start_runner(run: &RunDir) -> anyhow::Result<Child> {
    let log = fs::File::create(run.runner_log())?;
    let child = without_proxy("setsid")
        .args([
            "unshare",
            "--pid",
            "--mount",
            "--fork",
            "--kill-child",
            "--mount-proc",
        ])
        .arg(find_binary(RUNNER)?)
        .args(["init", run.name()])
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .current_dir("/")
        .spawn()
        .context("cannot start setsid")?;
    fs::write(run.pid_file(), child.id().to_string())?;
    Ok(child)
}

/// Finds one of this crate's binaries next to the current executable or, for tests, one directory
/// up.
fn find_binary(name: &str) -> anyhow::Result<PathBuf> {
    let exe = std::env::current_exe()?;
    exe.ancestors()
        .skip(1)
        .take(2)
        .map(|dir| dir.join(name))
        .find(|candidate| candidate.is_file())
        .with_context(|| {
            format!("{name} is not built: run `cargo build --package guestcluster-infra --bins`")
        })
}

async fn wait_until_ready(
    run: &RunDir,
    mut runner: Option<&mut Child>,
    step: &Step,
) -> anyhow::Result<()> {
    let mut control = loop {
        match Control::connect(run).await {
            Ok(control) => break control,
            Err(_) if is_alive(runner.as_deref_mut())? => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(_) => anyhow::bail!("the runner did not start"),
        }
    };
    control.send(&Request::Follow).await?;
    loop {
        match control.next().await?.context("the runner exited")? {
            StartUp::Step(detail) => step.detail(&detail),
            StartUp::Ready => return Ok(()),
            StartUp::Failed(reason) => anyhow::bail!("{reason}"),
        }
    }
}

fn is_alive(runner: Option<&mut Child>) -> anyhow::Result<bool> {
    match runner {
        Some(runner) => Ok(runner.try_wait()?.is_none()),
        None => Ok(false),
    }
}

/// Returns the runner's `unshare` parent, if it is running. The command line is checked, because
/// PIDs are reused.
fn runner_parent(run: &RunDir) -> Option<Pid> {
    let pid: i32 = fs::read_to_string(run.pid_file())
        .ok()?
        .trim()
        .parse()
        .ok()?;
    let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let args: Vec<_> = command.split(|byte| *byte == 0).collect();
    let is_ours = args.contains(&b"init".as_slice()) && args.contains(&run.name().as_bytes());
    is_ours.then(|| Pid::from_raw(pid))
}

/// Kills the runner with everything in its namespaces and waits until all of it is gone.
async fn stop(run: &RunDir) -> anyhow::Result<()> {
    // Kill PID 1 before its parent: it exits only after the rest of its namespace.
    let pids = match runner_parent(run) {
        Some(parent) => children(parent).into_iter().chain([parent]).collect(),
        // A killed `up` may not have written the PID file, so ask the runner.
        None => match Control::connect(run).await {
            Ok(control) => vec![Pid::from_raw(control.runner_pid()?)],
            Err(_) => Vec::new(),
        },
    };
    for pid in pids {
        match kill(pid, Signal::SIGKILL) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => return Err(error).context("cannot kill the runner"),
        }
        while is_running(pid) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

fn children(parent: Pid) -> Vec<Pid> {
    let file = format!("/proc/{parent}/task/{parent}/children");
    let listed = fs::read_to_string(file).unwrap_or_default();
    let pids = listed.split_whitespace().filter_map(|pid| pid.parse().ok());
    pids.map(Pid::from_raw).collect()
}

/// Returns whether the process exists and is not a zombie.
fn is_running(pid: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat
        .rsplit_once(") ")
        .and_then(|(_, rest)| rest.chars().next());
    state.is_some_and(|state| state != 'Z' && state != 'X')
}
