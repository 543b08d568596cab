//! Carries out the actions, with the commands that the docs give.

use anyhow::{Context as _, Result};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::Sequence;
use super::effects::Effects;
use super::manifests::{ELSEWHERE, VERSION, addons, object, version, workers};
use super::plan::{Action, Wait};
use super::way_out::TIMEOUT;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

impl Sequence<'_> {
    pub(super) async fn act(&mut self, action: Action) -> Result<()> {
        match action {
            Action::Resize { replicas, cpu } => {
                self.edit(json!({ "workers": workers(replicas, cpu) }))
                    .await
            }
            Action::RetainDisks(retain) => {
                let disks = if retain { "Retain" } else { "Delete" };
                self.edit(json!({ "deletion": { "disks": disks } })).await
            }
            Action::Pause(paused) => self.edit(json!({ "paused": paused })).await,
            Action::Hibernate => self.edit(json!({ "hibernated": true })).await,
            Action::Revoke => {
                self.effects.revoke();
                let credentials = json!({ "kubeconfigGeneration": self.next_number() });
                self.edit(json!({ "credentials": credentials })).await
            }
            Action::Upgrade => self.upgrade().await,
            Action::Drain { control_plane } => self.drain(control_plane).await,
            Action::Rotate => self.rotate(false).await,
            Action::CancelRotation => self.rotate(true).await,
            Action::Autoscale { grows } => Box::pin(self.autoscale(grows)).await,
            Action::OfferClass => self.offer_class().await,
            Action::UseClass => self.use_class().await,
            Action::ReviseClass => self.publish_class(&self.offered_class()?).await,
            Action::DeleteClass => {
                let class = self.offered_class()?;
                self.kubectl(&format!("delete --ignore-not-found gcc {class}"))
                    .await
            }
            Action::SetAddon { prune } => self.edit(json!({ "addons": addons(Some(prune)) })).await,
            Action::RemoveAddon => self.edit(json!({ "addons": addons(None) })).await,
            Action::AddVolume => self.add_volume().await,
            Action::Backup => self.back_up().await,
            Action::Restore { oldest } => self.restore(oldest).await,
            Action::RestoreElsewhere => Box::pin(self.restore_elsewhere()).await,
            Action::Cancel => self.cancel().await,
            Action::Orphan => self.delete(true).await,
            Action::Delete => self.delete(false).await,
            Action::Apply { with_restore } => self.create(with_restore).await,
            Action::Recreate { fails } => self.recreate(fails).await,
        }
    }

    fn api(&self) -> Api<GuestCluster> {
        Api::namespaced(self.guest.env.client(), self.guest.namespace)
    }

    pub(super) async fn find(&self) -> Result<Option<GuestCluster>> {
        Ok(self.api().get_opt(self.guest.name).await?)
    }

    pub(super) async fn kubectl(&self, line: &str) -> Result<()> {
        let line = format!("-n {} {line}", self.guest.namespace);
        kubectl(self.guest.env, &line).await.map(drop)
    }

    async fn apply(&self, mut object: Value) -> Result<()> {
        object["metadata"]["namespace"] = json!(self.guest.namespace);
        apply(self.guest.env, &object).await
    }

    pub(super) async fn patch(&self, spec: &Value) -> Result<()> {
        let patch = Patch::Merge(json!({ "spec": spec }));
        let (api, params) = (self.api(), PatchParams::default().validation_strict());
        api.patch(self.guest.name, &params, &patch).await?;
        Ok(())
    }

    /// Edits the GuestCluster, or the manifest while there is none.
    pub(super) async fn edit(&mut self, spec: Value) -> Result<()> {
        if spec.get("workers").is_some() {
            self.effects.release_workers();
        }
        json_patch::merge(&mut self.manifest, &spec);
        if self.find().await?.is_some() {
            self.patch(&spec).await?;
        }
        Ok(())
    }

    fn offered_class(&self) -> Result<String> {
        self.offered.clone().context("no class is offered")
    }

    async fn offer_class(&mut self) -> Result<()> {
        let [a, b] = self.classes();
        let class = if self.offered.as_ref() == Some(&a) {
            b
        } else {
            a
        };
        self.publish_class(&class).await?;
        let (namespace, key) = (self.guest.namespace, labels::CLASSES);
        self.kubectl(&format!(
            "annotate --overwrite ns {namespace} {key}={class}"
        ))
        .await?;
        if self.offered.replace(class).is_none() {
            let guest = self.observe().await?;
            self.expected.enforce_class(guest.as_ref());
        }
        Ok(())
    }

    pub(super) async fn use_class(&mut self) -> Result<()> {
        let class = json!({ "name": self.offered_class()? });
        let pinned = self
            .find()
            .await?
            .as_ref()
            .map(version)
            .filter(|own| *own != VERSION);
        self.edit(json!({ "classRef": class, "version": pinned, "image": null }))
            .await
    }

    async fn add_volume(&mut self) -> Result<()> {
        // Only a guest that serves creates volumes.
        self.wait(Wait::Ready).await?;
        let number = self.next_number();
        let name = format!("{}-pv-{number:028x}", self.guest.name);
        let labels = json!({ labels::CLUSTER: self.guest.name, labels::DISK: labels::DISK_VOLUME });
        self.apply(json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
            "metadata": { "name": name, "labels": labels },
            "spec": { "source": { "blank": {} }, "storage": { "resources": { "requests": { "storage": "1Gi" } } } },
        }))
        .await?;
        self.expected.add_volume(name);
        Ok(())
    }

    async fn back_up(&mut self) -> Result<()> {
        let name = format!("manual-{}", self.next_number());
        let spec = json!({ "clusterName": self.guest.name });
        self.apply(object("GuestClusterBackup", &name, &spec)).await
    }

    async fn restore(&mut self, oldest: bool) -> Result<()> {
        if self.expected.own_backups().is_empty() {
            self.back_up().await?;
            self.wait(Wait::Ready).await?;
        }
        let backups = self.expected.own_backups();
        let backup = if oldest {
            backups.first()
        } else {
            backups.last()
        };
        let backup = backup.context("the guest has no completed backup")?;
        let saved = self
            .namespaced::<GuestClusterBackup>()
            .get(backup)
            .await?
            .status;
        let saved = saved
            .and_then(|status| status.kubernetes_version)
            .context("the backup has no version")?;
        if saved == version(&self.guest.get().await?) {
            return self.request_restore(&["--backup", backup]).await;
        }
        // This undoes an upgrade, which may have replaced workers already.
        self.effects.release_workers();
        let patch = json!({ "spec": self.version_edit(&saved).await? }).to_string();
        self.request_restore(&["--backup", backup, "--patch", &patch])
            .await
    }

    async fn restore_elsewhere(&mut self) -> Result<()> {
        self.wait(Wait::Ready).await?;
        let guest = self.guest.get().await?;
        let last = guest
            .status
            .as_ref()
            .and_then(|status| status.restore.as_ref());
        let destination = json!({ "pvc": { "claimName": ELSEWHERE } });
        self.patch(&json!({ "restore": {
            "id": last.map_or(0, |last| last.request.id) + 1,
            "clusterUID": guest.metadata.uid, "cancel": false,
            "location": { "destination": destination, "keySecret": "key", "file": "backup.tar.gz.age" },
        }}))
        .await?;
        // The request must not count as forbidden because classes arrive after it.
        self.wait(Wait::Idle).await
    }

    async fn cancel(&mut self) -> Result<()> {
        match self.run_plugin(&["--cancel"]).await {
            // The restore was faster.
            Err(error)
                if error
                    .to_string()
                    .contains("no restore that can be cancelled") =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Runs `kubectl guestcluster restore`, and interrupts it once it has written its request.
    pub(super) async fn run_plugin(&mut self, flags: &[&str]) -> Result<()> {
        let request =
            async || Ok::<_, anyhow::Error>(self.find().await?.map(|guest| guest.spec.restore));
        let before = request().await?;
        let command = [
            "restore",
            self.guest.name,
            "-n",
            self.guest.namespace,
            "--yes",
        ];
        let mut arguments = [&command, flags].concat();
        // Backups are actions of their own, whose results the sequence tracks.
        arguments.extend((!flags.contains(&"--cancel")).then_some("--skip-backup"));
        let written = until("the plugin writes its request", TIMEOUT, || async {
            Ok((request().await? != before).then_some(()))
        });
        tokio::select! {
            result = written => result,
            // The status has the outcome of a request that was written.
            result = self.guest.env.plugin(&arguments) => match result {
                Err(error) if request().await? == before => Err(error),
                _ => Ok(()),
            },
        }
    }

    async fn delete(&mut self, orphans: bool) -> Result<()> {
        let guest = self.observe().await?.context("there is no GuestCluster")?;
        self.manifest = json!(guest.spec);
        if !orphans {
            self.expected.begin_deletion(&guest);
        }
        let cascade = if orphans { "orphan" } else { "background" };
        self.kubectl(&format!(
            "delete guestcluster {} --wait=false --cascade={cascade}",
            self.guest.name
        ))
        .await
    }

    /// Returns whether the last GuestCluster has left its machines. Without an owner on its CA
    /// Secrets, even a plain deletion does.
    async fn begin_guest(&mut self) -> Result<bool> {
        let is_orphaned = !self.guest.vms().await?.is_empty();
        self.expected
            .begin_guest(is_orphaned, self.offered.is_some());
        if !is_orphaned {
            self.effects = Effects::default();
        }
        Ok(is_orphaned)
    }

    async fn create(&mut self, with_restore: bool) -> Result<()> {
        let is_orphaned = self.begin_guest().await?;
        // A request without a UID is for CAs that only the plugin brings back.
        let is_applicable = is_orphaned || self.manifest["restore"]["clusterUID"].is_string();
        if !(with_restore && is_applicable) {
            json_patch::merge(&mut self.manifest, &json!({ "restore": null }));
        }
        self.apply(object("GuestCluster", self.guest.name, &self.manifest))
            .await
    }

    async fn recreate(&mut self, fails: bool) -> Result<()> {
        let backup = self.expected.own_backups().pop();
        let (Some(backup), false) = (backup, self.begin_guest().await?) else {
            return self.create(false).await;
        };
        let patch = json!({ "spec": { "restore": { "sha256": "0".repeat(64) } } }).to_string();
        let flags = ["--backup", &backup, "--patch", &patch];
        self.run_plugin(&flags[..if fails { 4 } else { 2 }]).await
    }
}
