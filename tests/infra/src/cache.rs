//! Build cache with one directory per key.
//!
//! Entries are published atomically: an interrupted build leaves only a temporary directory, which
//! the next build removes. Concurrent runs build an entry once. Keys must cover every input, and
//! finished entries must not be modified.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use guestcluster_preflight::{CACHE_VARIABLE, cache_dir};
use ring::digest::{Context as Sha256, SHA256};

use crate::progress::Progress;

/// A build cache shared between runs and checkouts.
#[derive(Clone, Debug)]
pub struct Cache {
    root: PathBuf,
}

impl Cache {
    /// Opens `$GUESTCLUSTER_CACHE`, or `~/.cache/guestcluster` by default.
    pub fn open() -> Result<Self> {
        let root = cache_dir().with_context(|| {
            format!("no home directory: set {CACHE_VARIABLE} to a directory for the build cache")
        })?;
        Ok(Self::at(root))
    }

    /// Opens a cache at `root`.
    pub fn at(root: PathBuf) -> Self {
        Self { root }
    }

    /// Returns the directory `kind/key`, building it if it is missing.
    ///
    /// `build` fills an empty directory, which is published on success.
    pub fn ensure(
        &self,
        kind: &str,
        key: &Key,
        progress: &Progress,
        build: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let parent = self.root.join(kind);
        let finished = parent.join(&key.0);
        if finished.is_dir() {
            return Ok(finished);
        }
        fs::create_dir_all(&parent).with_context(|| format!("create {}", parent.display()))?;
        // The lock file is never removed: removing it would let two runs lock two files of the same name.
        let _lock = lock(&parent.join(format!(".{key}.lock")), progress)?;
        if finished.is_dir() {
            return Ok(finished);
        }
        let partial = parent.join(format!(".{key}.partial"));
        remove_dir_if_exists(&partial)?;
        fs::create_dir(&partial).with_context(|| format!("create {}", partial.display()))?;
        build(&partial)?;
        fs::rename(&partial, &finished)
            .with_context(|| format!("finish {}", finished.display()))?;
        Ok(finished)
    }
}

/// Digest that identifies a cache entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key(String);

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Computes a [`Key`] from everything that a build depends on.
pub struct KeyBuilder(Sha256);

impl Default for KeyBuilder {
    fn default() -> Self {
        Self(Sha256::new(&SHA256))
    }
}

impl KeyBuilder {
    /// Adds an input. Name and value are length-prefixed to keep the encoding unambiguous.
    #[must_use]
    pub fn input(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        for part in [name.as_bytes(), value.as_ref()] {
            self.0.update(&(part.len() as u64).to_be_bytes());
            self.0.update(part);
        }
        self
    }

    /// Returns the digest truncated to 16 hex digits, which is enough for a small cache.
    pub fn key(self) -> Key {
        let mut key = self.digest();
        key.truncate(16);
        Key(key)
    }

    /// Returns the full digest in hex.
    pub fn digest(self) -> String {
        to_hex(self.0.finish().as_ref())
    }
}

/// Encodes bytes as lower-case hex.
pub fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        text.push(hex_digit(byte >> 4));
        text.push(hex_digit(byte & 15));
        text
    })
}

fn hex_digit(value: u8) -> char {
    char::from_digit(u32::from(value), 16).unwrap_or_default()
}

/// Removes a directory recursively, if it exists.
pub fn remove_dir_if_exists(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

/// Takes a file lock, which is released on close or when the process dies.
fn lock(path: &Path, progress: &Progress) -> Result<File> {
    let describe = || format!("lock {}", path.display());
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .with_context(describe)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let step = progress.step("wait for a concurrent build");
            file.lock().with_context(describe)?;
            step.done("");
        }
        Err(TryLockError::Error(error)) => return Err(error).with_context(describe),
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let dir =
            std::env::temp_dir().join(format!("guestcluster-cache-{name}-{}", std::process::id()));
        remove_dir_if_exists(&dir).unwrap();
        dir
    }

    fn key(value: &str) -> Key {
        KeyBuilder::default().input("value", value).key()
    }

    #[test]
    fn builds_entry_once() {
        let root = scratch("once");
        let cache = Cache::at(root.clone());
        let mut builds = 0;
        for _ in 0..2 {
            let dir = cache
                .ensure("things", &key("a"), &Progress::plain(), |dir| {
                    builds += 1;
                    Ok(fs::write(dir.join("file"), "content")?)
                })
                .unwrap();
            assert!(dir.join("file").is_file());
        }
        assert_eq!(builds, 1);
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn failed_build_is_not_published() {
        let root = scratch("failed");
        let cache = Cache::at(root.clone());
        let failed = cache.ensure("things", &key("a"), &Progress::plain(), |dir| {
            fs::write(dir.join("half"), "")?;
            anyhow::bail!("power cut")
        });
        assert!(failed.is_err());
        let dir = cache
            .ensure("things", &key("a"), &Progress::plain(), |dir| {
                assert!(
                    fs::read_dir(dir)?.next().is_none(),
                    "the next build must start in an empty directory"
                );
                Ok(())
            })
            .unwrap();
        assert!(!dir.join("half").exists());
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn concurrent_runs_build_once() {
        let root = scratch("twice");
        let builds = std::sync::atomic::AtomicU32::new(0);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    Cache::at(root.clone())
                        .ensure("things", &key("a"), &Progress::plain(), |_| {
                            builds.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                            std::thread::sleep(std::time::Duration::from_millis(50));
                            Ok(())
                        })
                        .unwrap();
                });
            }
        });
        assert_eq!(builds.into_inner(), 1);
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn key_encoding_is_unambiguous() {
        let first = KeyBuilder::default().input("a", "bc").key();
        let second = KeyBuilder::default().input("ab", "c").key();
        assert_ne!(first, second);
        assert_eq!(first.to_string().len(), 16);
    }
}
