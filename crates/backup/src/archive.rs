//! The backup file, as specified in `docs/reference/backup-format.md`.
//!
//! Every release must read every earlier format version.

use std::io::{self, BufReader, BufWriter, Read, Write};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use guestcluster_api::{labels, names};
use ring::digest::SHA256_OUTPUT_LEN;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Error, Hashed, Keys};

/// The format version that this release writes.
pub const FORMAT_VERSION: u32 = 1;
/// The member that holds the Kubernetes objects.
pub const RESOURCES: &str = "resources.json";
pub(crate) const SNAPSHOT: &str = "snapshot.db";
const MANIFEST: &str = "manifest.json";
const MAX_JSON_BYTES: u64 = 16 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// Describes a backup.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Version of the format.
    pub format_version: u32,
    /// Name of the GuestCluster.
    pub cluster: String,
    /// Its namespace.
    pub namespace: String,
    /// When the backup started (RFC 3339).
    pub created_at: String,
    /// The version that the guest was running. Before an upgrade, the saved spec has a newer one.
    pub kubernetes_version: String,
    /// Version of the etcd member.
    pub etcd_version: String,
    /// etcd's revision just before the snapshot.
    pub revision: i64,
    /// The machine that served the snapshot.
    pub machine: String,
    /// The backup's `status.clusterUID`. Use [`Header::history_uid`], because older files lack it.
    #[serde(
        default,
        rename = "clusterUID",
        skip_serializing_if = "Option::is_none"
    )]
    pub cluster_uid: Option<String>,
}

/// Everything in a backup but the snapshot. It holds private keys.
#[derive(Clone)]
pub struct Header {
    /// The manifest.
    pub manifest: Manifest,
    /// The GuestCluster with its Secrets and ConfigMaps.
    pub resources: Vec<Value>,
}

impl Header {
    /// Returns what tells apart the backups of guests with the same name.
    pub fn history_uid(&self) -> Option<&str> {
        self.manifest.cluster_uid.as_deref().or_else(|| {
            let ca = self.object("Secret", &names::secrets::ca(&self.manifest.cluster))?;
            let history = ca["metadata"]["annotations"][labels::HISTORY_UID].as_str();
            history.or(ca["metadata"]["labels"][labels::CLUSTER_UID].as_str())
        })
    }

    /// Finds a saved object.
    pub fn object(&self, kind: &str, name: &str) -> Option<&Value> {
        let mut objects = self.resources.iter();
        objects.find(|object| object["kind"] == kind && object["metadata"]["name"] == name)
    }
}

/// A backup that was read to its end and verified.
pub struct Extracted {
    /// The manifest and objects.
    pub header: Header,
    /// SHA-256 of the whole snapshot file.
    pub snapshot_sha256: String,
    /// Size of the snapshot file in bytes.
    pub snapshot_size: u64,
}

/// Writes a backup. `snapshot` must yield exactly `size` bytes.
pub fn write(
    output: impl Write,
    keys: &Keys,
    header: &Header,
    (snapshot, size): (impl Read, u64),
) -> Result<(), Error> {
    let gzip = GzEncoder::new(keys.encrypt(output)?, Compression::fast());
    let mut tar = tar::Builder::new(BufWriter::with_capacity(BUFFER_BYTES, gzip));
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": header.resources });
    for (name, value) in [(MANIFEST, json!(header.manifest)), (RESOURCES, list)] {
        let text = format!("{value:#}\n");
        tar.append_data(&mut entry(text.len() as u64), name, text.as_bytes())?;
    }
    tar.append_data(&mut entry(size), SNAPSHOT, snapshot)?;
    let gzip = tar.into_inner()?.into_inner().map_err(io::Error::from)?;
    gzip.finish()?.finish()?;
    Ok(())
}

fn entry(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// Reads the start of a backup. The rest is not verified.
pub fn read_header(input: impl Read, keys: &Keys) -> Result<Header, Error> {
    let mut input = Hashed::new(input);
    let header = open(&mut input, keys).and_then(|mut tar| parse_header(&mut tar.entries()?));
    header.map_err(|error| classify(error, input.failure))
}

/// Copies the snapshot to `output` and verifies the whole file. On an error, discard the output.
///
/// age does not prove who wrote a file, so pass its `sha256` if it is known.
pub fn extract(
    input: impl Read,
    keys: &Keys,
    sha256: Option<&str>,
    output: &mut impl Write,
) -> Result<Extracted, Error> {
    let (mut input, mut output) = (Hashed::new(input), Hashed::new(output));
    let header = unpack(&mut input, keys, &mut output).map_err(|error| {
        let write_failure = output
            .failure
            .take()
            .map(|cause| format!("cannot write the snapshot: {cause}"));
        classify(error, input.failure.take().or(write_failure))
    })?;
    output.flush()?;
    let actual = input.sha256();
    if let Some(expected) = sha256.filter(|expected| *expected != actual) {
        return Err(Error::Damaged(format!(
            "its SHA-256 is {actual}, not {expected}"
        )));
    }
    Ok(Extracted {
        header,
        snapshot_sha256: output.sha256(),
        snapshot_size: output.size(),
    })
}

/// Keeps a network or disk failure from being reported as a damaged backup.
fn classify(error: Error, stream_failure: Option<String>) -> Error {
    match (error, stream_failure) {
        (_, Some(cause)) => io::Error::other(cause).into(),
        (Error::Io(cause), None) => Error::Damaged(format!("it is truncated or altered ({cause})")),
        (error, None) => error,
    }
}

fn open(input: impl Read, keys: &Keys) -> Result<tar::Archive<impl Read>, Error> {
    let plain = keys.decrypt(BufReader::new(input))?;
    Ok(tar::Archive::new(MultiGzDecoder::new(plain)))
}

fn unpack(input: impl Read, keys: &Keys, output: &mut Hashed<impl Write>) -> Result<Header, Error> {
    let mut tar = open(input, keys)?;
    let mut entries = tar.entries()?;
    let header = parse_header(&mut entries)?;
    copy_snapshot(find(&mut entries, SNAPSHOT)?, output)?;
    // gzip and age verify their ends only when they reach them.
    io::copy(&mut tar.into_inner(), &mut io::sink())?;
    Ok(header)
}

fn copy_snapshot(
    entry: tar::Entry<'_, impl Read>,
    output: &mut Hashed<impl Write>,
) -> Result<(), Error> {
    let database = entry.size().saturating_sub(SHA256_OUTPUT_LEN as u64);
    let mut database = BufReader::with_capacity(BUFFER_BYTES, entry.take(database));
    io::copy(&mut database, output)?;
    let mut digest = [0; SHA256_OUTPUT_LEN];
    database.into_inner().into_inner().read_exact(&mut digest)?;
    if output.digest().as_ref() != digest {
        return Err(Error::Damaged(
            "the snapshot does not match etcd's digest".to_owned(),
        ));
    }
    Ok(output.write_all(&digest)?)
}

fn parse_header(entries: &mut tar::Entries<'_, impl Read>) -> Result<Header, Error> {
    let invalid = |name: &str| Error::Damaged(format!("{name} is invalid"));
    let mut read = |name: &str| -> Result<Value, Error> {
        let mut bytes = Vec::new();
        find(entries, name)?
            .take(MAX_JSON_BYTES)
            .read_to_end(&mut bytes)?;
        serde_json::from_slice(&bytes).map_err(|_| invalid(name))
    };
    let manifest = read(MANIFEST)?;
    // Checked first, because everything else may differ in another version.
    match manifest["formatVersion"].as_u64() {
        Some(1) => {}
        Some(version) => return Err(Error::UnsupportedVersion(version)),
        None => return Err(invalid(MANIFEST)),
    }
    let resources = read(RESOURCES)?["items"].as_array().cloned();
    Ok(Header {
        manifest: serde_json::from_value(manifest).map_err(|_| invalid(MANIFEST))?,
        resources: resources.ok_or_else(|| invalid(RESOURCES))?,
    })
}

/// Skips to a member. Later releases may add members without changing the version.
fn find<'a, R: Read>(
    entries: &mut tar::Entries<'a, R>,
    name: &str,
) -> Result<tar::Entry<'a, R>, Error> {
    for entry in entries {
        let entry = entry?;
        if *entry.path_bytes() == *name.as_bytes() {
            return Ok(entry);
        }
    }
    Err(Error::Damaged(format!("{name} is missing")))
}
