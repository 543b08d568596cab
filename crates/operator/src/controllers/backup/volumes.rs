//! Creates and deletes the VolumeSnapshots of backups.

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::labels;
use guestcluster_external_apis::snapshot::VolumeSnapshot;
use guestcluster_planner::facts::backup;
use guestcluster_planner::features::backup::{Input, volumes};
use guestcluster_runtime::error::{Class, Classify};
use guestcluster_runtime::store::NamespacedName;
use serde_json::Value;

use super::Reconcile;
use crate::cache::{convert, guest_volumes};
use crate::error::Error;
use crate::infra_api::claims::claim_like;

impl Reconcile<'_> {
    /// Takes the next step, and returns whether there was one.
    pub(super) async fn snapshot_volumes(&self, input: &Input<'_>) -> Result<bool, Error> {
        let mut statuses = input.backups.iter().filter_map(|one| one.status.as_ref());
        if statuses.all(|status| status.volumes.is_none()) {
            return Ok(false);
        }
        let (stores, guest) = (self.context.stores, &self.guest);
        let disks =
            guest_volumes::volumes(&stores.disks, guest, labels::DISK_VOLUME, convert::disk);
        let snapshots = guest_volumes::snapshots(stores, guest);
        let Some(mut step) = volumes::next_step(input, &disks, snapshots.as_ref()) else {
            return Ok(false);
        };
        for (volume, manifest) in std::mem::take(&mut step.snapshots) {
            match self.create_snapshot(&volume, manifest).await {
                Err(error) if error.class() == Class::Transient => return Err(error),
                Err(error) => step.fail(&error.to_string()),
                Ok(()) => {}
            }
        }
        self.set_status(step.backup, &step.status).await?;
        Ok(true)
    }

    async fn create_snapshot(&self, volume: &str, mut manifest: Value) -> Result<(), Error> {
        let claim = claim_like(self.context.infra, &self.guest.namespace, volume).await?;
        manifest["metadata"]["annotations"][labels::CLAIM] = claim.to_string().into();
        self.create::<VolumeSnapshot>(&manifest).await
    }

    pub(super) async fn delete_snapshots(&self, backup: &GuestClusterBackup) -> Result<(), Error> {
        let (stores, status) = (self.context.stores, backup.status.as_ref());
        let (Some(location), Some(snapshots)) = (
            status.and_then(|status| status.location.as_ref()),
            guest_volumes::snapshots(stores, &self.guest),
        ) else {
            return Ok(());
        };
        for (name, _) in backup::of_file(&snapshots, &location.file) {
            let name = NamespacedName::new(&self.guest.namespace, name);
            if let Some(snapshot) = stores.snapshots.get(&name) {
                self.delete_cached(snapshot.as_ref()).await?;
            }
        }
        Ok(())
    }
}
