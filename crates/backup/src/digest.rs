//! SHA-256 of a stream.

use std::fmt::Write as _;
use std::io::{self, Read, Write};

use ring::digest::{Context, Digest, SHA256};

/// A reader or writer that hashes and counts the bytes passing through.
pub struct Hashed<T> {
    inner: T,
    context: Context,
    size: u64,
    /// The inner stream's last error, which the layers above would blur with their own.
    pub(crate) failure: Option<String>,
}

impl<T> Hashed<T> {
    /// Wraps a stream.
    pub fn new(inner: T) -> Self {
        Self {
            inner,
            context: Context::new(&SHA256),
            size: 0,
            failure: None,
        }
    }

    /// Returns the number of bytes so far.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the digest so far, in hexadecimal.
    pub fn sha256(&self) -> String {
        let mut text = String::new();
        for byte in self.digest().as_ref() {
            // Writing to a String cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        text
    }

    pub(crate) fn digest(&self) -> Digest {
        self.context.clone().finish()
    }

    fn record(&mut self, buffer: &[u8], result: io::Result<usize>) -> io::Result<usize> {
        let count = result.inspect_err(|error| self.failure = Some(error.to_string()))?;
        self.context.update(&buffer[..count]);
        self.size += count as u64;
        Ok(count)
    }
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let result = self.inner.read(buffer);
        self.record(buffer, result)
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let result = self.inner.write(buffer);
        self.record(buffer, result)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
