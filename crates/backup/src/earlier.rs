//! Finds the file of a GuestClusterBackup that Velero or GitOps has recreated without its status.

use std::io;

use guestcluster_api::backup::BackupResult;
use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use crate::{Error, Hashed, Keys, Store, archive};

/// Splits `DIR/TIME-NAME.tar.gz.age` into the directory and what follows the time.
fn split(file: &str) -> Option<(&str, &str)> {
    let (dir, name) = file.rsplit_once('/')?;
    Some((dir, name.split_once('-')?.1))
}

/// Verifies the newest other file with the backup name of `file`. Returns its `BackupResult`, with
/// the fields of an `EarlierFile`.
pub fn find(store: &Store, keys: &Keys, file: &str) -> Result<Option<Value>, Error> {
    let Some(place) = split(file) else {
        return Ok(None);
    };
    // Credentials that cannot list must still take backups, and a second file loses nothing.
    let files = store.list(place.0).unwrap_or_default().into_iter();
    let mut files = files.map(|stored| stored.file);
    let Some(earlier) = files.rfind(|other| other != file && split(other) == Some(place)) else {
        return Ok(None);
    };
    let mut input = Hashed::new(store.get(&earlier)?);
    let extracted = archive::extract(&mut input, keys, None, &mut io::sink()).map_err(|error| {
        io::Error::other(format!(
            "{earlier} has this backup's name, but cannot be read ({error}): choose another name"
        ))
    })?;
    let (header, manifest) = (&extracted.header, &extracted.header.manifest);
    let mut result = json!(BackupResult {
        sha256: input.sha256(),
        size: input.size().cast_signed(),
        snapshot_size: extracted.snapshot_size.cast_signed(),
        revision: manifest.revision,
        etcd_version: manifest.etcd_version.clone(),
        machine: manifest.machine.clone(),
    });
    let ca = header.object("Secret", &names::secrets::ca(&manifest.cluster));
    let metadata = ca.map_or(&Value::Null, |ca| &ca["metadata"]);
    let history = metadata["annotations"][labels::HISTORY_UID].as_str();
    result["clusterUID"] = json!(history.or(metadata["labels"][labels::CLUSTER_UID].as_str()));
    result["file"] = json!(earlier);
    result["startTime"] = json!(manifest.created_at);
    result["kubernetesVersion"] = json!(manifest.kubernetes_version);
    Ok(Some(result))
}
