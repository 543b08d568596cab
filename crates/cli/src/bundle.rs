//! `kubectl guestcluster bundle`: one archive for a bug report.

mod collect;
mod fields;
mod redact;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use guestcluster_runtime::clock::now;

use crate::connection::Connection;
use crate::guests::object_name;
use crate::output;

/// Write an archive for a bug report: versions, describe, map, check, objects, events and logs.
///
/// It reads no Secret, and copies only listed fields: no file, command, flag value or proxy. Names and
/// addresses stay. The guest may be down. What you may not read is listed in missing.yaml.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,

    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,

    /// The new archive; default: NAME-bundle-TIME.tar.gz.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let stem = format!(
        "{}-bundle-{}",
        options.name,
        now().strftime("%Y%m%d-%H%M%S")
    );
    let path = options
        .file
        .clone()
        .unwrap_or_else(|| format!("{stem}.tar.gz").into());
    let shown = path.display();
    ensure!(!path.exists(), "{shown} exists: choose another --file");
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    let files = Box::pin(collect::files(&client, namespace, &options.name)).await?;
    let save = || -> Result<()> {
        let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        archive(&file, &stem, &files)?;
        file.persist_noclobber(&path)?;
        Ok(())
    };
    save().with_context(|| format!("cannot write {shown}"))?;
    output::write(&format!(
        "Wrote {shown}. It has the names and addresses of hosts and machines, so read it before you publish it.\n"
    ))
}

fn archive(file: impl Write, dir: &str, files: &collect::Files) -> Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len().try_into()?);
        header.set_mode(0o644);
        header.set_mtime(now().as_second().try_into()?);
        archive.append_data(&mut header, format!("{dir}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}
