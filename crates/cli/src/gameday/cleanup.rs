//! Deletes what a game day created. Every such object has the guest's name.

use anyhow::{Result, bail};
use guestcluster_api::{GuestCluster, GuestClusterBackup, HostMaintenance, labels};
use guestcluster_shell::apply::Object;
use guestcluster_shell::error::is_absent;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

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

    /// Uncordons the drained host, if there is one.
    pub async fn end_drain(&self) -> Result<()> {
        self.delete(Api::<HostMaintenance>::all(self.client.clone()))
            .await
            .map(drop)
    }

    pub async fn clean_up(&self) -> Result<String> {
        self.until(async || {
            // Both are requested, even if one fails.
            let drain = self
                .delete(Api::<HostMaintenance>::all(self.client.clone()))
                .await;
            let guest = self.delete(self.api::<GuestCluster>()).await;
            ensure_gone(drain?.or(guest?))?;
            ensure_gone(self.delete_backups().await?)?;
            ensure_gone(self.delete(self.api::<PersistentVolumeClaim>()).await?)?;
            ensure_gone(self.delete(self.api::<Secret>()).await?)?;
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
        if self
            .created_kinds
            .borrow()
            .contains("PersistentVolumeClaim")
        {
            return self.delete(api).await;
        }
        let (mut remaining, expire) = (None, Patch::Merge(json!({ "spec": { "expire": true } })));
        let backups = list(api.clone(), None).await?.into_iter();
        for backup in backups.filter(|backup| backup.spec.cluster_name == self.name) {
            let name = backup.name_any();
            api.patch(&name, &PatchParams::default(), &expire).await?;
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
