//! Lists, measures and hashes directory trees.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use ring::digest::{Context as Sha256, SHA256};

use crate::cache::to_hex;

/// Lists a tree as sorted relative paths, without following symlinks.
pub(super) fn list(root: &Path) -> Result<Vec<(PathBuf, Metadata)>> {
    let mut found = Vec::new();
    let mut dirs = vec![PathBuf::new()];
    while let Some(dir) = dirs.pop() {
        let path = root.join(&dir);
        for entry in fs::read_dir(&path).with_context(|| format!("list {}", path.display()))? {
            let entry = entry?;
            let (relative, metadata) = (dir.join(entry.file_name()), entry.metadata()?);
            if metadata.is_dir() {
                dirs.push(relative.clone());
            }
            found.push((relative, metadata));
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(found)
}

/// Returns the total size of a tree's files in bytes.
pub(super) fn size(root: &Path) -> Result<u64> {
    let files = list(root)?;
    Ok(files
        .iter()
        .filter(|(_, metadata)| metadata.is_file())
        .map(|(_, metadata)| metadata.len())
        .sum())
}

/// Describes each entry on one line: mode, digest or link target, and path. Timestamps are ignored.
pub(crate) fn describe(root: &Path) -> Result<String> {
    let line = |(path, metadata): (PathBuf, Metadata)| {
        let full = root.join(&path);
        let content = if metadata.is_symlink() {
            fs::read_link(&full)?.display().to_string()
        } else if metadata.is_file() {
            digest(&full)?
        } else {
            "folder".to_owned()
        };
        let mode = metadata.permissions().mode();
        Ok(format!("{mode:o} {content} {}\n", path.display()))
    };
    list(root)?.into_iter().map(line).collect()
}

/// Returns a file's SHA-256 in hexadecimal.
pub(super) fn digest(file: &Path) -> Result<String> {
    let mut hasher = Hasher::new(io::sink());
    let mut content = File::open(file).with_context(|| format!("read {}", file.display()))?;
    io::copy(&mut content, &mut hasher)?;
    Ok(hasher.finish().digest)
}

/// A writer that hashes and counts the bytes passing through it.
pub(super) struct Hasher<W> {
    inner: W,
    digest: Sha256,
    size: u64,
}

/// The result of a [`Hasher`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hashed {
    /// SHA-256 in hexadecimal.
    pub(super) digest: String,
    /// Bytes.
    pub(super) size: u64,
}

impl<W: Write> Hasher<W> {
    /// Wraps `inner`.
    pub(super) fn new(inner: W) -> Self {
        Self {
            inner,
            digest: Sha256::new(&SHA256),
            size: 0,
        }
    }

    /// Returns the digest and size.
    pub(super) fn finish(self) -> Hashed {
        Hashed {
            digest: to_hex(self.digest.finish().as_ref()),
            size: self.size,
        }
    }
}

impl<W: Write> Write for Hasher<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.digest.update(&bytes[..written]);
        self.size += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_mode_content_and_path() {
        let root = std::env::temp_dir().join(format!("guestcluster-tree-{}", std::process::id()));
        fs::create_dir_all(root.join("sub")).unwrap();
        fs::write(root.join("sub/file"), "abc").unwrap();
        std::os::unix::fs::symlink("file", root.join("sub/link")).unwrap();
        let described = describe(&root).unwrap();
        let lines: Vec<&str> = described.lines().collect();
        assert_eq!(lines.len(), 3);
        assert!(lines[0].ends_with("folder sub"));
        assert!(lines[1].ends_with(
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad sub/file"
        ));
        assert!(lines[2].ends_with("file sub/link"));
        assert_eq!(size(&root).unwrap(), 3);
        fs::remove_dir_all(root).unwrap();
    }
}
