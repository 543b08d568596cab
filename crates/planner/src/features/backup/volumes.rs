//! Snapshots a guest's volumes for a backup.
//!
//! Snapshots belong to the backup's file, like which they outlive its object. They are taken once
//! the file is stored, so a failure on either side leaves nothing behind and costs no etcd backup.

use std::collections::BTreeMap;

use guestcluster_api::backup::{
    BackupPhase, GuestClusterBackup, GuestClusterBackupStatus, VolumeSnapshots,
};
use guestcluster_api::labels;
use serde_json::{Value, json};

use super::history::history_uid;
use super::task::shorten;
use super::{Input, RETRY_AFTER, has_passed, on_hold};
use crate::facts::backup::{expected, key, of_file};
use crate::facts::count;
use crate::model::action::Kind;
use crate::model::observed::Disk;
use crate::model::volumes::snapshots::{NOT_SERVED, Snapshot};

/// The volumes that a backup would snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// How many there are.
    pub count: u32,
    /// There is one at least, and the driver of each has a default VolumeSnapshotClass.
    pub have_snapshot_class: bool,
}

/// Returns the volumes that hold data.
pub fn with_data(volumes: &BTreeMap<String, Disk>) -> Vec<&String> {
    let all = volumes.iter();
    let usable = all.filter(|(_, disk)| disk.is_populated() && !disk.meta.deleting);
    usable.map(|(name, _)| name).collect()
}

/// A change to one backup.
#[derive(Debug)]
pub struct Step<'a> {
    /// The backup.
    pub backup: &'a GuestClusterBackup,
    /// VolumeSnapshots to create first, by volume. Each needs the annotation [`labels::CLAIM`].
    pub snapshots: BTreeMap<String, Value>,
    /// The status to write then.
    pub status: GuestClusterBackupStatus,
}

impl Step<'_> {
    /// Records that a snapshot could not be created.
    pub fn fail(&mut self, error: &str) {
        self.status.volumes.get_or_insert_default().error = Some(shorten(error));
    }
}

/// Returns the next step. `snapshots` is `None` if that kind is not served.
pub fn next_step<'a>(
    input: &Input<'a>,
    volumes: &BTreeMap<String, Disk>,
    snapshots: Option<&BTreeMap<String, Snapshot>>,
) -> Option<Step<'a>> {
    if input.cluster.is_some_and(|cluster| cluster.running.paused) {
        return None;
    }
    input.backups.iter().find_map(|&backup| {
        let status = backup.status.as_ref().filter(|_| !backup.spec.expire)?;
        let is_stored = status.phase == BackupPhase::Completed;
        let before = status.volumes.as_ref().filter(|_| is_stored)?;
        let file = &status.location.as_ref()?.file;
        let mut step = Step {
            backup,
            snapshots: BTreeMap::new(),
            status: status.clone(),
        };
        // Today's data does not belong to a file that an earlier object stored.
        let is_earlier_file = status.cluster_generation.is_none();
        if before.total.is_some() || is_earlier_file {
            step.status.volumes = Some(describe(before, &of_file(snapshots?, file)));
        } else {
            let volumes = with_data(volumes);
            let total = count(volumes.len());
            step.status.volumes.as_mut()?.total = Some(total);
            if let Some(cause) = obstacle(input, status, snapshots.is_some()).filter(|_| total > 0)
            {
                step.fail(cause);
            } else {
                // An attempt that failed midway has taken some.
                let is_new = |volume: &&String| {
                    snapshots.is_none_or(|all| !all.contains_key(&name(file, volume)))
                };
                let new = volumes.into_iter().filter(is_new).map(|volume| {
                    let manifest = manifest(&backup.spec.cluster_name, file, volume, total);
                    (volume.clone(), manifest)
                });
                step.snapshots.extend(new);
            }
        }
        (step.status != *status).then_some(step)
    })
}

fn obstacle(
    input: &Input<'_>,
    status: &GuestClusterBackupStatus,
    is_served: bool,
) -> Option<&'static str> {
    let is_same_guest = input.cluster.is_some_and(|cluster| {
        on_hold(cluster).is_none() && status.cluster_uid == Some(history_uid(cluster))
    });
    if !is_served {
        Some(NOT_SERVED)
    } else if !is_same_guest {
        Some("the guest was deleted, hibernated or restored before they were taken")
    } else if has_passed(status.completion_time.as_ref(), RETRY_AFTER, input.now) {
        Some("they were not taken within 15 minutes of the file: take another backup")
    } else {
        None
    }
}

fn describe(before: &VolumeSnapshots, found: &[(&String, &Snapshot)]) -> VolumeSnapshots {
    let mut after = before.clone();
    let total = *after.total.get_or_insert_with(|| expected(found));
    after.ready = count(found.iter().filter(|(_, one)| one.ready).count());
    after.error = if count(found.len()) < total {
        let missing = || format!("only {} of {total} VolumeSnapshots exist", found.len());
        Some(before.error.clone().unwrap_or_else(missing))
    } else {
        found.iter().find_map(|(name, snapshot)| {
            let error = snapshot.error.as_ref().filter(|_| !snapshot.ready)?;
            Some(shorten(&format!(
                "VolumeSnapshot {name} is not ready: {error}"
            )))
        })
    };
    after
}

fn name(file: &str, volume: &str) -> String {
    format!("backup-{}.{volume}", key(file))
}

fn manifest(cluster: &str, file: &str, volume: &str, total: u32) -> Value {
    let (kind, key) = (Kind::VolumeSnapshot, key(file));
    json!({
        "apiVersion": kind.api_version(), "kind": kind.name(),
        "metadata": {
            "name": name(file, volume),
            "labels": {
                labels::CLUSTER: cluster, labels::DISK: labels::DISK_BACKUP, labels::BACKUP_FILE: key,
            },
            "annotations": { labels::BACKUP_VOLUMES: total.to_string() },
        },
        "spec": { "source": { "persistentVolumeClaimName": volume } },
    })
}
