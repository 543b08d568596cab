//! Backup destinations.

mod directory;
mod s3;
mod s3_failure;

use std::io::{self, Read, Write};
use std::path::PathBuf;

use guestcluster_api::backup::{FILE_SUFFIX, S3Destination};

use crate::Error;
pub use s3::{S3Credentials, S3Options};

/// A backup file in a store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredFile {
    /// Path relative to the store's root.
    pub file: String,
    /// Size in bytes.
    pub size: u64,
}

trait Backend: Send + Sync {
    fn create(&self, file: &str) -> io::Result<Box<dyn Upload + '_>>;
    fn get(&self, file: &str) -> io::Result<Box<dyn Read + Send>>;
    /// `dir` is empty or ends with a slash.
    fn list(&self, dir: &str) -> io::Result<Vec<StoredFile>>;
    fn delete(&self, file: &str) -> io::Result<()>;
}

/// A file that readers cannot see until it is committed.
trait Upload: Write {
    fn commit(&mut self) -> io::Result<()>;
    fn abort(&mut self) -> io::Result<()>;
}

/// A directory or an S3 bucket.
pub struct Store(Box<dyn Backend>);

impl Store {
    /// Opens a directory.
    pub fn directory(root: impl Into<PathBuf>) -> Self {
        Self(Box::new(directory::Directory(root.into())))
    }

    /// Opens a bucket, without contacting it.
    pub fn s3(
        destination: &S3Destination,
        credentials: &S3Credentials,
        options: &S3Options,
    ) -> Result<Self, Error> {
        let bucket = s3::S3::new(destination, credentials, options)?;
        Ok(Self(Box::new(bucket)))
    }

    /// Stores what `write` writes, or nothing if it fails.
    pub fn put<T>(
        &self,
        file: &str,
        write: impl FnOnce(&mut dyn Write) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut upload = self.0.create(checked(file)?)?;
        let result = write(&mut upload).and_then(|value| Ok(upload.commit().map(|()| value)?));
        if result.is_err() {
            // The first error explains more.
            let _ = upload.abort();
        }
        result
    }

    /// Streams a file.
    pub fn get(&self, file: &str) -> Result<Box<dyn Read + Send>, Error> {
        Ok(self.0.get(checked(file)?)?)
    }

    /// Lists the backups under `dir`, which may be empty. Each guest's are sorted oldest first.
    pub fn list(&self, dir: &str) -> Result<Vec<StoredFile>, Error> {
        let mut files = self.0.list(&with_slash(checked(dir)?))?;
        files.retain(|stored| stored.file.ends_with(FILE_SUFFIX));
        files.sort();
        Ok(files)
    }

    /// Deletes a file. Succeeds if it does not exist.
    pub fn delete(&self, file: &str) -> Result<(), Error> {
        Ok(self.0.delete(checked(file)?)?)
    }
}

fn checked(path: &str) -> io::Result<&str> {
    if path.starts_with('/') || path.split('/').any(|segment| segment == "..") {
        return Err(io::Error::other(format!(
            "{path} is outside the destination"
        )));
    }
    Ok(path)
}

fn with_slash(dir: &str) -> String {
    match dir.trim_matches('/') {
        "" => String::new(),
        dir => format!("{dir}/"),
    }
}
