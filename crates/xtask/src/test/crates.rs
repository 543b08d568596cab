//! The tests that cargo runs.
//!
//! libtest cannot skip a test at run time. A test with a prerequisite is therefore marked
//! `#[ignore = "needs X"]`, and a second pass runs those whose X is available.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use guestcluster_infra::cache::{Cache, KeyBuilder};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::{conda, host_packages, node_image, servers, tools};

use crate::process;
use crate::project::Project;
use crate::tally::Tally;

const TEST: [&str; 4] = ["test", "--workspace", "--locked", "--no-fail-fast"];

/// Runs both passes.
pub fn run(project: &Project, full: bool) -> Result<Tally> {
    process::announce("tests of all crates");
    let mut tally = process::follow_tests(project.cargo().args(TEST))?;
    let mut command = project.cargo();
    let mut names = Vec::new();
    for need in tally.needs() {
        if provide(&need, full, &mut command)? {
            names.extend(tally.take_waiting(&need));
        }
    }
    if !names.is_empty() {
        process::announce("tests with prerequisites");
        command.args(TEST).args(["--tests", "--quiet", "--"]);
        command.args(["--format=pretty", "--ignored", "--exact"]);
        tally += process::follow_tests(command.args(names))?;
    }
    Ok(tally)
}

/// Makes a prerequisite available to `tests`. Returns false if this run cannot have it.
fn provide(need: &str, full: bool, tests: &mut Command) -> Result<bool> {
    let progress = Progress::detect();
    let is_root = host_packages::require_root("run tests").is_ok();
    if let Some(minor) = need.strip_prefix("kubeadm v1.").filter(|_| full) {
        // Building each from source would take minutes.
        let installed = conda::binary(&format!("kubernetes-node=1.{minor}"), "kubeadm", &progress)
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
        "time" => full,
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

/// A script that runs the node image's cloud-init. Installed on the host, the package would
/// reconfigure the host at its next boot.
fn cloud_init(progress: &Progress) -> Result<PathBuf> {
    let image = node_image::ensure(tools::Release::Current, progress)?;
    let node_image::ImageFormat::Layers(layers) = image.format else {
        anyhow::bail!("the node image has no root directory");
    };
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{0}/usr/lib/python3/dist-packages' \
         exec '{0}/usr/bin/python3' -B '{0}/usr/bin/cloud-init' \"$@\"\n",
        layers.base.display()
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
