//! Creates and deletes the VolumeSnapshots of backups.

use futures::{StreamExt, TryStreamExt, stream};
use guestcluster_api::backup::{BackupPhase, GuestClusterBackup};
use guestcluster_api::labels;
use guestcluster_external_apis::snapshot::{VolumeSnapshot, VolumeSnapshotClass};
use guestcluster_planner::facts::backup;
use guestcluster_planner::features::backup::volumes::Summary;
use guestcluster_planner::features::backup::{Input, volumes};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::error::{Class, Classify};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::Value;

use super::Reconcile;
use crate::cache::{convert, guest_volumes};
use crate::error::Error;
use crate::infra_api::claims::claim_like;

const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const PARALLEL_READS: usize = 8;

impl Reconcile<'_> {
    /// Describes the guest's volumes, if a backup is about to begin.
    pub(super) async fn volumes(
        &self,
        cluster: Option<&ResolvedGuest>,
        backups: &[&GuestClusterBackup],
    ) -> Result<Summary, Error> {
        let is_pending = |backup: &&GuestClusterBackup| {
            backup
                .status
                .iter()
                .all(|own| own.phase == BackupPhase::Pending)
        };
        let cluster = cluster.filter(|cluster| cluster.running.backups().is_some());
        let Some(cluster) = cluster.filter(|_| backups.iter().any(is_pending)) else {
            return Ok(Summary::default());
        };
        let stores = self.context.stores;
        let disks = guest_volumes::volumes(
            &stores.disks,
            &self.guest,
            labels::DISK_VOLUME,
            convert::disk,
        );
        let names = volumes::with_data(&disks);
        let depends_on_site = cluster.takes_snapshots(true) != cluster.takes_snapshots(false);
        Ok(Summary {
            count: u32::try_from(names.len()).unwrap_or(u32::MAX),
            have_snapshot_class: depends_on_site
                && !names.is_empty()
                && stores.snapshots.is_ready()
                && self.have_snapshot_class(&names).await?,
        })
    }

    async fn have_snapshot_class(&self, volumes: &[&String]) -> Result<bool, Error> {
        let infra = self.context.infra;
        let api = Api::<VolumeSnapshotClass>::all(infra.client.clone());
        let params = ListParams::default();
        let classes = infra
            .writer
            .with_timeout("list VolumeSnapshotClasses".to_owned(), api.list(&params));
        let classes = classes.await?;
        let reads = volumes
            .iter()
            .map(|volume| self.read::<PersistentVolumeClaim>(volume));
        let mut claims = stream::iter(reads.collect::<Vec<_>>()).buffered(PARALLEL_READS);
        while let Some(claim) = claims.try_next().await? {
            let driver = claim
                .as_ref()
                .and_then(|own| own.annotations().get(PROVISIONER));
            let defaults = classes
                .iter()
                .filter(|class| class.is_default() && Some(&class.driver) == driver);
            // The snapshot controller refuses to choose between several.
            if defaults.count() != 1 {
                return Ok(false);
            }
        }
        Ok(true)
    }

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
