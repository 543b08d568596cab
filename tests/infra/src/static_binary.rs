//! Checks that a binary is statically linked, as a scratch image requires.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// Linkers place the ELF program headers at the start of the file.
const HEADER_BYTES: u64 = 64 * 1024;
/// The type of the program header that names a dynamic loader.
const PT_INTERP: u32 = 3;

/// Returns the absolute path of `binary`.
///
/// # Errors
/// Fails unless it is a static 64-bit ELF binary. In a Pod, a missing loader would be misreported
/// as a missing binary.
pub fn check(binary: &Path) -> anyhow::Result<PathBuf> {
    let absolute = std::fs::canonicalize(binary)
        .with_context(|| format!("binary {} not found", binary.display()))?;
    let mut head = Vec::new();
    File::open(&absolute)?
        .take(HEADER_BYTES)
        .read_to_end(&mut head)?;
    match needs_loader(&head) {
        Some(false) => Ok(absolute),
        Some(true) => anyhow::bail!(
            "{} needs a dynamic loader, which the operator's image does not have: link it statically",
            binary.display()
        ),
        None => anyhow::bail!("{} is not a 64-bit Linux binary", binary.display()),
    }
}

/// Returns whether the ELF headers name a dynamic loader, or `None` if `head` is not ELF.
fn needs_loader(head: &[u8]) -> Option<bool> {
    // The magic number, 64 bits, little endian.
    if !head.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let table = usize::try_from(u64::from_le_bytes(field(head, 0x20)?)).ok()?;
    let size = usize::from(u16::from_le_bytes(field(head, 0x36)?));
    let count = usize::from(u16::from_le_bytes(field(head, 0x38)?));
    let mut kinds = (0..count).map(|index| field(head, table + index * size));
    Some(kinds.any(|kind| kind.map(u32::from_le_bytes) == Some(PT_INTERP)))
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::{check, needs_loader};
    use std::path::Path;

    /// An ELF header with one program header of type `kind`.
    fn binary(kind: u32) -> Vec<u8> {
        let mut bytes = vec![0; 0x80];
        bytes[..6].copy_from_slice(b"\x7fELF\x02\x01");
        bytes[0x20] = 0x40;
        bytes[0x36] = 0x38;
        bytes[0x38] = 1;
        bytes[0x40..0x44].copy_from_slice(&kind.to_le_bytes());
        bytes
    }

    #[test]
    fn detects_interpreter_header() {
        assert_eq!(needs_loader(&binary(3)), Some(true));
        assert_eq!(needs_loader(&binary(1)), Some(false));
        assert_eq!(needs_loader(b"#!/bin/sh"), None);
    }

    #[test]
    fn rejects_dynamic_binary() {
        let error = check(Path::new("/proc/self/exe")).unwrap_err().to_string();
        assert!(error.contains("link it statically"), "{error}");
    }
}
