//! Moves an encrypted file between a Pod and the plugin, through the API server's proxy.
//!
//! Requests name the file's digest, so other clients get no answer.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::{Error, Hashed, Store};

/// The size of each request of an upload but the last.
pub const PART_BYTES: u64 = 8 << 20;
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const BODY_TIMEOUT: Duration = Duration::from_secs(120);

/// Sends a file to the first client of `GET /<sha256>`, which detects a short transfer by that digest.
pub fn serve_once(listener: &TcpListener, sha256: &str, mut file: impl Read) -> Result<(), Error> {
    let mut stream = accept(listener, &format!("GET /{sha256}"))?.into_inner();
    stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Type: application/octet-stream\r\n\r\n")?;
    io::copy(&mut file, &mut stream)?;
    Ok(())
}

/// Stores the bodies of `PUT /<sha256>/<offset>` as one file, unless its digest differs.
pub fn receive(
    listener: &TcpListener,
    (sha256, size): (&str, u64),
    store: &Store,
    file: &str,
) -> Result<(), Error> {
    store.put(file, |output| {
        let mut output = Hashed::new(output);
        while output.size() < size {
            let mut stream = accept(listener, &format!("PUT /{sha256}/{}", output.size()))?;
            let length = PART_BYTES.min(size - output.size());
            if io::copy(&mut stream.by_ref().take(length), &mut output)? < length {
                return Err(io::Error::other("the upload was interrupted").into());
            }
            stream
                .get_mut()
                .write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")?;
        }
        if output.sha256() != sha256 {
            return Err(Error::Damaged("it changed during the upload".to_owned()));
        }
        Ok(())
    })
}

/// Waits for a request, and returns its connection at the start of the body.
fn accept(listener: &TcpListener, request: &str) -> io::Result<BufReader<TcpStream>> {
    let expected = format!("{request} HTTP/1.1");
    loop {
        let mut stream = BufReader::new(listener.accept()?.0);
        stream.get_ref().set_read_timeout(Some(HEAD_TIMEOUT))?;
        if request_line(&mut stream).as_ref() == Some(&expected) {
            stream.get_ref().set_read_timeout(Some(BODY_TIMEOUT))?;
            return Ok(stream);
        }
    }
}

/// Also consumes the headers, because closing a socket with unread data resets it.
pub(crate) fn request_line(stream: impl BufRead) -> Option<String> {
    let mut lines = stream.take(64 << 10).lines().map_while(Result::ok);
    let first = lines.next()?;
    lines.any(|line| line.is_empty()).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Announces one content, sends another, and returns what is stored.
    fn upload(announced: &[u8], sent: &[u8]) -> Result<Vec<u8>, String> {
        let mut digest = Hashed::new(io::sink());
        digest.write_all(announced).unwrap();
        let (dir, sha256) = (tempfile::tempdir().unwrap(), digest.sha256());
        let (store, listener) = (
            Store::directory(dir.path()),
            TcpListener::bind("127.0.0.1:0").unwrap(),
        );
        let put = |path: &str, body: &[u8]| {
            let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            write!(stream, "PUT /{path} HTTP/1.1\r\nHost: pod\r\n\r\n").unwrap();
            stream.write_all(body).unwrap();
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            stream.read_to_end(&mut Vec::new()).unwrap();
        };
        let result = std::thread::scope(|scope| {
            let server =
                scope.spawn(|| receive(&listener, (&sha256, digest.size()), &store, "file"));
            put("stranger/0", b"");
            for (index, part) in (0..).zip(sent.chunks(PART_BYTES.try_into().unwrap())) {
                put(&format!("{sha256}/{}", index * PART_BYTES), part);
            }
            server.join().unwrap()
        });
        assert_eq!(
            dir.path().read_dir().unwrap().count(),
            usize::from(result.is_ok())
        );
        result.map_err(|error| error.to_string())?;
        Ok(std::fs::read(dir.path().join("file")).unwrap())
    }

    #[test]
    fn stores_a_whole_upload_or_nothing() {
        let content: Vec<u8> = (0..=250).cycle().take(9 << 20).collect();
        assert!(upload(&content, &content).unwrap() == content);
        assert!(upload(b"abc", b"abd").unwrap_err().contains("changed"));
        assert!(upload(b"abc", b"ab").unwrap_err().contains("interrupted"));
    }
}
