//! `cargo xtask image`: builds the bootable node image.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Args;
use guestcluster_infra::node_image::{ImageFormat, REPOSITORY, bootable, oci};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::Release;

/// Writes a bootable node image as node.qcow2, and as the containerDisk OCI archive node.oci.tar. Needs root.
#[derive(Args)]
pub struct Options {
    /// Output directory.
    #[arg(long, value_name = "DIR", default_value = "target/image")]
    output: PathBuf,
    /// Image name recorded in the archive.
    #[arg(long, value_name = "NAME:TAG", default_value_t = format!("{REPOSITORY}:{}", Release::Current.version()))]
    reference: String,
}

/// Runs the subcommand.
pub fn run(Options { output, reference }: &Options) -> Result<ExitCode> {
    // Reject bad arguments before a build that can take minutes.
    oci::tag(reference)?;
    fs::create_dir_all(output).with_context(|| format!("cannot create {}", output.display()))?;
    let progress = Progress::detect();
    let ImageFormat::Qcow2(cached) = bootable::ensure(&progress)?.format else {
        bail!("the bootable node image is not a qcow2 disk");
    };
    let (disk, archive) = (
        output.join(bootable::DISK_FILE),
        output.join("node.oci.tar"),
    );
    let step = progress.step("write the containerDisk");
    let digest = bootable::write_container_disk(&archive, reference, &cached)?;
    // Not a hard link: booting the output would then modify the cache.
    fs::copy(cached, &disk).with_context(|| format!("cannot write {}", disk.display()))?;
    step.done(&digest);
    println!("disk: {}", disk.display());
    println!("containerDisk: {} ({reference})", archive.display());
    Ok(ExitCode::SUCCESS)
}
