//! Updates a kubeconfig file atomically, under kubectl's lock.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tempfile::NamedTempFile;

use super::merge::Access;
use super::text::Text;
use crate::output;

/// Merges into the file that has the guest, or else the first that exists. Returns that file and
/// the context's name.
pub fn merge<'a>(files: &'a [PathBuf], access: &Access) -> Result<(&'a Path, String)> {
    let mut configs = Vec::new();
    for file in files {
        configs.push(
            read(file)
                .with_context(|| format!("cannot read {}", file.display()))?
                .value,
        );
    }
    let index = configs.iter().position(|config| access.is_in(config));
    let index = index.or_else(|| files.iter().position(|file| file.exists()));
    let file = files
        .get(index.unwrap_or_default())
        .context("no kubeconfig file: use --merge-into")?;
    let context = update(file, access, &configs)
        .with_context(|| format!("{} was not changed", file.display()))?;
    Ok((file, context))
}

fn read(file: &Path) -> Result<Text> {
    match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Text::parse(String::new()),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            bail!("unsupported encoding: save the file as UTF-8")
        }
        result => Text::parse(result?),
    }
}

fn update(file: &Path, access: &Access, others: &[Value]) -> Result<String> {
    // Replacing a symbolic link would detach it from its target.
    let target = if file.is_symlink() {
        file.canonicalize()?
    } else {
        std::path::absolute(file)?
    };
    let directory = target.parent().context("not a file")?;
    fs::create_dir_all(directory)?;
    let _lock = Lock::acquire(file)?;
    let mut text = read(file)?;
    if text.source.trim().is_empty() && others.iter().all(Value::is_null) {
        text = Text::parse(output::yaml(&access.document())?)?;
    }
    let context = access.merge(&mut text, others)?;
    let mut new = NamedTempFile::new_in(directory)?;
    if target.exists() {
        let old = target.metadata()?;
        ensure!(
            old.is_file() && !old.permissions().readonly(),
            "it is read-only, or not a regular file"
        );
        #[cfg(unix)]
        fchown(&new, Some(old.uid()), Some(old.gid())).context("cannot keep its owner")?;
        // A temporary file has mode 600.
        if !access.has_key() {
            new.as_file().set_permissions(old.permissions())?;
        }
    }
    new.write_all(text.source.as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(&target)?;
    Ok(context)
}

/// The file `<kubeconfig>.lock`, which client-go creates while it writes.
struct Lock(PathBuf);

impl Lock {
    fn acquire(file: &Path) -> Result<Self> {
        let mut path = file.to_owned();
        path.as_mut_os_string().push(".lock");
        match File::create_new(&path) {
            Ok(_) => Ok(Self(path)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => bail!(
                "another program is writing to it: retry, or delete {}",
                path.display()
            ),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // The next run explains a leftover lock.
        let _ = fs::remove_file(&self.0);
    }
}
