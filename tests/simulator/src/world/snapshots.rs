//! Simulates the data of a guest's volumes, their snapshots and their copies.
//!
//! Like Longhorn, the storage reports its own clones as done at once, and fills them later.

use guestcluster_api::labels;
use guestcluster_planner::facts::backup::key;
use guestcluster_planner::model::action::Object;
use guestcluster_planner::model::observed::{Disk, Meta};
use guestcluster_planner::model::volumes::snapshots::Snapshot;
use guestcluster_planner::model::volumes::{CLONE_TYPE, FULL_COPY, ReclaimPolicy};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::World;

/// How long the storage takes to fill a clone.
const CLONE_TIME: SignedDuration = SignedDuration::from_mins(10);

#[derive(Clone, Debug)]
pub(super) struct VolumeClone {
    source: String,
    /// Until then, deleting the source destroys the clone's data.
    whole_at: Timestamp,
}

impl World {
    /// Turns every full copy into a clone that the storage has just begun, as release 0.3.0 made them.
    pub fn leave_clones_to_the_storage(&mut self) {
        let csi = &mut self.objects.csi;
        for disk in csi.data_volumes.values_mut().chain(csi.copies.values_mut()) {
            disk.is_full_copy = false;
        }
        for clone in self.objects.clones.values_mut() {
            clone.whole_at = self.now + CLONE_TIME;
        }
    }

    /// Writes to a volume, which is created if needed.
    pub fn write_volume(&mut self, volume: &str, data: &str) {
        if !self.objects.csi.data_volumes.contains_key(volume) {
            self.set_csi_volume(volume, None);
            self.populate_volumes();
        }
        self.objects
            .volume_data
            .insert(volume.to_owned(), data.to_owned());
    }

    /// Returns the data of a volume, if it is populated.
    pub fn read_volume(&self, volume: &str) -> Option<&str> {
        let disk = self.objects.csi.data_volumes.get(volume)?;
        let data = self.objects.volume_data.get(volume);
        data.filter(|_| disk.is_populated()).map(String::as_str)
    }

    /// Snapshots every volume, for the backup or else for the guest. The names are `snap.<volume>`.
    pub fn snapshot_volumes(&mut self, for_backup: bool) {
        let volumes: Vec<_> = self.objects.csi.data_volumes.keys().cloned().collect();
        for volume in &volumes {
            let (name, mut snapshot) = (format!("snap.{volume}"), Snapshot::default());
            (snapshot.meta, snapshot.ready) = (self.new_meta(None, None), true);
            snapshot.volume.clone_from(volume);
            snapshot.backup = for_backup.then(|| key(""));
            snapshot.total = volumes.len().try_into().unwrap_or_default();
            snapshot.claim = json!({ "resources": { "requests": { "storage": "1Gi" } } });
            self.copy_data(volume, &name);
            if !for_backup {
                self.record_default_policy(&name);
            }
            let all = self.objects.csi.snapshots.get_or_insert_default();
            all.insert(name, snapshot);
        }
    }

    /// Takes over the volumes and snapshots that a deleted guest has left.
    pub fn keep_volumes_of(&mut self, other: &Self) {
        self.objects.csi = other.objects.csi.clone();
        self.objects.volume_data = other.objects.volume_data.clone();
    }

    /// Deletes a volume, a copy or a snapshot.
    pub fn delete_volume(&mut self, name: &str) {
        let (now, data) = (self.now, &mut self.objects.volume_data);
        self.objects.clones.retain(|target, clone| {
            // The data of a snapshot is in its volume.
            let loses_source =
                clone.source == name || clone.source.strip_prefix("snap.") == Some(name);
            if loses_source && now < clone.whole_at {
                data.remove(target);
            }
            !loses_source && target != name
        });
        let csi = &mut self.objects.csi;
        csi.data_volumes.remove(name);
        csi.copies.remove(name);
        csi.cloned_from.remove(name);
        csi.recorded_policies.remove(name);
        self.objects.volume_data.remove(name);
        if let Some(snapshots) = &mut csi.snapshots {
            snapshots.remove(name);
        }
    }

    pub(super) fn clone_volume(&mut self, object: &Object, meta: Meta) {
        let (name, body) = (object.name.clone(), &object.body);
        let source = &body["spec"]["source"];
        let source = source["pvc"]["name"]
            .as_str()
            .or(source["snapshot"]["name"].as_str());
        let source = source.unwrap_or_default();
        if !body["spec"]["source"]["pvc"].is_null() && !self.running().is_empty() {
            self.invariants
                .violate(format!("{name} was cloned while a machine ran"));
        }
        self.copy_data(source, &name);
        let mut whole_at = self.now + CLONE_TIME;
        let is_full_copy = body["metadata"]["annotations"][CLONE_TYPE] == FULL_COPY;
        if is_full_copy {
            // CDI's Pod cannot attach a source that is still being filled.
            let source = self.objects.clones.get(source);
            whole_at = source.map_or(self.now, |source| source.whole_at);
        }
        let source = source.to_owned();
        let clone = VolumeClone { source, whole_at };
        self.objects.clones.insert(name.clone(), clone);
        if let Some(policy) = body["metadata"]["annotations"][labels::RECLAIM_POLICY].as_str() {
            self.record_policy(&name, ReclaimPolicy::parse(policy));
        }
        let (csi, disk) = (
            &mut self.objects.csi,
            Disk {
                meta,
                is_full_copy,
                ..Disk::default()
            },
        );
        if let Some(copy) = body["metadata"]["annotations"][labels::CLONED_FROM].as_str() {
            csi.cloned_from.insert(name.clone(), copy.to_owned());
            csi.data_volumes.insert(name, disk);
        } else {
            csi.copies.insert(name, disk);
        }
    }

    pub(super) fn populate_volumes(&mut self) {
        let csi = &mut self.objects.csi;
        for (name, disk) in csi.data_volumes.iter_mut().chain(&mut csi.copies) {
            let clone = self.objects.clones.get(name);
            if !disk.is_full_copy || clone.is_none_or(|one| one.whole_at <= self.now) {
                disk.phase = Some("Succeeded".to_owned());
            }
        }
    }

    fn copy_data(&mut self, from: &str, to: &str) {
        let data = self.objects.volume_data.get(from).cloned();
        self.objects
            .volume_data
            .extend(data.map(|data| (to.to_owned(), data)));
    }
}
