//! Checks the Secrets and the PVC of a backup before a Pod mounts them.

use guestcluster_api::backup::{ACCESS_KEY_ID, BackupLocation, IDENTITY_KEY, SECRET_KEY};
use guestcluster_api::labels::BACKUP_STORAGE;
use guestcluster_backup::S3Options;
use guestcluster_planner::features::backup::Storage;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::error::Error;
use crate::infra_api::{InfraApi, opted_in};

/// The inner error says what the user must fix.
pub(crate) async fn check_storage(
    infra: InfraApi<'_>,
    namespace: &str,
    location: &BackupLocation,
) -> Result<Result<(), String>, Error> {
    let storage = read_storage(infra, namespace, location).await?;
    Ok(storage.error.map_or(Ok(()), Err))
}

pub(crate) async fn read_storage(
    infra: InfraApi<'_>,
    namespace: &str,
    location: &BackupLocation,
) -> Result<Storage, Error> {
    let name = &location.key_secret;
    let key = infra.read(namespace, name).await?;
    let mut storage = Storage {
        changed: key.as_ref().and_then(last_edit),
        ..Storage::default()
    };
    let mut result = check_secret(key, name, &[IDENTITY_KEY]);
    if let Some(s3) = &location.destination.s3 {
        let name = &s3.credentials_secret;
        let secret = infra.read(namespace, name).await?;
        storage.changed = storage.changed.max(secret.as_ref().and_then(last_edit));
        result = result.and(check_secret(secret, name, &[ACCESS_KEY_ID, SECRET_KEY]));
    }
    if let Some(pvc) = &location.destination.pvc {
        let name = &pvc.claim_name;
        let pvc: Option<PersistentVolumeClaim> = infra.read(namespace, name).await?;
        let created = pvc.as_ref().and_then(ResourceExt::creation_timestamp);
        storage.changed = storage.changed.max(created.map(|time| time.0));
        result = result.and(check_pvc(pvc, name));
    }
    storage.error = result.err();
    Ok(storage)
}

/// Session tokens are replaced so often that each cannot have a rehearsal.
fn last_edit(secret: &Secret) -> Option<Timestamp> {
    let is_temporary = secret
        .data
        .iter()
        .any(|data| data.contains_key(S3Options::SESSION_TOKEN_KEY));
    let edits = secret.managed_fields().iter().filter(|_| !is_temporary);
    let times = edits.filter_map(|edit| edit.time.clone());
    times
        .chain(secret.creation_timestamp())
        .map(|time| time.0)
        .max()
}

fn check_secret(secret: Option<Secret>, name: &str, keys: &[&str]) -> Result<(), String> {
    let data = opted_in(secret, name, BACKUP_STORAGE)?
        .data
        .unwrap_or_default();
    let missing = keys.iter().find(|key| !data.contains_key(**key));
    missing.map_or(Ok(()), |key| Err(format!("Secret {name} has no key {key}")))
}

fn check_pvc(pvc: Option<PersistentVolumeClaim>, name: &str) -> Result<(), String> {
    match opted_in(pvc, name, BACKUP_STORAGE)?
        .spec
        .and_then(|spec| spec.volume_mode)
        .as_deref()
    {
        Some("Block") => Err(format!(
            "PVC {name} is a block volume: use volumeMode Filesystem"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn storage_must_opt_in_and_be_usable() {
        let object = |label: &str| {
            json!({
                "metadata": { "labels": { BACKUP_STORAGE: label } },
                "data": { "a": "" }, "spec": { "volumeMode": "Block" },
            })
        };
        let secret = |label, key| check_secret(from_value(object(label)).unwrap(), "s", &[key]);
        assert_eq!(secret("true", "a"), Ok(()));
        assert_eq!(secret("true", "b").unwrap_err(), "Secret s has no key b");
        assert_eq!(
            secret("false", "a").unwrap_err(),
            check_secret(None, "s", &[]).unwrap_err()
        );
        let pvc = |label| check_pvc(from_value(object(label)).unwrap(), "p").unwrap_err();
        assert!(pvc("false").contains("lacks the label"));
        assert!(pvc("true").contains("block volume"));
    }
}
