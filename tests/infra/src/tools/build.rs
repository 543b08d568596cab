//! Builds a module's binaries with the host's Go compiler.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Error, Result};
use guestcluster_preflight::check_go;

use super::catalogue::{Binary, Module};
use super::common;
use super::crds::CrdSource;
use crate::build_command::{child_command, run};
use crate::cache::{Key, KeyBuilder};
use crate::conda;
use crate::progress::{Progress, mebibytes};

/// Flags for every build; Go reuses a compiled package only if they match.
///
/// The tags select Go's own host and user lookups, because libc's cannot be linked statically. DWARF is not
/// generated because the linker strips it anyway. Inlining takes a quarter of the compile time, so only
/// the standard library keeps it.
const GOFLAGS: &str =
    "-mod=readonly -tags=netgo,osusergo '-gcflags=all=-dwarf=false -l' -gcflags=std=-dwarf=false";

/// Returns the value of `GOFLAGS`.
fn flags(module: &Module) -> String {
    let patterns = common::UNOPTIMISED
        .iter()
        .filter(|_| common::SOURCES.contains(&module.source));
    patterns.fold(GOFLAGS.to_owned(), |flags, pattern| {
        format!("{flags} '-gcflags={pattern}=-dwarf=false -l -N'")
    })
}

/// Returns the directory of a Go module in this checkout.
pub(super) fn module_dir(name: &str) -> PathBuf {
    Path::new(env!("GUESTCLUSTER_CHECKOUT"))
        .join("tests/tools")
        .join(name)
}

/// Returns the module's cache key. It leaves out the compiler, so that a full cache needs none.
pub(super) fn key(module: &Module) -> Result<Key> {
    if let Some(packages) = module.prebuilt {
        return Ok(KeyBuilder::default().input("packages", packages).key());
    }
    let mut key = KeyBuilder::default().input("flags", flags(module));
    for file in sources(&module_dir(module.source))? {
        let text = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
        key = key.input(
            &file.file_name().unwrap_or_default().to_string_lossy(),
            text,
        );
    }
    for binary in module.binaries {
        key = key.input(binary.name, arguments(module, binary).join("\n"));
    }
    let crds = module.crds.map_or_default(CrdSource::key);
    Ok(key.input("crds", crds).key())
}

/// Lists a directory's files recursively, sorted.
fn sources(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(sources(&path)?);
        } else {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Builds a module's binaries into `dir/bin` and its CRDs into `dir/<module>`.
pub(super) fn module(module: &Module, dir: &Path, progress: &Progress) -> Result<()> {
    let bin = dir.join("bin");
    fs::create_dir(&bin)?;
    if let Some(packages) = module.prebuilt {
        let step = progress.step(format!("install {packages} from conda-forge"));
        let names: Vec<_> = module.binaries.iter().map(|binary| binary.name).collect();
        conda::install(packages, &names, &bin)
            .context("to compile them instead, pass --from-source")?;
        step.done("");
        return Ok(());
    }
    check_go().map_err(Error::msg)?;
    for binary in module.binaries {
        let step = progress.step(format!("build {} ({})", binary.name, module.name));
        let target = bin.join(binary.name);
        run(go(module)
            .args(arguments(module, binary))
            .arg("-o")
            .arg(&target)
            .arg(binary.package))?;
        step.done(&mebibytes(fs::metadata(&target)?.len()));
    }
    if let Some(crds) = module.crds {
        let target = dir.join(module.name);
        let step = progress.step(format!("write CRDs ({})", module.name));
        match crds {
            CrdSource::Generated(package) => generate(module, package, &bin, &target)?,
            CrdSource::Published { module: path, dirs } => {
                copy_published(module, path, dirs, &target)?;
            }
        }
        step.done(&format!("{} files", fs::read_dir(&target)?.count()));
    }
    Ok(())
}

fn generate(module: &Module, package: &str, bin: &Path, target: &Path) -> Result<()> {
    let mut generator = child_command(bin.join("controller-gen"));
    let generator = environment(&mut generator, module)
        .arg("crd")
        .arg(format!("paths={package}"));
    run(generator.arg(format!("output:crd:dir={}", target.display())))?;
    Ok(())
}

/// Downloads the dependency `path`, which `go.sum` verifies, and returns its directory.
pub(super) fn download(module: &Module, path: &str) -> Result<PathBuf> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Download {
        dir: PathBuf,
    }
    check_go().map_err(Error::msg)?;
    let output = run(go(module).args(["mod", "download", "-json", path]))?;
    let download: Download = serde_json::from_str(&output)
        .with_context(|| format!("parse `go mod download` output for {path}"))?;
    Ok(download.dir)
}

/// Copies CRDs from a Go module.
fn copy_published(module: &Module, path: &str, dirs: &[&str], target: &Path) -> Result<()> {
    let source = download(module, path)?;
    fs::create_dir(target)?;
    for dir in dirs {
        let dir = source.join(dir);
        for file in sources(&dir).with_context(|| format!("list {}", dir.display()))? {
            let name = file.file_name().unwrap_or_default();
            let text = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
            fs::write(target.join(name), text)?;
        }
    }
    Ok(())
}

pub(super) fn go(module: &Module) -> Command {
    let mut command = child_command("go");
    environment(&mut command, module);
    command
}

/// Overrides the caller's Go flags, workspace and toolchain, for reproducible builds.
fn environment<'a>(command: &'a mut Command, module: &Module) -> &'a mut Command {
    command
        .current_dir(module_dir(module.source))
        .env("CGO_ENABLED", if module.cgo { "1" } else { "0" })
        .env("GOFLAGS", flags(module))
        // Trade memory for less garbage collection in the compiler and linker.
        .env("GOGC", "400")
        .env("GOMEMLIMIT", "2GiB")
        .env("GOWORK", "off")
        .env("GOTOOLCHAIN", "local")
}

/// Returns the `go` arguments for a binary, except the output file and package.
fn arguments(module: &Module, binary: &Binary) -> Vec<String> {
    let mut link = vec!["-s -w".to_owned()];
    let variables = binary.variables.iter();
    link.extend(variables.map(|(variable, value)| format!("-X {variable}={value}")));
    let verb = match binary.name.rsplit_once('.') {
        Some((_, "test")) => "test -c -vet=off",
        _ => "build",
    };
    let flags = verb.split(' ').chain(["-trimpath", "-buildvcs=false"]);
    let mut arguments: Vec<String> = flags.map(str::to_owned).collect();
    if module.cgo {
        link.push("-extldflags -static".to_owned());
    }
    arguments.push(format!("-ldflags={}", link.join(" ")));
    arguments
}

#[cfg(test)]
mod tests {
    use guestcluster_preflight::{MIN_GO_VERSION, parse_go_version};

    use super::*;

    #[test]
    fn minimum_go_version_is_the_highest_of_the_modules() {
        let modules = fs::read_dir(module_dir("")).unwrap();
        let versions = modules.filter_map(|module| {
            let text = fs::read_to_string(module.unwrap().path().join("go.mod")).ok()?;
            let version = text.lines().find_map(|line| line.strip_prefix("go "))?;
            parse_go_version(&format!("go version go{version}"))
        });
        assert_eq!(versions.max(), Some(MIN_GO_VERSION));
    }

    #[test]
    fn sets_version_and_static_link_flags() {
        let module = Module {
            cgo: true,
            ..Module::plain("m", &[])
        };
        let binary = Binary {
            name: "p",
            package: "example.org/p",
            variables: &[("v.Version", "v1")],
        };
        assert_eq!(
            arguments(&module, &binary).last().map(String::as_str),
            Some("-ldflags=-s -w -X v.Version=v1 -extldflags -static")
        );
    }
}
