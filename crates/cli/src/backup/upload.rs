//! Copies a downloaded backup to a PVC of its own, from which a restore reads it.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use guestcluster_api::backup::{BackupLocation, Destination, FILE_SUFFIX, PvcDestination};
use guestcluster_api::{labels, names};
use guestcluster_backup::archive::{self, Header};
use guestcluster_backup::transfer::PART_BYTES;
use guestcluster_backup::{Hashed, Keys};
use guestcluster_planner::features::backup::pod;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;

use super::mebibytes;
use super::transfer_pod::{TransferPod, operators};

/// A verified backup on this computer.
pub struct LocalFile {
    path: PathBuf,
    size: u64,
    pub sha256: String,
    pub header: Header,
}

impl LocalFile {
    pub fn open(path: &Path, keys: &Keys) -> Result<Self> {
        let read = || -> Result<_> {
            let mut file = Hashed::new(File::open(path)?);
            let header = archive::extract(&mut file, keys, None, &mut io::sink())?.header;
            Ok(Self {
                path: path.to_owned(),
                size: file.size(),
                sha256: file.sha256(),
                header,
            })
        };
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    fn claim(&self) -> String {
        names::upload_claim(&self.header.manifest.cluster, &self.sha256)
    }

    pub fn location(&self, key_secret: &str) -> BackupLocation {
        let pvc = Some(PvcDestination {
            claim_name: self.claim(),
        });
        BackupLocation {
            destination: Destination { pvc, s3: None },
            key_secret: key_secret.to_owned(),
            file: format!("backup{FILE_SUFFIX}"),
        }
    }

    pub async fn upload(
        &self,
        client: &Client,
        namespace: &str,
        storage_class: Option<&str>,
    ) -> Result<()> {
        let operators = operators(client).await;
        let image = operators.iter().find_map(|own| {
            own.data["spec"]["template"]["spec"]["containers"][0]["image"].as_str()
        });
        let image = image.context("cannot read the operator's Deployment for its image: ask an administrator to restore this file")?;
        // A second attempt writes the file beside the first. The rest is for the filesystem.
        let size = format!("{}Gi", ((self.size * 5 / 2) >> 30) + 1);
        let (name, claims) = (
            self.claim(),
            Api::<PersistentVolumeClaim>::namespaced(client.clone(), namespace),
        );
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": { "name": name, "labels": { labels::BACKUP_STORAGE: "true" }, "annotations": { labels::ALLOW_DATA_LOSS: "true" } },
            "spec": { "accessModes": ["ReadWriteOnce"], "storageClassName": storage_class, "resources": { "requests": { "storage": size } } },
        });
        let claim: PersistentVolumeClaim = serde_json::from_value(claim)?;
        claims
            .patch(
                &name,
                &PatchParams::apply("kubectl-guestcluster"),
                &Patch::Apply(claim),
            )
            .await
            .with_context(|| format!("cannot create PVC {name}"))?;
        let location = self.location("");
        let pod = pod::upload(namespace, image, &location, (&self.sha256, self.size));
        let result = TransferPod::run(client, pod, None, async |pod| self.send(pod).await).await;
        if result.is_err() {
            remove(client, namespace, &name).await;
        }
        result
    }

    async fn send(&self, pod: &TransferPod) -> Result<()> {
        eprintln!(
            "Uploading {} to PVC {}",
            mebibytes(self.size.cast_signed()),
            self.claim()
        );
        let file = File::open(&self.path)?;
        for offset in (0..self.size).step_by(PART_BYTES.try_into()?) {
            let mut part = Vec::new();
            (&file).take(PART_BYTES).read_to_end(&mut part)?;
            pod.send(
                http::Method::PUT,
                &format!("{}/{offset}", self.sha256),
                &part,
            )
            .await?;
        }
        pod.succeeded().await
    }
}

/// Deletes the PVC of an upload. A failure is only a warning, because the user has the file.
pub async fn remove(client: &Client, namespace: &str, name: &str) {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), namespace);
    match claims.delete(name, &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => {}
        Err(error) => eprintln!(
            "warning: cannot delete PVC {name}: {}",
            crate::output::describe(&error.into())
        ),
        Ok(_) => {}
    }
}
