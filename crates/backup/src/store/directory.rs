//! Backups in a directory, such as a mounted PVC.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use guestcluster_api::backup::FILE_SUFFIX;

use super::{Backend, StoredFile, Upload};
use crate::failed;

const PARTIAL_SUFFIX: &str = ".partial";
const WRITE: &str = "write to the backup volume";

pub(super) struct Directory(pub PathBuf);

impl Backend for Directory {
    fn create(&self, file: &str) -> io::Result<Box<dyn Upload + '_>> {
        let (path, partial) = (
            self.0.join(file),
            self.0.join(format!("{file}{PARTIAL_SUFFIX}")),
        );
        prepare(path.parent().unwrap_or(&self.0)).map_err(failed(WRITE))?;
        let file = File::create(&partial).map_err(failed(WRITE))?;
        Ok(Box::new(Staged {
            root: &self.0,
            file,
            partial,
            path,
        }))
    }

    fn get(&self, file: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(
            File::open(self.0.join(file)).map_err(failed(format!("open {file}")))?,
        ))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<StoredFile>> {
        let mut files = Vec::new();
        let entries = match fs::read_dir(self.0.join(dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(files),
            entries => entries.map_err(failed(format!("list /{dir}")))?,
        };
        for entry in entries {
            let entry = entry?;
            let (file, metadata) = (
                format!("{dir}{}", entry.file_name().display()),
                entry.metadata()?,
            );
            if metadata.is_file() {
                files.push(StoredFile {
                    file,
                    size: metadata.len(),
                });
            } else if metadata.is_dir() && file != "lost+found" {
                files.extend(self.list(&format!("{file}/"))?);
            }
        }
        Ok(files)
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        match fs::remove_file(self.0.join(file)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(failed(format!("delete {file}"))),
        }
    }
}

/// Creates a guest's directory and removes what killed backups left. A guest has one writer at a time.
fn prepare(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    let suffix = format!("{FILE_SUFFIX}{PARTIAL_SUFFIX}");
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(&suffix) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

struct Staged<'a> {
    root: &'a Path,
    file: File,
    partial: PathBuf,
    path: PathBuf,
}

impl Write for Staged<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.file.write(buffer).map_err(failed(WRITE))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Staged<'_> {
    fn commit(&mut self) -> io::Result<()> {
        self.file.sync_all().map_err(failed(WRITE))?;
        fs::rename(&self.partial, &self.path).map_err(failed(WRITE))?;
        // The name must survive a power loss before retention deletes an older backup.
        let mut dirs = self
            .path
            .ancestors()
            .skip(1)
            .take_while(|dir| dir.starts_with(self.root));
        dirs.try_for_each(|dir| File::open(dir)?.sync_all())
            .map_err(failed(WRITE))
    }

    fn abort(&mut self) -> io::Result<()> {
        fs::remove_file(&self.partial)
    }
}
