//! The work of backup Pods.

use std::io;
use std::path::Path;

use guestcluster_api::backup::{
    ACCESS_KEY_ID, BackupLocation, BackupResult, CA_KEY, Destination, IDENTITY_KEY, SECRET_KEY,
    mounts,
};

use crate::archive::{self, FORMAT_VERSION, Header};
use crate::etcd::{Member, Status, Tls};
use crate::{Error, Hashed, Keys, S3Credentials, S3Options, Store, read_text};

/// Opens the destination and the key that are mounted in this Pod.
pub fn open(location: &BackupLocation) -> Result<(Store, Keys), Error> {
    let store = open_store(&location.destination, Path::new(mounts::DESTINATION))?;
    Ok((
        store,
        Keys::read(&Path::new(mounts::KEY).join(IDENTITY_KEY))?,
    ))
}

/// Opens a destination whose PVC or S3 Secret is mounted at `dir`.
pub fn open_store(destination: &Destination, dir: &Path) -> Result<Store, Error> {
    let Some(s3) = &destination.s3 else {
        return Ok(Store::directory(dir));
    };
    let optional = |key| {
        let path = dir.join(key);
        path.exists().then(|| read_text(&path)).transpose()
    };
    let credentials = S3Credentials {
        access_key_id: read_text(&dir.join(ACCESS_KEY_ID))?,
        secret_key: read_text(&dir.join(SECRET_KEY))?,
        ca: optional(CA_KEY)?.map(String::into_bytes),
    };
    let options = S3Options {
        session_token: optional(S3Options::SESSION_TOKEN_KEY)?,
        proxy: optional(S3Options::PROXY_KEY)?,
    };
    Store::s3(s3, &credentials, &options)
}

/// The etcd members that may serve a snapshot.
pub struct Source {
    /// Machine names and client URLs, in order of preference.
    pub members: Vec<(String, String)>,
    /// Client credentials.
    pub tls: Option<Tls>,
    /// Accept a member that has no leader.
    pub allow_unhealthy: bool,
}

impl Source {
    /// Stores a backup as `file`. Fills in the manifest's format version and etcd fields.
    pub fn save(
        &self,
        mut header: Header,
        keys: &Keys,
        store: &Store,
        file: &str,
    ) -> Result<BackupResult, Error> {
        let (machine, member, status) = self.select()?;
        header.manifest.format_version = FORMAT_VERSION;
        header.manifest.machine = machine;
        header.manifest.revision = status.revision;
        header.manifest.etcd_version = status.version;
        store.put(file, |output| {
            let (snapshot, mut output) = (member.snapshot()?, Hashed::new(output));
            let size = snapshot.size;
            archive::write(&mut output, keys, &header, (snapshot, size))?;
            Ok(BackupResult {
                sha256: output.sha256(),
                size: output.size().cast_signed(),
                snapshot_size: size.cast_signed(),
                revision: header.manifest.revision,
                etcd_version: header.manifest.etcd_version,
                machine: header.manifest.machine,
            })
        })
    }

    fn select(&self) -> Result<(String, Member, Status), Error> {
        let mut problems = Vec::new();
        for (machine, url) in &self.members {
            let member = Member::new(url, self.tls.as_ref())?;
            let status = if self.allow_unhealthy {
                member.status()
            } else {
                member.healthy_status()
            };
            match status {
                Ok(status) => return Ok((machine.clone(), member, status)),
                Err(error) => problems.push(format!("{machine}: {error}")),
            }
        }
        Err(io::Error::other(format!(
            "no etcd member is healthy ({})",
            problems.join("; ")
        ))
        .into())
    }
}
