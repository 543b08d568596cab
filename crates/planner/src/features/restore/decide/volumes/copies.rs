//! Deletes the copies of a restore.
//!
//! Release 0.3.0 left the cloning to the storage. Nothing says when such a clone is whole, so it never
//! justifies deleting its source.

use super::{Data, Restore, is_usable, progress};
use crate::facts::backup::of_file;
use crate::facts::removal::Grounds;
use crate::model::action::Kind;
use crate::model::observed::Disk;
use crate::model::volumes::snapshots::Snapshot;

impl<'a> Restore<'a> {
    /// Replaces the storage's clones with full copies, while the volume still has its own data.
    /// Returns what to wait for.
    pub(super) fn repeat_clones(&mut self, volume: &str) -> Option<String> {
        let csi = &self.context.unfiltered.csi;
        let live = csi.data_volumes.get(volume)?;
        if live.meta.deleting || self.is_cloned_from(volume, Data::New) {
            return None;
        }
        let snapshot = self.ready_snapshot(volume);
        for data in [Some(Data::Old), snapshot.map(|_| Data::New)]
            .into_iter()
            .flatten()
        {
            let name = self.copy_name(data, volume);
            if let Some(clone) = self.copy(data, volume)
                && !clone.is_full_copy
            {
                self.delete_copy(&name, clone, "it may be incomplete, and is made again");
                return Some(format!("waiting for the deletion of DataVolume {name}"));
            }
        }
        let ((name, snapshot), copy) = (snapshot?, self.copy(Data::New, volume));
        if copy.is_none() {
            self.copy_snapshot(name, snapshot);
        }
        (!copy.is_some_and(is_usable)).then(|| progress(&self.copy_name(Data::New, volume), copy))
    }

    fn ready_snapshot(&self, volume: &str) -> Option<(&'a String, &'a Snapshot)> {
        let all = self.context.unfiltered.csi.snapshots.as_ref()?;
        let location = self.status.request.location.as_ref();
        let found = of_file(all, location.map_or("", |location| &location.file));
        let mut found = found.into_iter();
        found.find(|(_, snapshot)| snapshot.volume == volume && snapshot.ready)
    }

    /// Spares the copies of an earlier guest with this name, which may be all that it retained.
    pub(in super::super) fn delete_unused_copies(&mut self) {
        let (guest, current) = (self.guest_suffix(), self.suffix());
        let csi = &self.context.unfiltered.csi;
        for (name, copy) in &csi.copies {
            let is_used = name.contains(&current) && !self.status.phase.is_finished();
            let may_be_read = csi.data_volumes.iter().any(|(volume, disk)| {
                !disk.is_full_copy && csi.cloned_from.get(volume) == Some(name)
            });
            if name.contains(&guest) && !is_used && !may_be_read {
                self.delete_copy(name, copy, "its restore has ended");
            }
        }
    }

    fn delete_copy(&mut self, name: &str, copy: &Disk, reason: &'static str) {
        let object = (Kind::DataVolume, name, &copy.meta);
        self.plan
            .destroy(self.context, Grounds::Restore, object, reason);
    }
}
