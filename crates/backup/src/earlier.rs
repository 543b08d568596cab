//! Finds the file of a GuestClusterBackup that was restored without its status.

use std::io;

use guestcluster_api::backup::{BackupResult, Earlier, split_file};
use serde_json::{Value, json};

use crate::{Error, Hashed, Keys, Store, archive};

/// Verifies the file that the backup stands for, which would otherwise be stored as `file`. Returns
/// its `BackupResult`, with the fields of an `EarlierFile`.
pub fn find(
    store: &Store,
    keys: &Keys,
    file: &str,
    earlier: Earlier,
) -> Result<Option<Value>, Error> {
    let earlier = match earlier {
        Earlier::Named(named) => Some(named),
        Earlier::Newest => newest_namesake(store, file),
    };
    let Some(earlier) = earlier else {
        return Ok(None);
    };
    let unreadable = |error: Error| {
        io::Error::other(format!(
            "this object stands for {earlier}, which cannot be read ({error}): for a new backup, \
             choose another name"
        ))
    };
    let mut input = Hashed::new(store.get(&earlier).map_err(unreadable)?);
    let extracted =
        archive::extract(&mut input, keys, None, &mut io::sink()).map_err(unreadable)?;
    let (header, manifest) = (&extracted.header, &extracted.header.manifest);
    let mut result = json!(BackupResult {
        sha256: input.sha256(),
        size: input.size().cast_signed(),
        snapshot_size: extracted.snapshot_size.cast_signed(),
        revision: manifest.revision,
        etcd_version: manifest.etcd_version.clone(),
        machine: manifest.machine.clone(),
    });
    result["clusterUID"] = json!(header.history_uid());
    result["file"] = json!(earlier);
    result["startTime"] = json!(manifest.created_at);
    result["kubernetesVersion"] = json!(manifest.kubernetes_version);
    Ok(Some(result))
}

fn newest_namesake(store: &Store, file: &str) -> Option<String> {
    let place = split_file(file)?;
    // Credentials that cannot list must still take backups, and a second file loses nothing.
    let files = store.list(place.0).unwrap_or_default().into_iter();
    let mut files = files.map(|stored| stored.file);
    files.rfind(|other| other != file && split_file(other) == Some(place))
}
