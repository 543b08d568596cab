//! Replaces the data of a guest's volumes with a backup's snapshots.
//!
//! A PersistentVolume names its DataVolume, so that has to be deleted and created again. Some storage
//! deletes a volume's snapshots with it, so both the new and the old data are first copied in full.

mod copies;

use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::spec::DiskPolicy;
use guestcluster_api::{labels, names};
use guestcluster_capacity::Requests;
use serde_json::json;

use super::{HALTED, Restore};
use crate::facts::backup::{expected, of_file};
use crate::facts::quota::disk_usage;
use crate::facts::removal::Grounds;
use crate::facts::{Context, count};
use crate::features::restore::quota::restore_shortfall;
use crate::lifecycle::PlanBuilder;
use crate::model::action::{Action, Kind, Object, RestoreAction};
use crate::model::digest::digest;
use crate::model::observed::Disk;
use crate::model::volumes::snapshots::{NOT_SERVED, Snapshot};
use crate::model::volumes::{BIND_NOW, CLONE_TYPE, FULL_COPY, ReclaimPolicy};

/// The limit of `status.restore.volumes`.
const MAX_VOLUMES: usize = 1000;

/// What a copy holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    /// What the volume held when the guest was stopped.
    Old,
    /// The snapshot.
    New,
}

/// Undoes a half-finished switch, so that each volume that a deletion retains has its own name again.
/// Returns whether that is done.
pub(crate) fn undo_switch(context: &Context<'_>, plan: &mut PlanBuilder) -> bool {
    let is_switching = |status: &&RestoreStatus| {
        matches!(
            status.phase,
            RestorePhase::Stopping | RestorePhase::Cancelling
        )
    };
    let Some(status) = context.previous.restore.as_ref().filter(is_switching) else {
        return true;
    };
    let mut kept = status.clone();
    let mut restore = Restore {
        context,
        plan,
        status,
    };
    if context.desired.disks != DiskPolicy::Retain {
        let volumes = &mut kept.volumes;
        volumes.retain(|volume| restore.policy(volume) != Some(ReclaimPolicy::Delete));
    }
    restore.status = &kept;
    if restore.switch_volumes(Data::Old) {
        return true;
    }
    if context.desired.disks != DiskPolicy::Retain {
        let message = format!(
            "Putting back the data of the retained volumes, which a restore had replaced. To give one \
             up, annotate its DataVolume and its old copy with {}=Delete",
            labels::RECLAIM_POLICY
        );
        restore
            .plan
            .block(guestcluster_api::conditions::Reason::Pending, message);
    }
    false
}

impl<'a> Restore<'a> {
    /// Copies each snapshot while the guest still runs. Returns the volumes and what to wait for, or
    /// why they cannot be restored.
    pub(super) fn stage_volumes(
        &mut self,
        replaced: &[String],
    ) -> Result<(Vec<String>, Option<String>), String> {
        if !self.status.request.volumes {
            return Ok((Vec::new(), None));
        }
        let (snapshots, mut wait) = (self.snapshots()?, None);
        for (name, snapshot) in &snapshots {
            let copy = self.copy_name(Data::New, &snapshot.volume);
            let live = self.context.unfiltered.csi.copies.get(&copy);
            if !snapshot.ready {
                let cause = snapshot.error.as_deref().unwrap_or("it is not ready yet");
                wait.get_or_insert(format!("waiting for VolumeSnapshot {name}: {cause}"));
            } else if !live.is_some_and(is_usable) {
                wait.get_or_insert(progress(&copy, live));
                if live.is_none() {
                    self.copy_snapshot(name, snapshot);
                }
            }
        }
        let wait = wait.or_else(|| self.volume_blocker(&snapshots, replaced));
        let volumes = snapshots.iter().map(|(_, one)| one.volume.clone());
        Ok((volumes.collect(), wait))
    }

    fn copy_snapshot(&mut self, name: &str, snapshot: &Snapshot) {
        let copy = self.copy_name(Data::New, &snapshot.volume);
        let mut object = self.data_volume(&copy, labels::DISK_COPY, "snapshot", name);
        object.body["spec"]["pvc"] = snapshot.claim.clone();
        self.plan.push(Action::Create(object));
    }

    fn snapshots(&self) -> Result<Vec<(&'a String, &'a Snapshot)>, String> {
        if !self.context.desired.volumes.enabled {
            return Err(
                "volumes cannot be restored unless spec.volumes.enabled is true".to_owned(),
            );
        }
        let all = self.context.unfiltered.csi.snapshots.as_ref();
        let location = self.status.request.location.as_ref();
        let file = location.map_or("", |location| &location.file);
        let found = of_file(all.ok_or(NOT_SERVED)?, file);
        let problem = match (found.len(), expected(&found)) {
            (0, _) => "no volume snapshots in this namespace".to_owned(),
            (some, all) if count(some) < all => {
                format!("only {some} of its {all} volume snapshots")
            }
            (some, _) if some > MAX_VOLUMES => format!("more than {MAX_VOLUMES} volume snapshots"),
            _ => return Ok(found),
        };
        Err(format!(
            "the backup has {problem}: choose another, or restore without --volumes"
        ))
    }

    /// Returns why the volumes could not be switched after the guest has stopped.
    fn volume_blocker(
        &self,
        snapshots: &[(&String, &Snapshot)],
        replaced: &[String],
    ) -> Option<String> {
        let mut machines = self.context.machines.values();
        if let Some(machine) = machines.find(|machine| machine.is_unmanaged()) {
            return Some(format!(
                "{} must be stopped, but is annotated as unmanaged",
                machine.name
            ));
        }
        let mut needed = Requests::new();
        for (_, snapshot) in snapshots {
            let size = snapshot.claim["resources"]["requests"]["storage"].as_str();
            let class = snapshot.claim["storageClassName"].as_str();
            needed.add(&disk_usage(class, size.unwrap_or_default()));
        }
        let cause = restore_shortfall(self.context, replaced, &needed)?;
        Some(format!(
            "{cause}, because the volumes' current data is kept until the restore ends. Raise the quota"
        ))
    }

    /// Only workers that run now are started again.
    pub(super) fn record_running_workers(&self, status: &mut RestoreStatus) {
        let vms = self.context.observed.vms.iter();
        for (name, vm) in vms.filter(|_| status.request.volumes) {
            if vm.meta.pool.as_deref() != Some(names::CONTROL_PLANE_POOL)
                && vm.run_strategy.as_deref() != Some(HALTED)
                && !vm.unmanaged
                && !status.replaced_machines.contains(name)
                && !status.restarted_machines.contains(name)
            {
                status.restarted_machines.push(name.clone());
            }
        }
    }

    /// Returns whether a user has started a worker since the phase began.
    pub(super) fn has_unrecorded_worker(&self) -> bool {
        let mut status = self.status.clone();
        self.record_running_workers(&mut status);
        status != *self.status
    }

    /// Stops the workers, puts `data` into the volumes, and starts them. Returns whether all is done.
    pub(super) fn switch_volumes(&mut self, data: Data) -> bool {
        let (status, workers) = (self.status, &self.status.restarted_machines);
        let mut pending: Vec<_> = status.volumes.iter().collect();
        pending.retain(|volume| !self.holds(volume, data));
        if pending.is_empty() {
            return self.set_run_strategy_of(workers, "Always");
        }
        // A user may have started any machine since, and it would attach the volumes.
        let listed = [&**workers, &status.replaced_machines].concat();
        let running = self.context.unfiltered.vmis.keys().cloned();
        self.set_run_strategy_of(&listed, HALTED);
        if self.are_off(&listed.into_iter().chain(running).collect::<Vec<_>>()) {
            let waits: Vec<_> = pending.iter().map(|one| self.switch(one, data)).collect();
            let left = waits.len();
            self.report(&format!("replacing volumes ({left} left): {}", waits[0]));
        }
        false
    }

    fn holds(&self, volume: &str, data: Data) -> bool {
        let csi = &self.context.unfiltered.csi;
        let live = csi.data_volumes.get(volume);
        if self.is_cloned_from(volume, data) {
            return live.is_some_and(is_usable);
        }
        // Without a complete copy, the volume is untouched or did not exist.
        let is_original =
            live.is_some_and(|live| !live.meta.deleting) && !self.is_cloned_from(volume, Data::New);
        data == Data::Old && (is_original || !self.copy(Data::Old, volume).is_some_and(is_usable))
    }

    /// Takes the next step for one volume, and returns what it waits for.
    fn switch(&mut self, volume: &str, data: Data) -> String {
        let csi = &self.context.unfiltered.csi;
        let (source, old) = (
            self.copy_name(data, volume),
            self.copy_name(Data::Old, volume),
        );
        if data == Data::New
            && let Some(wait) = self.repeat_clones(volume)
        {
            return wait;
        }
        if !self.copy(data, volume).is_some_and(is_usable) {
            return format!("DataVolume {source} is gone, so the restore can only be cancelled");
        }
        let Some(live) = csi.data_volumes.get(volume) else {
            if csi.pvcs.contains_key(volume) {
                return format!("waiting for the deletion of PVC {volume}");
            }
            let mut object = self.data_volume(volume, labels::DISK_VOLUME, "pvc", &source);
            object.body["metadata"]["annotations"][labels::CLONED_FROM] = json!(source);
            self.clone_volume(volume, object);
            return progress(volume, None);
        };
        if self.is_cloned_from(volume, data) {
            return progress(volume, Some(live));
        }
        let kept = csi.copies.get(&old);
        if kept.is_some_and(is_usable) {
            self.plan.destroy(
                self.context,
                Grounds::Restore,
                (Kind::DataVolume, volume, &live.meta),
                "replaced by a restore",
            );
            return format!("waiting for the deletion of DataVolume {volume}");
        }
        if kept.is_none() {
            let object = self.data_volume(&old, labels::DISK_COPY, "pvc", volume);
            self.clone_volume(volume, object);
        }
        progress(&old, kept)
    }

    /// The clone carries the volume's reclaim policy, which the stopped guest cannot report.
    fn clone_volume(&mut self, volume: &str, mut clone: Object) {
        if let Some(policy) = self.policy(volume) {
            clone.body["metadata"]["annotations"][labels::RECLAIM_POLICY] = json!(policy.as_str());
        }
        self.push(RestoreAction::CloneVolume(clone));
    }

    /// Returns the volume's reclaim policy, also while only its copy exists.
    fn policy(&self, volume: &str) -> Option<ReclaimPolicy> {
        let (csi, old) = (
            &self.context.unfiltered.csi,
            self.copy_name(Data::Old, volume),
        );
        if let Some(live) = csi.data_volumes.get(volume) {
            let inherited = live.meta.retained.then_some(ReclaimPolicy::Retain);
            inherited.or_else(|| csi.recorded_policies.get(volume).copied())
        } else if csi.copies.contains_key(&old) {
            csi.recorded_policies.get(&old).copied()
        } else {
            // It was deleted since the backup, which still has its data.
            Some(ReclaimPolicy::Delete)
        }
    }

    fn is_cloned_from(&self, volume: &str, data: Data) -> bool {
        self.context.unfiltered.csi.cloned_from.get(volume) == Some(&self.copy_name(data, volume))
    }

    fn copy(&self, data: Data, volume: &str) -> Option<&'a Disk> {
        let copies = &self.context.unfiltered.csi.copies;
        copies.get(&self.copy_name(data, volume))
    }

    /// The dot keeps the name from being any guest's volume, so admission lets no VM attach it.
    fn copy_name(&self, data: Data, volume: &str) -> String {
        let prefix = if data == Data::Old { "old" } else { "new" };
        format!("{prefix}{}{volume}", self.suffix())
    }

    fn suffix(&self) -> String {
        format!("-{}{}", self.status.request.id, self.guest_suffix())
    }

    fn guest_suffix(&self) -> String {
        // A recreated guest repeats both the IDs and the UID in its labels.
        let uid = self
            .status
            .accepted_by
            .as_ref()
            .unwrap_or(&self.context.desired.identity.uid);
        format!("-{}.", digest(uid, 8))
    }

    /// Renders a DataVolume without an owner, like the driver's own volumes.
    fn data_volume(&self, name: &str, purpose: &str, source_kind: &str, source: &str) -> Object {
        let (kind, identity) = (Kind::DataVolume, &self.context.desired.identity);
        let body = json!({
            "apiVersion": kind.api_version(), "kind": kind.name(),
            "metadata": {
                "name": name, "namespace": identity.namespace,
                "labels": { labels::CLUSTER: identity.name, labels::DISK: purpose },
                "annotations": {
                    BIND_NOW: "true", CLONE_TYPE: FULL_COPY,
                },
            },
            "spec": { "source": { source_kind: { "name": source, "namespace": identity.namespace } } },
        });
        let name = name.to_owned();
        Object { kind, name, body }
    }
}

fn is_usable(disk: &Disk) -> bool {
    disk.is_populated() && !disk.meta.deleting
}

fn progress(name: &str, disk: Option<&Disk>) -> String {
    let detail = disk.and_then(|disk| disk.message.as_ref());
    let detail = detail.map(|detail| format!(" ({detail})"));
    format!("filling DataVolume {name}{}", detail.unwrap_or_default())
}
