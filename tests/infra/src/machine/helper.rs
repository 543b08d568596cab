//! Helper binary that enters a machine's namespaces, which the multi-threaded runner cannot do.
//!
//! Subcommands:
//! - `launch`: stays outside like a VMM, logs the console, and exits with the machine.
//! - `boot`: runs as PID 1, builds the root filesystem, and execs init.
//! - `exec`: runs a command inside a running machine.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread::{self, JoinHandle};

use anyhow::{Context, Result, bail};
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::pty::openpty;
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{dup2_stdin, setsid, ttyname};

use super::PowerState;
use super::boot::BootConfig;
use super::rootfs;

/// Sent by `boot` just before it execs init.
const BOOTED: &str = "booted";

/// Signals with which the kernel terminates a namespace's PID 1 on reboot and power-off
/// (`reboot_pid_ns`).
const RESTART_SIGNAL: i32 = 1;
const POWER_OFF_SIGNAL: i32 = 2;

/// Initial environment of processes in a machine.
const ENVIRONMENT: [(&str, &str); 3] = [
    (
        "PATH",
        "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    ),
    ("HOME", "/root"),
    ("TERM", "dumb"),
];

/// Entry point of the helper binary.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let arguments: Vec<&OsStr> = arguments.iter().map(OsString::as_os_str).collect();
    let result = match arguments.as_slice() {
        [subcommand, boot] if *subcommand == "launch" => launch(Path::new(boot)),
        [subcommand, boot, console] if *subcommand == "boot" => {
            boot_machine(Path::new(boot), Path::new(console))
        }
        [subcommand, boot, pid, argv @ ..] if *subcommand == "exec" => {
            exec(Path::new(boot), pid, argv)
        }
        _ => Err(anyhow::anyhow!(
            "internal helper of the machine host; expected launch, boot or exec"
        )),
    };
    result.unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

/// Starts `boot` as PID 1 of a new PID namespace and waits for it.
///
/// Prints one line for the machine host: the PID of init, or an error. The exit code encodes the
/// [`PowerState`].
fn launch(config_path: &Path) -> Result<ExitCode> {
    let boot = BootConfig::read(config_path)?;
    let console = openpty(None, None).context("cannot open a pty for the console")?;
    for end in [&console.master, &console.slave] {
        fcntl(end, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))
            .context("cannot set FD_CLOEXEC on the console")?;
    }
    let name = ttyname(&console.slave).context("cannot get the console's path")?;
    let (progress, report) = io::pipe()?;
    // Start the thread first: the kernel forbids new threads after unshare(CLONE_NEWPID).
    let log = copy_console(console.master, &boot.console)?;
    unshare(CloneFlags::CLONE_NEWPID).context("cannot create a PID namespace")?;
    let mut machine = Command::new("/proc/self/exe")
        .arg("boot")
        .args([config_path, &name])
        .stdin(OwnedFd::from(report))
        .stdout(console.slave.try_clone()?)
        .stderr(console.slave.try_clone()?)
        .spawn()
        .context("cannot start pid 1")?;
    report_boot(&machine, progress)?;
    let status = machine.wait()?;
    // Held until now: init reopens the console, and reads fail whenever no process has it open.
    drop(console.slave);
    let _ = log.join();
    let state = match status.signal() {
        Some(RESTART_SIGNAL) => PowerState::Reboot,
        Some(POWER_OFF_SIGNAL) => PowerState::PowerOff,
        _ => PowerState::Killed,
    };
    Ok(ExitCode::from(state.exit_code()))
}

/// Appends the console output to a log file.
fn copy_console(master: OwnedFd, log: &Path) -> Result<JoinHandle<()>> {
    let mut log = OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("cannot open {}", log.display()))?;
    let mut master = File::from(master);
    Ok(thread::spawn(move || {
        let mut buffer = [0; 8192];
        // A closed pty returns EIO rather than EOF.
        while let Ok(read @ 1..) = master.read(&mut buffer) {
            // Discard the output if the disk is full, so that the machine keeps running.
            let _ = log.write_all(&buffer[..read]);
        }
    }))
}

/// Reports the boot result to the machine host.
fn report_boot(machine: &Child, mut progress: PipeReader) -> Result<()> {
    let mut message = String::new();
    progress.read_to_string(&mut message)?;
    let line = if message == BOOTED {
        machine.id().to_string()
    } else {
        message.replace('\n', " ")
    };
    println!("{line}");
    // Close stdout, so that the machine host sees EOF.
    let null = OpenOptions::new().write(true).open("/dev/null")?;
    nix::unistd::dup2_stdout(null).context("cannot close stdout")
}

/// Execs the machine's init. Returns only on error, after reporting it.
fn boot_machine(config_path: &Path, console: &Path) -> Result<ExitCode> {
    // Standard input is the pipe to `launch`.
    let mut report = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let delay = BootConfig::read(config_path)?.delay;
    let error = match enter_machine(config_path, console) {
        Ok(()) => {
            report.write_all(BOOTED.as_bytes())?;
            drop(report);
            dup2_stdin(File::open("/dev/null")?)?;
            thread::sleep(delay);
            let mut init = Command::new("/sbin/init");
            // With `container` set, systemd does not touch kernel modules, devices or the clock.
            init.env_clear()
                .envs(ENVIRONMENT)
                .env("container", "guestcluster");
            anyhow::Error::from(init.exec()).context("cannot exec /sbin/init")
        }
        Err(error) => {
            report.write_all(format!("{error:#}").as_bytes())?;
            error
        }
    };
    Err(error)
}

/// Joins the cgroups, creates the namespaces and builds the root filesystem.
fn enter_machine(config_path: &Path, console: &Path) -> Result<()> {
    let boot = BootConfig::read(config_path)?;
    // Must come first: a cgroup namespace is rooted at its creator's cgroups.
    join_cgroups(&boot)?;
    let network = File::open(&boot.network)
        .with_context(|| format!("cannot open {}", boot.network.display()))?;
    setns(network, CloneFlags::CLONE_NEWNET).context("cannot enter the machine's network")?;
    unshare(
        CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWCGROUP,
    )
    .context("cannot create namespaces")?;
    setsid().context("cannot create a session")?;
    rootfs::build(&boot, console)
}

fn join_cgroups(boot: &BootConfig) -> Result<()> {
    for (_, dir) in &boot.cgroups {
        // 0 stands for the writing process.
        fs::write(dir.join("cgroup.procs"), "0")
            .with_context(|| format!("cannot join {}", dir.display()))?;
    }
    Ok(())
}

/// Runs a command inside a running machine and returns its exit code.
fn exec(config_path: &Path, pid: &OsStr, argv: &[&OsStr]) -> Result<ExitCode> {
    let boot = BootConfig::read(config_path)?;
    let [program, arguments @ ..] = argv else {
        bail!("nothing to run")
    };
    let namespaces = [
        ("ipc", CloneFlags::CLONE_NEWIPC),
        ("uts", CloneFlags::CLONE_NEWUTS),
        ("net", CloneFlags::CLONE_NEWNET),
        ("cgroup", CloneFlags::CLONE_NEWCGROUP),
        ("pid", CloneFlags::CLONE_NEWPID),
        ("mnt", CloneFlags::CLONE_NEWNS),
    ];
    // Open all namespaces first: their paths change inside the machine's mount namespace.
    let dir = Path::new("/proc").join(pid).join("ns");
    let mut opened = Vec::new();
    for (name, flag) in namespaces {
        opened.push((
            File::open(dir.join(name)).context("the machine is gone")?,
            flag,
        ));
    }
    // The command must freeze with the machine.
    join_cgroups(&boot)?;
    for (namespace, flag) in opened {
        setns(namespace, flag).context("cannot enter the machine")?;
    }
    let status = Command::new(program)
        .args(arguments)
        .env_clear()
        .envs(ENVIRONMENT)
        .env("KUBECONFIG", "/etc/kubernetes/admin.conf")
        .current_dir("/")
        .stdin(Stdio::null())
        .status()
        .with_context(|| format!("cannot run {}", program.display()))?;
    // Shells report death by signal as 128 + the signal number.
    let code = status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .unwrap_or(255);
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(255)))
}
