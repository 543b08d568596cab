//! Builds a containerd root with every image unpacked, so machines boot without unpacking.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{sources, tree};
use crate::build_command::{Sandbox, run};
use crate::tools::Binaries;

/// Imports the archive with a temporary containerd.
const SCRIPT: &str = "import.sh";

/// Unpacks the images of the archive into `store`, which is created.
pub(super) fn import(store: &Path, archive: &Path, binaries: &Binaries) -> Result<()> {
    fs::create_dir(store).with_context(|| format!("create {}", store.display()))?;
    let script = sources().join(SCRIPT);
    run(Sandbox::Host
        .command("sh")
        .arg(script)
        .args([store, archive, &binaries.bin]))?;
    // containerd exits successfully even if it stored nothing, and machines would only fail minutes
    // later.
    let database = |path: &Path| path.extension().is_some_and(|extension| extension == "db");
    ensure!(
        tree::list(store)?.iter().any(|(path, _)| database(path)),
        "containerd wrote no database in {}",
        store.display()
    );
    Ok(())
}
