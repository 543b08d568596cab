//! Deletes what a game day created. Every such object is named after the guest.

use anyhow::{Result, bail};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_runtime::apply::Object;
use guestcluster_runtime::error::is_absent;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::faults;
use super::guest::Guest;
use crate::connection::list;

impl Guest {
    pub fn cleanup_command(&self) -> String {
        format!(
            "kubectl -n {} delete hm,guestcluster,gcb,pvc,secret -l {}={}",
            self.namespace,
            labels::GAMEDAY,
            self.name
        )
    }

    /// Ends what an experiment does to the site: its fault, its load and its drain.
    pub async fn release_site(&self) -> Result<()> {
        faults::undo(self).await?;
        self.until(async || ensure_gone(self.delete(self.api::<Pod>()).await?))
            .await?;
        self.delete(Api::<HostMaintenance>::all(self.client.clone()))
            .await
            .map(drop)
    }

    pub async fn delete_for_recreation(&self) -> Result<()> {
        self.is_recreated.set(true);
        self.until(async || ensure_gone(self.delete(self.api::<GuestCluster>()).await?))
            .await
    }

    pub async fn clean_up(&self) -> Result<String> {
        // The guest stays if this fails, because the undo may need its machine.
        faults::undo(self).await?;
        self.until(async || {
            // All are requested, even if one fails.
            let load = self.delete(self.api::<Pod>()).await;
            let drain = self
                .delete(Api::<HostMaintenance>::all(self.client.clone()))
                .await;
            let guest = self.delete(self.api::<GuestCluster>()).await;
            ensure_gone(load?.or(drain?).or(guest?))?;
            ensure_gone(self.delete_backups().await?)?;
            ensure_gone(self.delete(self.api::<PersistentVolumeClaim>()).await?)?;
            ensure_gone(self.delete(self.api::<Secret>()).await?)?;
            // A recreation that was cut short leaves CAs without an owner.
            if self.is_recreated.get() {
                let selector = format!("{}={}", labels::GAMEDAY, self.name);
                let (api, own) = (
                    self.api::<Secret>(),
                    ListParams::default().labels(&selector),
                );
                api.delete_collection(&DeleteParams::default(), &own)
                    .await?;
            }
            Ok(format!("Deleted {self}"))
        })
        .await
    }

    /// Requests a deletion, and describes the object if it still existed.
    async fn delete<K: Object>(&self, api: Api<K>) -> Result<Option<String>> {
        // The user may have no permissions for the kinds of other experiments.
        let kind = K::kind(&());
        if !self.created_kinds.borrow().contains(&*kind) {
            return Ok(None);
        }
        match api.delete(&self.name, &DeleteParams::background()).await {
            Ok(_) => Ok(Some(format!("{kind} {}", self.name))),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Includes scheduled backups. A file outlives its object unless the backup expires.
    async fn delete_backups(&self) -> Result<Option<String>> {
        let api = self.api::<GuestClusterBackup>();
        let is_temporary = self
            .created_kinds
            .borrow()
            .contains("PersistentVolumeClaim");
        let (mut remaining, expire) = (None, Patch::Merge(json!({ "spec": { "expire": true } })));
        let backups = list(api.clone(), None).await?.into_iter();
        for backup in backups.filter(|backup| backup.spec.cluster_name == self.name) {
            let name = backup.name_any();
            if is_temporary {
                api.delete(&name, &DeleteParams::background()).await?;
            } else {
                api.patch(&name, &PatchParams::default(), &expire).await?;
            }
            let message = backup
                .status
                .and_then(|status| status.message)
                .unwrap_or_default();
            remaining = Some(format!("GuestClusterBackup {name}. {message}"));
        }
        Ok(remaining)
    }
}

fn ensure_gone(remaining: Option<String>) -> Result<()> {
    match remaining {
        Some(object) => bail!("waiting for the deletion of {object}"),
        None => Ok(()),
    }
}
