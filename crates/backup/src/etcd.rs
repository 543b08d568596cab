//! Reads one etcd member through its JSON gateway.

use std::io::{self, BufRead, BufReader, Cursor, Read, Write};
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::release::Release;
use guestcluster_external_apis::etcd as gateway;
use reqwest::blocking::Client;
use ring::digest::SHA256_OUTPUT_LEN;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::transport::{Body, direct_client, root_cause};
use crate::{Error, Hashed, failed, read_text};

const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// etcd sends 32 KiB of the snapshot per line.
const MAX_LINE_BYTES: u64 = 4 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// Client credentials in PEM.
pub struct Tls {
    /// The etcd CA.
    pub ca: Vec<u8>,
    /// The client certificate.
    pub certificate: Vec<u8>,
    /// Its private key.
    pub key: Vec<u8>,
}

impl Tls {
    /// Reads `ca.crt`, `tls.crt` and `tls.key` from a directory.
    pub fn read(dir: &Path) -> Result<Self, Error> {
        let read = |name| read_text(&dir.join(name)).map(String::into_bytes);
        Ok(Self {
            ca: read("ca.crt")?,
            certificate: read("tls.crt")?,
            key: read("tls.key")?,
        })
    }
}

/// A member's view of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Release, such as `3.6.5`.
    pub version: String,
    /// The revision that the member has applied.
    pub revision: i64,
    /// Why the member's data may be stale or wrong.
    pub problem: Option<&'static str>,
}

impl Status {
    fn parse(response: &Value) -> Option<Self> {
        let status = gateway::Status::deserialize(response).ok()?;
        // The guest controls this text, and it becomes an image tag.
        let release = Release::parse(status.version.as_ref()?)?;
        let [Ok(major), Ok(minor), Ok(patch)] =
            [release.major, release.minor, release.patch?].map(u16::try_from)
        else {
            return None;
        };
        let corrupt = (status.header.member_id?, "CORRUPT");
        let problem = if status.leader.is_none() {
            Some("it has no leader")
        } else if status.is_learner {
            Some("it is a learner")
        } else {
            status
                .alarms()
                .any(|alarm| alarm == corrupt)
                .then_some("it has a CORRUPT alarm")
        };
        Some(Self {
            version: format!("{major}.{minor}.{patch}"),
            revision: status.header.revision.unwrap_or(0).try_into().ok()?,
            problem,
        })
    }
}

/// A client for one member.
pub struct Member {
    client: Client,
    url: String,
}

impl Member {
    /// Creates a client, which connects lazily.
    pub fn new(url: &str, tls: Option<&Tls>) -> Result<Self, Error> {
        let identity = tls.map(|tls| (&*tls.certificate, &*tls.key));
        Ok(Self {
            client: direct_client(tls.map(|tls| &*tls.ca), identity)?,
            url: url.to_owned(),
        })
    }

    /// Returns the member's status. Needs no leader.
    pub fn status(&self) -> Result<Status, Error> {
        let body = self.post(gateway::STATUS_PATH, &json!({}), Some(STATUS_TIMEOUT))?;
        let status = Status::parse(&parse(body)?);
        Ok(status.ok_or_else(|| io::Error::other("etcd returned an invalid status"))?)
    }

    /// Returns the status of a healthy member that has applied all earlier writes.
    pub(crate) fn healthy_status(&self) -> Result<Status, Error> {
        if let Some(problem) = self.status()?.problem {
            return Err(io::Error::other(problem).into());
        }
        // A linearizable read waits until the member has caught up with the leader.
        self.call("/v3/kv/range", &json!({ "key": STANDARD.encode("health") }))?;
        self.status()
    }

    /// Starts a snapshot. Needs no leader.
    pub fn snapshot(&self) -> Result<Snapshot, Error> {
        let body = self.post("/v3/maintenance/snapshot", &json!({}), None)?;
        Ok(Snapshot::new(Box::new(BufReader::with_capacity(
            BUFFER_BYTES,
            body,
        )))?)
    }

    pub(crate) fn call(&self, path: &str, request: &Value) -> io::Result<Value> {
        parse(self.post(path, request, None)?)
    }

    /// `limit` covers the whole response.
    fn post(&self, path: &str, request: &Value, limit: Option<Duration>) -> io::Result<Body> {
        let url = format!("{}{path}", self.url);
        let mut request = self.client.post(&url).body(request.to_string());
        if let Some(limit) = limit {
            request = request.timeout(limit);
        }
        let response = request.send().map_err(|error| root_cause(&error));
        let response = response.map_err(failed(format!("reach etcd at {}", self.url)))?;
        if !response.status().is_success() {
            return Err(io::Error::other(format!(
                "{url} returned {}",
                response.status()
            )));
        }
        Ok(Body(response))
    }
}

fn parse(body: Body) -> io::Result<Value> {
    serde_json::from_str(&body.text()?).map_err(failed("parse etcd's response"))
}

/// A snapshot file: the database followed by its SHA-256. Reading fails unless the two match.
pub struct Snapshot {
    /// Size of the file in bytes.
    pub size: u64,
    lines: Box<dyn BufRead + Send>,
    blob: Cursor<Vec<u8>>,
    received: Hashed<io::Sink>,
}

impl Snapshot {
    fn new(mut lines: Box<dyn BufRead + Send>) -> io::Result<Self> {
        let (blob, remaining) = next_blob(&mut lines).map_err(failed("start the snapshot"))?;
        let mut received = Hashed::new(io::sink());
        received.write_all(&blob)?;
        Ok(Self {
            size: remaining.saturating_add((blob.len() + SHA256_OUTPUT_LEN) as u64),
            lines,
            blob: Cursor::new(blob),
            received,
        })
    }

    fn receive(&mut self) -> io::Result<()> {
        let (blob, _) = next_blob(&mut self.lines)?;
        let database_left = self.size - self.received.size() - SHA256_OUTPUT_LEN as u64;
        let is_valid = match database_left {
            0 => blob == self.received.digest().as_ref(),
            left => blob.len() as u64 <= left,
        };
        if !is_valid {
            return Err(io::Error::other("the data does not match etcd's digest"));
        }
        self.received.write_all(&blob)?;
        self.blob = Cursor::new(blob);
        Ok(())
    }
}

impl Read for Snapshot {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.blob.fill_buf()?.is_empty() && self.received.size() < self.size {
            self.receive().map_err(failed("read the snapshot"))?;
        }
        self.blob.read(buffer)
    }
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    result: Option<Chunk<'a>>,
    #[serde(default)]
    error: Value,
}

#[derive(Deserialize)]
struct Chunk<'a> {
    blob: &'a str,
    #[serde(default, deserialize_with = "gateway::integer")]
    remaining_bytes: u64,
}

/// Returns the next piece of the snapshot, and how many bytes of the database follow it.
fn next_blob(lines: &mut impl BufRead) -> io::Result<(Vec<u8>, u64)> {
    let mut text = Vec::new();
    lines.take(MAX_LINE_BYTES).read_until(b'\n', &mut text)?;
    let line: Line<'_> = serde_json::from_slice(&text)
        .map_err(|_| io::Error::other("etcd's response ended early"))?;
    let Some(chunk) = line.result else {
        return Err(io::Error::other(format!(
            "etcd reported {}",
            line.error["message"]
        )));
    };
    let blob = STANDARD.decode(chunk.blob).map_err(io::Error::other)?;
    Ok((blob, chunk.remaining_bytes))
}

#[cfg(test)]
mod tests {
    use ring::digest::{SHA256, digest};

    use super::*;

    fn read(blobs: &[&[u8]]) -> io::Result<Vec<u8>> {
        let mut lines = Vec::new();
        for blob in blobs {
            let chunk = json!({ "blob": STANDARD.encode(blob), "remaining_bytes": "2" });
            writeln!(lines, "{}", json!({ "result": chunk }))?;
        }
        let mut file = Vec::new();
        Snapshot::new(Box::new(Cursor::new(lines)))?.read_to_end(&mut file)?;
        Ok(file)
    }

    #[test]
    fn snapshot_must_end_with_matching_digest() {
        let sum = digest(&SHA256, b"abcd");
        let sum = sum.as_ref();
        assert_eq!(read(&[b"ab", b"cd", sum]).unwrap(), [b"abcd", sum].concat());
        let error = |blobs: &[&[u8]]| read(blobs).unwrap_err().to_string();
        assert!(error(&[b"ab", b"cd"]).contains("ended early"));
        assert!(error(&[b"ab", b"cx", sum]).contains("digest"));
        assert!(error(&[b"ab", sum]).contains("digest"));
    }

    #[test]
    fn status_reports_unhealthy_members() {
        let problem = |key: &str, value: Value| {
            let mut status =
                json!({ "header": { "member_id": "12" }, "version": "3.6.5", "leader": "7" });
            status[key] = value;
            Status::parse(&status).map(|status| status.problem.is_some())
        };
        assert_eq!(problem("leader", json!("0")), Some(true));
        assert_eq!(problem("isLearner", json!(true)), Some(true));
        assert_eq!(
            problem("errors", json!(["memberID:12 alarm:CORRUPT "])),
            Some(true)
        );
        assert_eq!(
            problem("errors", json!(["memberID:123 alarm:CORRUPT "])),
            Some(false)
        );
        assert_eq!(
            problem("errors", json!(["memberID:12 alarm:NOSPACE "])),
            Some(false)
        );
        assert_eq!(problem("version", json!("latest")), None);
    }
}
