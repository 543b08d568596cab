//! Builds the binaries of KubeVirt's images from a patched copy of its Go module.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::build;
use super::catalogue::{KUBEVIRT_VERSION, Module};
use crate::build_command::{child_command, run};
use crate::cache::{Cache, KeyBuilder, remove_dir_if_exists};
use crate::progress::Progress;

/// Has the dependencies that KubeVirt itself pins.
const KUBEVIRT: Module = Module::plain("kubevirt", &[]);
const MODULE: &str = "kubevirt.io/kubevirt";
const COMMANDS: [&str; 10] = [
    "virt-api",
    "virt-chroot",
    "virt-controller",
    "virt-freezer",
    "virt-handler",
    "virt-launcher",
    "virt-launcher-monitor",
    "virt-operator",
    "virt-probe",
    "virt-tail",
];
/// Files of `cmd/virt-launcher` that the images contain.
const FILES: [&str; 3] = [
    "qemu.conf",
    "virtqemud.conf",
    "node-labeller/node-labeller.sh",
];
/// Packages that keep inlining. virt-handler takes its metrics' addresses before it initializes
/// them, and crashes at start unless their constructors are inlined.
const INLINED: [&str; 2] = [
    "github.com/rhobs/...",
    "kubevirt.io/kubevirt/pkg/monitoring/...",
];

/// Returns a directory with the binaries in `bin`, and [`FILES`] beside it.
pub(crate) fn ensure_kubevirt(patch: &Path, progress: &Progress) -> Result<PathBuf> {
    let mut probe = child_command("unshare");
    probe.args(["--net", "ip", "link", "add", "probe", "type", "dummy"]);
    let kernel = run(&mut probe).map_or("no-dummy-links", |_| "");
    let key = KeyBuilder::default()
        .input("module", build::key(&KUBEVIRT)?.to_string())
        .input("patch", fs::read(patch)?)
        .input("kernel", kernel)
        .input("recipe", include_str!("kubevirt.rs"))
        .key();
    Cache::open()?.ensure("kubevirt", &key, progress, |dir| {
        let step = progress.step(format!("build KubeVirt {KUBEVIRT_VERSION}"));
        let (module, source) = (dir.join("module"), dir.join("module/source"));
        copy(&build::module_dir(KUBEVIRT.source), &module)?;
        copy(&build::download(&KUBEVIRT, MODULE)?, &source)?;
        run(child_command("sh").arg(patch).arg(&source).arg(kernel))?;
        let replace = format!("-replace={MODULE}=./source");
        run(build::go(&KUBEVIRT)
            .current_dir(&module)
            .args(["mod", "edit", &replace]))?;
        for command in COMMANDS {
            step.detail(command);
            compile(&module, command, &dir.join("bin").join(command))?;
        }
        run(child_command("gcc")
            .args(["-static", "-O2", "-o"])
            .arg(dir.join("bin/container-disk"))
            .arg(source.join("cmd/container-disk-v2alpha/main.c")))?;
        for file in FILES.map(|file| source.join("cmd/virt-launcher").join(file)) {
            fs::copy(&file, dir.join(file.file_name().unwrap_or_default()))?;
        }
        remove_dir_if_exists(&module)?;
        step.done("");
        Ok(())
    })
}

fn compile(module: &Path, command: &str, target: &Path) -> Result<()> {
    let version = format!("kubevirt.io/client-go/version.gitVersion={KUBEVIRT_VERSION}");
    run(build::go(&KUBEVIRT)
        .current_dir(module)
        .env("CGO_ENABLED", "1")
        .args(["build", "-trimpath", "-buildvcs=false"])
        // With this tag, libvirt is loaded at run time and the build needs none of its files.
        .arg("-tags=netgo,osusergo,libvirt_dlopen")
        .args(INLINED.map(|packages| format!("-gcflags={packages}=-dwarf=false")))
        .arg(format!("-ldflags=-s -w -X {version}"))
        .arg("-o")
        .arg(target)
        .arg(format!("{MODULE}/cmd/{command}")))
    .map(drop)
}

/// Go's module cache is read-only, and the copy must not be.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let flags = ["--recursive", "--no-preserve=mode"];
    run(child_command("cp").args(flags).args([from, to])).map(drop)
}
