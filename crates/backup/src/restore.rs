//! Fetches and verifies the snapshot of a restore, and serves it to the new machine.

#[cfg(test)]
mod tests;
mod upload;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::names;
use guestcluster_api::release::Release;
use guestcluster_api::restore::SnapshotTask;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::spec::GuestClusterSpec;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use crate::archive::{self, Header, SNAPSHOT};
use crate::etcd::{Member, Tls};
use crate::transport::certificates;
use crate::{Error, failed, task, transfer};
pub use upload::receive;

/// Written after the snapshot, so it marks that as complete.
const REVISION: &str = "revision";
/// The revision of a database that was received as a file.
const UNKNOWN_REVISION: i64 = -1;
/// More than etcd can write. Revisions stay below 2^53, which JSON clients need, until year 4800.
const REVISIONS_PER_SECOND: i64 = 100_000;
const BUFFER_BYTES: usize = 256 << 10;
const IO_TIMEOUT: Duration = Duration::from_secs(60);

/// The [`key_digest`]s that a backup must contain, by Secret name and data key. Those of several
/// generations are separated by spaces.
pub type KeyDigests = BTreeMap<String, BTreeMap<String, String>>;

/// Identifies a private key without revealing it.
pub fn key_digest(key: &[u8]) -> String {
    STANDARD.encode(ring::digest::digest(&ring::digest::SHA256, key))
}

/// Returns the GuestCluster in a backup.
pub fn saved_cluster(header: &Header) -> Result<GuestCluster, Error> {
    let saved = header
        .object("GuestCluster", &header.manifest.cluster)
        .cloned();
    serde_json::from_value(saved.unwrap_or_default())
        .map_err(|error| Error::Damaged(format!("its GuestCluster is invalid: {error}")))
}

/// Returns the spec that the guest in a backup ran. An edit that waited says nothing of its data.
pub(crate) fn saved_spec(saved: &GuestCluster) -> Cow<'_, GuestClusterSpec> {
    let revision =
        || serde_json::from_str(saved.status.as_ref()?.revision.as_ref()?.spec.as_ref()?).ok();
    revision()
        .map(Cow::Owned)
        .or_else(|| saved.effective_spec())
        .unwrap_or(Cow::Borrowed(&saved.spec))
}

/// Returns the highest ordinal that each pool has used.
pub fn last_ordinals(cluster: &GuestCluster) -> BTreeMap<String, u32> {
    let status = cluster.status.clone().unwrap_or_default();
    let workers = status
        .workers
        .into_iter()
        .map(|pool| (pool.name, pool.last_ordinal));
    workers
        .chain([(
            names::CONTROL_PLANE_POOL.to_owned(),
            status.control_plane.last_ordinal,
        )])
        .collect()
}

/// Stores the verified snapshot in `dir`, unless an earlier Pod has. Returns its revision.
pub fn fetch(
    task: &SnapshotTask,
    digests: &KeyDigests,
    tls: &Tls,
    dir: &Path,
) -> Result<i64, Error> {
    if let Some(revision) = saved_revision(dir) {
        return Ok(revision);
    }
    let file = File::create(dir.join(SNAPSHOT)).map_err(failed("store the snapshot"))?;
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, &file);
    if let Some(location) = &task.request.location {
        let (store, keys) = task::open(location)?;
        let input = store.get(&location.file)?;
        let header =
            archive::extract(input, &keys, task.request.sha256.as_deref(), &mut output)?.header;
        check(&header, task, digests).map_err(io::Error::other)?;
        return Ok(header.manifest.revision);
    }
    let url = task
        .member_url
        .as_ref()
        .ok_or_else(|| io::Error::other("the surviving member has no address"))?;
    let member = Member::new(url, Some(tls))?;
    let status = member
        .status()
        .map_err(|error| io::Error::other(crate::NoAnswer(error.to_string())))?;
    io::copy(&mut member.snapshot()?, &mut output)?;
    output.flush()?;
    commit(&file, status.revision, dir)?;
    Ok(status.revision)
}

fn saved_revision(dir: &Path) -> Option<i64> {
    fs::read_to_string(dir.join(REVISION)).ok()?.parse().ok()
}

/// Marks a snapshot as complete, once it would survive a power loss.
fn commit(snapshot: &File, revision: i64, dir: &Path) -> io::Result<()> {
    snapshot.sync_all()?;
    fs::write(dir.join(REVISION), revision.to_string())?;
    File::open(dir.join(REVISION))?.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Checks that the backup belongs to the guest and fits its spec.
fn check(header: &Header, task: &SnapshotTask, digests: &KeyDigests) -> Result<(), String> {
    let encryption = names::secrets::encryption(&header.manifest.cluster);
    let is_unencrypted =
        saved_cluster(header).is_ok_and(|saved| !saved_spec(&saved).encrypts_at_rest());
    // First, so that no message describes another guest.
    for (secret, keys) in digests {
        // The guest got this key later, and still reads unencrypted data.
        if is_unencrypted && *secret == encryption {
            continue;
        }
        let saved = |key: &str| {
            let value = header.object("Secret", secret)?["data"][key].as_str()?;
            Some(key_digest(&STANDARD.decode(value).ok()?))
        };
        if keys.iter().any(|(key, digests)| {
            digests
                .split(' ')
                .all(|one| saved(key).as_deref() != Some(one))
        }) {
            return Err(format!(
                "the backup belongs to another guest: it does not match Secret {secret}"
            ));
        }
    }
    let version = &header.manifest.kubernetes_version;
    let minor = |text: &str| Release::parse(text).map(|release| (release.major, release.minor));
    if minor(version) != minor(&task.version) {
        return Err(format!(
            "the backup is of Kubernetes {version}, but spec.version is {}: set spec.version and \
             any spec.image to the backup's minor version",
            task.version
        ));
    }
    let saved = saved_cluster(header).map_err(|error| error.to_string())?;
    let spec = saved_spec(&saved);
    if spec.encrypts_at_rest() && !digests.contains_key(&encryption) {
        let field = if spec.security.hardened {
            "security.hardened"
        } else {
            "controlPlane.encryptionAtRest"
        };
        return Err(format!("the backup needs spec.{field}: true"));
    }
    let spec = json!(spec);
    for (path, value) in &task.spec {
        let saved = path.split('.').fold(&spec, |value, key| &value[key]);
        if saved != value {
            return Err(format!("the backup needs spec.{path}: {saved}"));
        }
    }
    check_ordinals(&saved, task)
}

fn check_ordinals(saved: &GuestCluster, task: &SnapshotTask) -> Result<(), String> {
    let is_ahead = |(pool, saved): &(String, u32)| {
        task.last_ordinals
            .get(pool)
            .is_some_and(|last| last < saved)
    };
    match last_ordinals(saved)
        .into_iter()
        .filter(is_ahead)
        .map(|(_, saved)| saved)
        .max()
    {
        Some(last) => Err(format!(
            "new machines would reuse names in the backup: set spec.restore.lastOrdinal to {last}"
        )),
        None => Ok(()),
    }
}

/// Returns the bump that moves `revision` past any that the guest has reached by `now`, in Unix
/// seconds. With a fixed bump, a second restore of the same backup would go back.
///
/// For an unknown revision, returns the target negated, and the machine subtracts.
pub fn revision_bump(revision: i64, now: i64) -> i64 {
    if revision == UNKNOWN_REVISION {
        return -now * REVISIONS_PER_SECOND;
    }
    (now * REVISIONS_PER_SECOND).saturating_sub(revision).max(1)
}

/// Serves `/snapshot.db`, `/etcdutl` and `/revision-bump` to clients with a certificate from the etcd CA.
pub fn serve(
    connections: impl Iterator<Item = TcpStream>,
    tls: &Tls,
    dir: &Path,
    bump: &(impl Fn() -> i64 + Sync),
) -> Result<(), Error> {
    let config = &Arc::new(server_config(tls).map_err(failed("configure TLS"))?);
    std::thread::scope(|scope| {
        for stream in connections {
            // Clients report their own errors.
            scope.spawn(move || respond(stream, config, dir, bump()).ok());
        }
    });
    Ok(())
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn server_config(tls: &Tls) -> Result<ServerConfig, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&tls.ca));
    let clients = WebPkiClientVerifier::builder(roots.into()).build()?;
    Ok(ServerConfig::builder()
        .with_client_cert_verifier(clients)
        .with_single_cert(
            certificates(&tls.certificate),
            PrivateKeyDer::from_pem_slice(&tls.key)?,
        )?)
}

fn accept(
    stream: TcpStream,
    config: &Arc<ServerConfig>,
) -> io::Result<StreamOwned<ServerConnection, TcpStream>> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    let connection = ServerConnection::new(config.clone()).map_err(io::Error::other)?;
    Ok(StreamOwned::new(connection, stream))
}

fn respond(stream: TcpStream, config: &Arc<ServerConfig>, dir: &Path, bump: i64) -> io::Result<()> {
    let mut stream = accept(stream, config)?;
    let request =
        transfer::request_line(BufReader::new(&mut stream)).ok_or(io::ErrorKind::InvalidData)?;
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, stream);
    let head = |status: &str, length: u64| {
        format!("HTTP/1.0 {status}\r\nContent-Length: {length}\r\n\r\n")
    };
    match request.split(' ').nth(1) {
        Some(path @ ("/snapshot.db" | "/etcdutl")) => {
            let mut file = File::open(dir.join(&path[1..]))?;
            output.write_all(head("200 OK", file.metadata()?.len()).as_bytes())?;
            io::copy(&mut file, &mut output)?;
        }
        Some("/revision-bump") => write!(
            output,
            "{}{bump}",
            head("200 OK", bump.to_string().len() as u64)
        )?,
        _ => output.write_all(head("404 Not Found", 0).as_bytes())?,
    }
    output.flush()
}
