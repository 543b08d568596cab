//! The tests that cargo runs.
//!
//! libtest cannot skip a test at run time. A test with a prerequisite is therefore marked
//! `#[ignore = "needs X"]`, and a second pass runs those whose X is available.

use std::fs::{File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use guestcluster_infra::cache::{Cache, KeyBuilder};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::{conda, host_packages, node_image, servers, tools};

use crate::process;
use crate::project::Project;
use crate::tally::Tally;

const TEST: [&str; 4] = ["test", "--workspace", "--locked", "--no-fail-fast"];
/// The prerequisite of slow tests, which `--full` runs in jobs of their own.
pub const TIME: &str = "time";
/// Without it, the simulations use a fixed seed.
const SEED: &str = "PROPTEST_RNG_SEED";

/// Runs both passes side by side: the first computes, and the second often waits for its servers.
pub fn run(project: &Project, mut ignored: Tally, full: bool, log: Option<&File>) -> Result<Tally> {
    process::announce("tests of all crates");
    if host_packages::require_root("run tests").is_ok() {
        host_packages::ensure(&Progress::detect())?;
    }
    let mut second = project.cargo();
    let (mut provided, mut names) = (Vec::new(), Vec::new());
    for need in ignored.needs() {
        if provide(&need, full, &mut second)? {
            names.extend(ignored.take_waiting(&need));
            provided.push(need);
        }
    }
    // Their own jobs count the slow tests.
    provided.extend(full.then(|| TIME.to_owned()));
    let threads = 2 * std::thread::available_parallelism()?.get();
    let mut second = by_name(second, &names);
    second.args(["--ignored", &format!("--test-threads={threads}")]);
    // Short-lived API servers need not collect garbage so often.
    second.env("GOGC", "400");
    let mut first = project.cargo();
    if full {
        let seed = fresh_seed();
        first.env(SEED, &seed);
        second.env(SEED, seed);
    }
    let mut rest = Tally::default();
    let mut tally = tools::in_parallel(
        || process::follow_tests(first.args(TEST), log),
        || {
            if !names.is_empty() {
                rest = process::follow_tests(&mut second, log)?;
            }
            Ok(())
        },
    )?;
    for need in provided {
        tally.take_waiting(&need);
    }
    tally += rest;
    Ok(tally)
}

/// Runs the slow tests with these names.
pub fn run_slow(project: &Project, names: &[String], log: &File) -> Result<Tally> {
    ensure!(
        !names.is_empty(),
        "it has no test; correct {}",
        super::jobs::FILE
    );
    let mut tests = by_name(project.cargo(), names);
    process::follow_tests(tests.arg("--ignored").env(SEED, fresh_seed()), Some(log))
}

/// Runs the planner's random histories for about twenty minutes on two cores.
pub fn run_histories(project: &Project, log: &File) -> Result<Tally> {
    let mut tests = project.cargo();
    tests.args(TEST).args([
        "--test",
        "planner",
        "--",
        "combined_operations::",
        "invariants::",
        "edit_histories::",
    ]);
    tests.env("PROPTEST_CASES", "1280").env(SEED, fresh_seed());
    process::follow_tests(&mut tests, Some(log))
}

/// Draws and prints the seed of the property tests, unless the user repeats one.
fn fresh_seed() -> String {
    let seed = std::env::var(SEED).unwrap_or_else(|_| RandomState::new().hash_one(0).to_string());
    process::announce(&format!("to repeat the property tests, set {SEED}={seed}"));
    seed
}

/// Builds the tests, and finds the ignored ones without running any.
pub fn build(project: &Project) -> Result<Tally> {
    process::run(project.cargo().args(TEST).arg("--no-run"))?;
    let list = process::output(by_name(project.cargo(), &[]).args(["--ignored", "--list"]))?;
    let ignored = list.lines().filter_map(|line| line.strip_suffix(": test"));
    let ignored: Vec<_> = ignored.map(str::to_owned).collect();
    // libtest prints a test's reason only when it skips the test.
    let mut tally = Tally::default();
    for line in process::output(&mut by_name(project.cargo(), &ignored))?.lines() {
        tally.read(line);
    }
    Ok(tally)
}

/// Makes `cargo` select the tests with these names, or all if there are none.
fn by_name(mut cargo: Command, names: &[String]) -> Command {
    cargo.args(TEST).args(["--tests", "--quiet", "--"]);
    cargo.args(["--format=pretty", "--exact"]).args(names);
    cargo
}

/// Makes a prerequisite available to `tests`. Returns false if this run cannot have it.
fn provide(need: &str, full: bool, tests: &mut Command) -> Result<bool> {
    let progress = Progress::detect();
    let is_root = host_packages::require_root("run tests").is_ok();
    if let Some(minor) = need.strip_prefix("kubeadm v1.").filter(|_| full) {
        let installed = kubeadm(minor, &progress)
            .map(|path| tests.env(format!("GUESTCLUSTER_KUBEADM_1_{minor}"), path))
            .inspect_err(|error| eprintln!("cannot install {need}: {error:#}"));
        return Ok(installed.is_ok());
    }
    Ok(match need {
        "tools" => {
            let binaries = tools::ensure(&progress)?.binaries;
            tests.env("GUESTCLUSTER_TOOLS", &binaries.bin);
            tests.env("GUESTCLUSTER_KUBEADM", binaries.path("kubeadm"));
            true
        }
        "backup tools" if is_root => {
            let installed = servers::install(&progress).inspect_err(|error| eprintln!("{error:#}"));
            installed.is_ok() && provide("tools", full, tests)?
        }
        "S3 servers" if is_root => {
            let installed = servers::other_s3::install(&progress)
                .and_then(|()| servers::proxy::install())
                .inspect_err(|error| eprintln!("{error:#}"));
            installed.is_ok() && provide("backup tools", full, tests)?
        }
        "chromium" if is_root && full => {
            servers::browser::install(&progress)?;
            true
        }
        "root" => is_root,
        "machines" => is_root && full,
        "cloud-init" if is_root => {
            let script = cloud_init(&progress)?;
            tests.env("GUESTCLUSTER_CLOUD_INIT", &script);
            // The host may lack a shared library of the image's Python.
            process::quiet(Command::new(script).arg("--version")).is_ok()
        }
        _ => false,
    })
}

/// Builds only the minor that conda-forge lacks, because a build takes minutes.
fn kubeadm(minor: &str, progress: &Progress) -> Result<PathBuf> {
    let built = tools::PREVIOUS_KUBERNETES_VERSION;
    if built.starts_with(&format!("v1.{minor}.")) {
        return Ok(tools::ensure_release(built, progress)?.path("kubeadm"));
    }
    conda::binary(&format!("kubernetes-node=1.{minor}"), "kubeadm", progress)
}

/// A script that runs the node image's cloud-init. Installed on the host, the package would
/// reconfigure the host at its next boot.
fn cloud_init(progress: &Progress) -> Result<PathBuf> {
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{0}/usr/lib/python3/dist-packages' \
         exec '{0}/usr/bin/python3' -B '{0}/usr/bin/cloud-init' \"$@\"\n",
        node_image::debian_root(progress)?.display()
    );
    let key = KeyBuilder::default().input("script", &script).key();
    let dir = Cache::open()?.ensure("cloud-init", &key, progress, |dir| {
        let file = dir.join("cloud-init");
        std::fs::write(&file, script)?;
        Ok(std::fs::set_permissions(
            file,
            Permissions::from_mode(0o755),
        )?)
    })?;
    Ok(dir.join("cloud-init"))
}
