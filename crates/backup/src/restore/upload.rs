//! Receives the database of a surviving member whose etcd does not answer.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;

use super::{BUFFER_BYTES, UNKNOWN_REVISION, accept, commit, saved_revision, server_config};
use crate::archive::SNAPSHOT;
use crate::etcd::Tls;
use crate::{Error, Hashed, failed};

const MAX_HEADER_BYTES: u64 = 64 << 10;
/// Bytes 16 to 19 of a bbolt file.
const MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();

/// Stores the first complete `PUT /db` as the snapshot in `dir`, unless an earlier Pod has one.
/// Returns its revision. Clients need a certificate from the etcd CA.
pub fn receive(
    connections: impl Iterator<Item = TcpStream>,
    tls: &Tls,
    dir: &Path,
) -> Result<i64, Error> {
    if let Some(revision) = saved_revision(dir) {
        return Ok(revision);
    }
    let config = Arc::new(server_config(tls).map_err(failed("configure TLS"))?);
    for stream in connections {
        match store(stream, &config, dir) {
            Ok(()) => return Ok(UNKNOWN_REVISION),
            Err(error @ Error::Damaged(_)) => return Err(error),
            Err(Error::Io(error)) if error.kind() == io::ErrorKind::StorageFull => {
                return Err(error.into());
            }
            // The client tries again.
            Err(_) => {}
        }
    }
    Err(io::Error::other("no machine sent its database").into())
}

fn store(stream: TcpStream, config: &Arc<ServerConfig>, dir: &Path) -> Result<(), Error> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, accept(stream, config)?);
    let size = upload_size(&mut input).ok_or(io::Error::from(io::ErrorKind::InvalidData))?;
    let file = File::create(dir.join(SNAPSHOT))?;
    let (mut body, mut output) = (input.by_ref().take(size), Hashed::new(&file));
    let mut start = [0; 20];
    body.read_exact(&mut start)?;
    if !start.ends_with(&MAGIC) {
        return Err(Error::Damaged(
            "the member's file is not an etcd database".to_owned(),
        ));
    }
    output.write_all(&start)?;
    io::copy(&mut body, &mut output)?;
    if output.size() != size {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    // A snapshot is the database followed by its digest.
    (&file).write_all(output.digest().as_ref())?;
    commit(&file, UNKNOWN_REVISION, dir)?;
    let mut stream = input.into_inner();
    // The database is stored, whether or not the client hears of it.
    let _ = stream
        .write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
        .and_then(|()| stream.flush());
    Ok(())
}

/// Reads the head of a request, and returns the size of its body if it is an upload.
fn upload_size(input: impl BufRead) -> Option<u64> {
    let lines = input.take(MAX_HEADER_BYTES).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    head.first()?.strip_prefix("PUT /db ")?;
    head.iter().find_map(|line| {
        let line = line.to_ascii_lowercase();
        line.strip_prefix("content-length:")?.trim().parse().ok()
    })
}
