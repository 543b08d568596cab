//! Subcommands that the operator runs in Pods of its own image. They are not a stable interface.

use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use flate2::read::GzDecoder;
use guestcluster_api::PodFailure;
use guestcluster_api::backup::{BackupLocation, Earlier, IDENTITY_KEY, mounts};
use guestcluster_api::restore::{KEY_DIGESTS, READY_PORT, SNAPSHOT_PORT, SnapshotTask};
use guestcluster_backup::archive::{Header, Manifest, RESOURCES};
use guestcluster_backup::etcd::Tls;
use guestcluster_backup::task::{self, Source};
use guestcluster_backup::{Keys, Store, earlier, rehearsal, restore, transfer};
use guestcluster_planner::features::backup::pod::TRANSFER_PORT;
use guestcluster_runtime::clock::now;
use serde::de::DeserializeOwned;

const TERMINATION_LOG: &str = "/dev/termination-log";

/// The work of one container.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Take a backup.
    #[command(hide = true)]
    BackupSave(Box<Save>),
    /// Verify a backup and unpack it for a rehearsal.
    #[command(hide = true)]
    BackupFetch(KnownFile),
    /// Read the etcd of a rehearsal.
    #[command(hide = true)]
    BackupVerify {
        /// etcd's client URL.
        url: String,
    },
    /// Delete a backup's file.
    #[command(hide = true)]
    BackupDelete(File),
    /// Serve a backup's encrypted file once.
    #[command(hide = true)]
    BackupDownload(KnownFile),
    /// Store an encrypted file that the plugin sends.
    #[command(hide = true)]
    BackupUpload {
        /// Where to store it.
        #[command(flatten)]
        file: KnownFile,
        /// Its size in bytes.
        #[arg(long)]
        size: u64,
    },
    /// Copy a file, in an image that has no `cp`.
    #[command(hide = true)]
    Copy {
        /// The file.
        from: PathBuf,
        /// Its copy.
        to: PathBuf,
    },
    /// Verify the snapshot of a restore and serve it.
    #[command(hide = true)]
    ServeSnapshot {
        /// What to restore.
        #[arg(long, value_parser = json::<Box<SnapshotTask>>)]
        task: Box<SnapshotTask>,
    },
}

/// A backup file.
#[derive(Clone, Debug, Args)]
pub struct File {
    #[arg(long, value_parser = json::<BackupLocation>)]
    location: BackupLocation,
    #[arg(long, default_value = mounts::DESTINATION)]
    destination_dir: PathBuf,
}

impl File {
    fn store(&self) -> anyhow::Result<Store> {
        Ok(task::open_store(
            &self.location.destination,
            &self.destination_dir,
        )?)
    }
}

/// A backup file and its digest.
#[derive(Clone, Debug, Args)]
pub struct KnownFile {
    #[command(flatten)]
    file: File,
    #[arg(long)]
    sha256: String,
}

/// What to back up.
#[derive(Clone, Debug, Args)]
pub struct Save {
    #[command(flatten)]
    file: File,
    #[arg(long, value_parser = json::<Manifest>)]
    manifest: Manifest,
    /// `["MACHINE", "URL"]`, in order of preference.
    #[arg(long, required = true, value_parser = json::<(String, String)>)]
    member: Vec<(String, String)>,
    #[arg(long)]
    allow_unhealthy: bool,
    /// Describe this file instead.
    #[arg(long, value_parser = json::<Earlier>)]
    earlier: Option<Earlier>,
    #[arg(long, default_value = mounts::INPUT)]
    input_dir: PathBuf,
    #[arg(long, default_value = mounts::KEY)]
    key_dir: PathBuf,
}

pub(crate) fn json<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_str(text)
}

/// Runs a subcommand. Its result or error becomes the container's termination message.
pub fn run(command: Command) -> ExitCode {
    let (message, code) = match execute(command) {
        Ok(result) => (result, ExitCode::SUCCESS),
        Err(error) => {
            let failure = error
                .downcast_ref()
                .map_or(PodFailure::Other, guestcluster_backup::Error::failure);
            (format!("{error:#}"), ExitCode::from(failure as u8))
        }
    };
    println!("{message}");
    if Path::new(TERMINATION_LOG).exists()
        && let Err(error) = std::fs::write(TERMINATION_LOG, message)
    {
        eprintln!("cannot write {TERMINATION_LOG}: {error}");
        return ExitCode::FAILURE;
    }
    code
}

fn execute(command: Command) -> anyhow::Result<String> {
    let scratch = Path::new(mounts::SCRATCH);
    match command {
        Command::ServeSnapshot { task } => serve_snapshot(&task),
        Command::Copy { from, to } => {
            std::fs::copy(&from, to).with_context(|| format!("cannot copy {}", from.display()))?;
            Ok("Copied the file".to_owned())
        }
        Command::BackupSave(options) => save(*options),
        Command::BackupFetch(KnownFile { file, sha256 }) => {
            let keys = Keys::read(&Path::new(mounts::KEY).join(IDENTITY_KEY))?;
            rehearsal::fetch(
                file.store()?.get(&file.location.file)?,
                &keys,
                &sha256,
                scratch,
            )?;
            Ok("Verified the file".to_owned())
        }
        Command::BackupVerify { url } => Ok(rehearsal::verify(&url, scratch)?),
        Command::BackupDelete(file) => {
            file.store()?.delete(&file.location.file)?;
            Ok("Deleted the file".to_owned())
        }
        Command::BackupDownload(KnownFile { file, sha256 }) => {
            let content = file.store()?.get(&file.location.file)?;
            transfer::serve_once(&listen()?, &sha256, content)?;
            Ok("Sent the file".to_owned())
        }
        Command::BackupUpload {
            file: KnownFile { file, sha256 },
            size,
        } => {
            transfer::receive(
                &listen()?,
                (&sha256, size),
                &file.store()?,
                &file.location.file,
            )?;
            Ok("Stored the file".to_owned())
        }
    }
}

fn listen() -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv6Addr::UNSPECIFIED, TRANSFER_PORT))
        .or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, TRANSFER_PORT)))
}

fn serve_snapshot(task: &SnapshotTask) -> anyhow::Result<String> {
    let (input, scratch) = (Path::new(mounts::INPUT), Path::new(mounts::SCRATCH));
    let tls = Tls::read(input)?;
    let digests = json(&std::fs::read_to_string(input.join(KEY_DIGESTS))?)?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, SNAPSHOT_PORT))?;
    let connections = || listener.incoming().map_while(Result::ok);
    let revision = if task.from_disk {
        restore::receive(connections(), &tls, scratch)?
    } else {
        restore::fetch(task, &digests, &tls, scratch)?
    };
    // The open port makes the Pod ready, which tells the operator that the snapshot is verified.
    let ready = TcpListener::bind((Ipv4Addr::UNSPECIFIED, READY_PORT))?;
    std::thread::spawn(move || ready.incoming().for_each(drop));
    let bump = || restore::revision_bump(revision, now().as_second());
    restore::serve(connections(), &tls, scratch, &bump)?;
    anyhow::bail!("cannot accept connections")
}

fn save(options: Save) -> anyhow::Result<String> {
    let resources =
        std::fs::read(options.input_dir.join(RESOURCES)).context("cannot read the input")?;
    let header = Header {
        manifest: options.manifest,
        resources: if resources.starts_with(b"[") {
            serde_json::from_slice(&resources)?
        } else {
            serde_json::from_reader(std::io::BufReader::new(GzDecoder::new(&*resources)))?
        },
    };
    let source = Source {
        members: options.member,
        tls: Some(Tls::read(&options.input_dir)?),
        allow_unhealthy: options.allow_unhealthy,
    };
    let keys = Keys::read(&options.key_dir.join(IDENTITY_KEY))?;
    let (store, file) = (options.file.store()?, &options.file.location.file);
    if let Some(earlier) = options.earlier
        && let Some(result) = earlier::find(&store, &keys, file, earlier)?
    {
        return Ok(result.to_string());
    }
    let result = source.save(header, &keys, &store, file)?;
    Ok(serde_json::to_string(&result)?)
}
