//! Creates the PVC and the key of backups without a destination, and releases them.

use guestcluster_api::{labels, names};
use guestcluster_backup::Keys;
use guestcluster_planner::features::backup::built_in::{self, Wanted};
use guestcluster_planner::features::backup::{Claim, Storage};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::error::{Class, Classify};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::Reconcile;
use crate::error::Error;
use crate::infra_api::Namespaced;

impl Reconcile<'_> {
    /// A refusal, as by a ResourceQuota, is the error in the result.
    pub(super) async fn provide(
        &self,
        cluster: Option<&ResolvedGuest>,
        wanted: Option<&Wanted>,
    ) -> Result<Storage, Error> {
        let Some(wanted) = wanted else {
            return Ok(Storage::default());
        };
        let cluster = cluster.filter(|_| wanted.must_exist);
        let result = async {
            let key =
                |cluster| async move { Ok(built_in::key(cluster, wanted, &Keys::generate())) };
            self.ensure::<Secret>(wanted, cluster.map(key)).await?;
            let claim = |cluster| async move {
                let class = self.root_disk_class(cluster).await?;
                Ok(built_in::claim(cluster, wanted, class.as_deref()))
            };
            self.ensure::<PersistentVolumeClaim>(wanted, cluster.map(claim))
                .await
        };
        match result.await {
            Ok(claim) => {
                let claim = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none());
                let created = claim.and_then(|claim| claim.creation_timestamp());
                Ok(Storage {
                    built_in: created.map_or(Claim::Gone, |time| Claim::Since(time.0)),
                    ..Storage::default()
                })
            }
            Err(error) if matches!(error.class(), Class::Transient | Class::Conflict) => Err(error),
            Err(error) => Ok(Storage {
                error: Some(error.to_string()),
                ..Storage::default()
            }),
        }
    }

    async fn root_disk_class(&self, cluster: &ResolvedGuest) -> Result<Option<String>, Error> {
        for machine in cluster
            .status
            .iter()
            .flat_map(|own| &own.control_plane.machines)
        {
            let name = names::root_disk(&machine.name);
            if let Some(disk) = self.read::<PersistentVolumeClaim>(&name).await? {
                return Ok(disk.spec.and_then(|spec| spec.storage_class_name));
            }
        }
        Ok(None)
    }

    /// `manifest` is awaited only if the object is missing.
    async fn ensure<K: Namespaced>(
        &self,
        wanted: &Wanted,
        manifest: Option<impl Future<Output = Result<Value, Error>>>,
    ) -> Result<Option<K>, Error> {
        let (name, writer) = (
            names::backup_storage(&self.guest.name),
            self.context.infra.writer,
        );
        let Some(live) = self.read::<K>(&name).await? else {
            let Some(manifest) = manifest else {
                return Ok(None);
            };
            let manifest = manifest.await?;
            self.context.leader.check()?;
            return Ok(Some(
                writer.create(&self.api(), &manifest).await?.into_object(),
            ));
        };
        let is_ours = live
            .labels()
            .get(labels::BACKUP_OF)
            .is_some_and(|of| **of == *self.guest.name);
        if wanted.is_released && is_ours && !live.owner_references().is_empty() {
            self.context.leader.check()?;
            let operations = json!([
                { "op": "test", "path": "/metadata/uid", "value": live.uid() },
                { "op": "remove", "path": "/metadata/ownerReferences" },
            ]);
            writer.patch(&self.api::<K>(), &name, operations).await?;
        }
        Ok(Some(live))
    }
}
