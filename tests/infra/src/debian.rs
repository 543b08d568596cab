//! Single binaries from Debian packages. A package is unpacked, not installed, so it starts no service.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::build_command::run;
use crate::cache::{Cache, KeyBuilder};
use crate::progress::Progress;

/// Returns a package's `/usr/bin/NAME`, downloading it into the cache on first use.
pub fn binary(package: &str, name: &str) -> Result<PathBuf> {
    let path = format!("./usr/bin/{name}");
    let key = KeyBuilder::default()
        .input("package", package)
        .input("program", &path)
        .key();
    let progress = Progress::detect();
    let dir = Cache::open()?.ensure(name, &key, &progress, |dir| {
        let step = progress.step(format!("fetch {name}"));
        run(Command::new("apt-get").args(["-q", "update"]))?;
        let mut fetch = Command::new("apt-get");
        fetch.args(["-q", "download", package]).current_dir(dir);
        run(&mut fetch)?;
        let mut files = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
        let archive = files.next().context("apt-get downloaded no package")?;
        unpack(&archive, &path, dir)?;
        fs::remove_file(&archive).with_context(|| format!("remove {}", archive.display()))?;
        step.done("");
        Ok(())
    })?;
    Ok(dir.join(&path))
}

/// Extracts one file from a package.
fn unpack(package: &Path, path: &str, dir: &Path) -> Result<()> {
    let archive = dir.join("files.tar");
    let file =
        fs::File::create(&archive).with_context(|| format!("create {}", archive.display()))?;
    run(Command::new("dpkg-deb")
        .arg("--fsys-tarfile")
        .arg(package)
        .stdout(file))?;
    run(Command::new("tar")
        .arg("--extract")
        .arg("--file")
        .arg(&archive)
        .arg("--directory")
        .arg(dir)
        .arg(path))?;
    fs::remove_file(&archive).with_context(|| format!("remove {}", archive.display()))
}
