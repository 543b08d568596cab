//! The namespace back end: runs a node image's systemd as PID 1 of new Linux namespaces.
//!
//! There are no block devices and no DHCP, so data disks and network-data have no effect.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context, Result};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::boot::Boot;
use super::{MachineSpec, Parts, attach, console_path, delete_disk, disk};
use crate::addresses::ROUTER;
use crate::node_image::Layers;
use crate::process;

/// Starts a machine. Returns the helper process and the PID of the machine's init.
pub(super) async fn start(
    helper: &Path,
    spec: &MachineSpec,
    image: &Layers,
    parts: &Parts,
) -> Result<(Child, Pid)> {
    disk::prepare(&spec.disk, image).await?;
    if let Some(etcd_disk) = &spec.etcd_disk {
        disk::create_folder(etcd_disk)?;
    }
    disk::write_seed(&spec.disk, &spec.seed)?;
    let document = document_path(&spec.run);
    prepare_run(&spec.run)?;
    parts.etcd.attach().await?;
    boot_document(spec, image, parts).write(&document)?;
    parts.group.create(spec.cpus, spec.memory_bytes)?;
    attach(spec, parts).await?;
    let mut child = Command::new(helper)
        .arg("launch")
        .arg(&document)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start the helper program")?;
    let output = child
        .stdout
        .take()
        .context("the helper program has no output")?;
    let said = BufReader::new(output)
        .lines()
        .next_line()
        .await?
        .unwrap_or_default();
    match said.parse() {
        Ok(pid) => Ok((child, Pid::from_raw(pid))),
        Err(_) => anyhow::bail!("{said}"),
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
        .arg(document_path(run))
        .arg(init.to_string())
        .args(argv);
    Ok(command
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?)
}

fn boot_document(spec: &MachineSpec, image: &Layers, parts: &Parts) -> Boot {
    let state = |name: &str| Path::new("/var/lib").join(name);
    let own = disk::STATE.map(|name| (spec.disk.join(name), state(name)));
    Boot {
        hostname: spec.hostname.clone(),
        cpus: spec.cpus,
        memory_bytes: spec.memory_bytes,
        machine_id: spec
            .seed
            .machine_id()
            .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>())),
        network: Path::new("/run/netns").join(&parts.namespace),
        cgroups: parts.group.folders(),
        lower: vec![image.layer.clone(), image.base.clone()],
        upper: spec.disk.join("upper"),
        work: spec.disk.join("work"),
        state: own
            .into_iter()
            .chain([(parts.etcd.data(), state("etcd"))])
            .collect(),
        root: spec.run.join("root"),
        files: spec.run.join("files"),
        console: console_path(&spec.run),
        name_server: ROUTER,
    }
}

/// Makes the run folder, with nothing in it of an earlier start but the console log.
fn prepare_run(run: &Path) -> Result<()> {
    delete_disk(&run.join("files"))?;
    for folder in ["root", "files"] {
        let folder = run.join(folder);
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    Ok(())
}

fn document_path(run: &Path) -> PathBuf {
    run.join("boot.json")
}
