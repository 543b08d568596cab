//! Runs a node image's systemd as PID 1 of new Linux namespaces.
//!
//! There are no block devices and no DHCP, so data disks and network-data have no effect.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context, Result};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::boot::BootConfig;
use super::{HostResources, MachineHost, MachineSpec, attach, console_path, delete_disk, disk};
use crate::addresses::ROUTER;
use crate::node_image::Layers;
use crate::process;

/// Starts a machine. Returns the helper process and the PID of the machine's init.
pub(super) async fn start(
    host: &MachineHost,
    spec: &MachineSpec,
    image: &Layers,
    resources: &HostResources,
) -> Result<(Child, Pid)> {
    disk::prepare(&spec.disk, image).await?;
    if let Some(etcd_disk) = &spec.etcd_disk {
        disk::create_dir(etcd_disk)?;
    }
    disk::write_seed(&spec.disk, &spec.seed)?;
    if !spec.secondary_nics.is_empty() {
        disk::enable_network_data(&spec.disk)?;
    }
    let config = config_path(&spec.run);
    prepare_run(&spec.run)?;
    resources.etcd.attach().await?;
    boot_config(host, spec, image, resources).write(&config)?;
    resources.cgroup.create(spec.cpus, spec.memory_bytes)?;
    attach(spec, resources).await?;
    resources
        .network
        .set_machine_mtu(&resources.namespace, spec.seed.network_config.as_deref())
        .await?;
    let mut child = Command::new(&host.helper)
        .arg("launch")
        .arg(&config)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start the helper binary")?;
    let output = child
        .stdout
        .take()
        .context("the helper binary has no stdout")?;
    let line = BufReader::new(output)
        .lines()
        .next_line()
        .await?
        .unwrap_or_default();
    match line.parse() {
        Ok(pid) => Ok((child, Pid::from_raw(pid))),
        Err(_) => anyhow::bail!("{line}"),
    }
}

/// Asks the machine's systemd to power off.
pub(super) async fn power_off(init: Pid) -> Result<()> {
    // systemd starts poweroff.target on this signal.
    process::run(Command::new("kill").args(["-s", "RTMIN+4", &init.to_string()]))
        .await
        .map(drop)
}

/// Runs a command in the machine's namespaces.
pub(super) async fn exec(helper: &Path, run: &Path, init: Pid, argv: &[&str]) -> Result<Output> {
    let mut command = Command::new(helper);
    command
        .arg("exec")
        .arg(config_path(run))
        .arg(init.to_string())
        .args(argv);
    Ok(command
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?)
}

fn boot_config(
    host: &MachineHost,
    spec: &MachineSpec,
    image: &Layers,
    resources: &HostResources,
) -> BootConfig {
    let state = |name: &str| Path::new("/var/lib").join(name);
    let state_mounts = disk::STATE_DIRS.map(|name| (spec.disk.join(name), state(name)));
    BootConfig {
        hostname: spec.hostname.clone(),
        cpus: spec.cpus,
        memory_bytes: spec.memory_bytes,
        machine_id: spec
            .seed
            .machine_id()
            .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>())),
        network: Path::new("/run/netns").join(&resources.namespace),
        cgroups: resources.cgroup.dirs(),
        lower: vec![image.layer.clone(), image.base.clone()],
        upper: spec.disk.join("upper"),
        work: spec.disk.join("work"),
        state: state_mounts
            .into_iter()
            .chain([(resources.etcd.data(), state("etcd"))])
            .chain(spec.volumes.iter().cloned())
            .chain(spec.shared.iter().map(|path| (path.clone(), path.clone())))
            .collect(),
        root: spec.run.join("root"),
        files: spec.run.join("files"),
        console: console_path(&spec.run),
        name_server: ROUTER,
        delay: host.boot_delay,
    }
}

/// Prepares the run directory, keeping only the console log of earlier boots.
fn prepare_run(run: &Path) -> Result<()> {
    delete_disk(&run.join("files"))?;
    for dir in ["root", "files"] {
        let dir = run.join(dir);
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    Ok(())
}

fn config_path(run: &Path) -> PathBuf {
    run.join("boot.json")
}
