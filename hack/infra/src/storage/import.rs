//! Reconciles a DataVolume: creates its PVC, waits for a host if it needs one, and fills it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::DynamicObject;
use kube::runtime::controller::Action;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::process::Command;

use super::class::{Class, default_class};
use super::provisioner::{SELECTED_NODE, create_volume, volume_name};
use super::source::Source;
use super::status::{SUCCEEDED, Status, running_since};
use super::{REQUEUE_AFTER, Storage, profile, pvc, resource, worker};
use crate::machine::import_image;
use crate::node_image::NodeImage;
use crate::process;

/// CDI checks only that this annotation is present.
const BIND_IMMEDIATELY: &str = "cdi.kubevirt.io/storage.bind.immediate.requested";
/// The PVC annotation that is set once the data is there.
const POD_PHASE: &str = "cdi.kubevirt.io/storage.pod.phase";
/// The virtual size that the fake assumes for every node image.
const IMAGE_BYTES: u64 = 2 << 30;

/// Why a DataVolume could not be worked on now; it is tried again.
#[derive(Debug)]
pub struct ImportError(anyhow::Error);

impl std::fmt::Display for ImportError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for ImportError {}

/// Brings one DataVolume a step further.
pub async fn reconcile(
    volume: Arc<DynamicObject>,
    storage: Arc<Storage>,
) -> Result<Action, ImportError> {
    if volume.metadata.deletion_timestamp.is_some() || volume.data["status"]["phase"] == SUCCEEDED {
        return Ok(Action::await_change());
    }
    advance(&volume, &storage).await.map_err(ImportError)?;
    Ok(Action::requeue(REQUEUE_AFTER))
}

async fn advance(volume: &DynamicObject, storage: &Storage) -> anyhow::Result<()> {
    let client = &storage.centre.clients.storage;
    let namespace = volume.namespace().unwrap_or_default();
    let import = Import {
        storage,
        volume,
        source: Source::resolve(client, &volume.data["spec"], &namespace).await?,
        claims: Api::namespaced(client.clone(), &namespace),
    };
    let (status, claim) = match import.ensure_claim().await? {
        Ok(claim) => (import.populate(&claim).await?, Some(claim)),
        Err(status) => (status, None),
    };
    let stored = &volume.data["status"];
    let status = status.render(claim.as_ref(), stored, Timestamp::now());
    if status != *stored {
        let patch = json!({"metadata": {"uid": volume.uid()}, "status": status});
        Api::<DynamicObject>::namespaced_with(client.clone(), &namespace, &resource("DataVolume"))
            .patch_status(
                &volume.name_any(),
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await?;
    }
    Ok(())
}

struct Import<'a> {
    storage: &'a Storage,
    volume: &'a DynamicObject,
    source: Source,
    claims: Api<PersistentVolumeClaim>,
}

/// What is written to the volume.
enum Content<'a> {
    Empty,
    Image(&'a NodeImage),
    Disk(PathBuf),
}

impl Import<'_> {
    async fn ensure_claim(&self) -> anyhow::Result<Result<PersistentVolumeClaim, Status>> {
        let name = self.volume.name_any();
        Ok(match self.claims.get_opt(&name).await? {
            Some(claim) if is_owned(&claim, self.volume) => Ok(claim),
            Some(_) => {
                let message = format!("PVC {name} exists and belongs to something else");
                Err(Status::rejected("ErrResourceExists", message))
            }
            None => match self.new_claim() {
                Ok(claim) => Ok(self.claims.create(&PostParams::default(), &claim).await?),
                rejected => rejected,
            },
        })
    }

    fn new_claim(&self) -> Result<PersistentVolumeClaim, Status> {
        let claim = pvc::render(self.volume, &self.profile())
            .map_err(|message| Status::rejected("ErrClaimNotValid", message))?;
        if let Source::Pvc { namespace, name } = &self.source {
            let Some(source) = self.storage.centre.claims.find(namespace, name) else {
                let message = format!("The source pvc {name} doesn't exist");
                return Err(Status::rejected("CloneWithoutSource", message));
            };
            // A Filesystem source is checked only once the PVC exists.
            if let Some(error) =
                pvc::clone_error(&source, &claim).filter(|_| pvc::is_block(&source))
            {
                return Err(Status::rejected("CloneValidationFailed", error));
            }
        }
        Ok(claim)
    }

    /// The status of the StorageProfile that applies; null if there is no such class.
    fn profile(&self) -> Value {
        let Storage {
            classes, profiles, ..
        } = self.storage;
        let spec = &self.volume.data["spec"];
        let class = match spec.get("storage").unwrap_or(&spec["pvc"])["storageClassName"].as_str() {
            Some(name) => classes.find("", name),
            None => default_class(&classes.list(|_| true)),
        };
        class.map_or(Value::Null, |class| {
            let stored = profiles.find("", &class.name_any());
            let spec = stored.as_ref().map_or(&Value::Null, |p| &p.data["spec"]);
            profile::status(&class, spec)
        })
    }

    async fn populate(&self, claim: &PersistentVolumeClaim) -> anyhow::Result<Status> {
        let centre = &self.storage.centre;
        let Some(class) = self.storage.class_of(claim) else {
            return Ok(Status::waiting("Pending"));
        };
        let (_, in_progress) = self.source.phases();
        if !claim.annotations().contains_key(POD_PHASE) {
            if let Some(waiting) = self.wait_for_host(claim, &class).await? {
                return Ok(waiting);
            }
            let content = match self.open(claim).await? {
                Ok(content) => content,
                Err(status) => return Ok(status),
            };
            let since = running_since(&self.volume.data["status"]);
            let elapsed = since.map_or(0, |since| Timestamp::now().duration_since(since).as_secs());
            if elapsed < class.transfer_seconds {
                return Ok(Status::running(
                    in_progress,
                    100 * elapsed / class.transfer_seconds,
                ));
            }
            let disk = centre.run.disk(&volume_name(claim));
            match content {
                Content::Empty => {}
                Content::Image(image) => import_image(&disk, image)?,
                Content::Disk(source) => copy(&source, &disk).await?,
            }
            self.annotate(POD_PHASE, SUCCEEDED).await?;
        }
        if !pvc::is_bound(claim) {
            // With a populator the PVC stays Pending until its data is there.
            create_volume(centre, claim, &class).await?;
            return Ok(Status::running(in_progress, 100));
        }
        if class.driver.is_host_local() {
            worker::delete(&centre.clients.storage, claim).await?;
        }
        Ok(Status::stopped(SUCCEEDED, "Completed", "Transfer complete"))
    }

    /// The status while the volume has no consumer, or its worker Pod no host.
    async fn wait_for_host(
        &self,
        claim: &PersistentVolumeClaim,
        class: &Class,
    ) -> anyhow::Result<Option<Status>> {
        let has = |key| claim.annotations().contains_key(key);
        if class.waits_for_consumer && !has(BIND_IMMEDIATELY) {
            // KubeVirt answers the first phase with the launcher, the second with a temporary Pod.
            if class.driver.is_csi() && !has(SELECTED_NODE) {
                return Ok(Some(Status::waiting("PendingPopulation")));
            }
            if !class.driver.is_csi() && !pvc::is_bound(claim) {
                return Ok(Some(Status::waiting("WaitForFirstConsumer")));
            }
        }
        if !class.driver.is_host_local() {
            return Ok(None);
        }
        let client = &self.storage.centre.clients.storage;
        match worker::schedule(client, claim, &self.source).await? {
            Ok(host) if !has(SELECTED_NODE) => {
                // The worker is the first consumer: the volume lands wherever it does.
                self.annotate(SELECTED_NODE, &host).await?;
                Ok(Some(Status::waiting(self.source.phases().0)))
            }
            scheduled => Ok(scheduled.err()),
        }
    }

    /// The content, or the status while it cannot be read or does not fit.
    async fn open(
        &self,
        claim: &PersistentVolumeClaim,
    ) -> anyhow::Result<Result<Content<'_>, Status>> {
        let centre = &self.storage.centre;
        let (scheduled, in_progress) = self.source.phases();
        let failed = |message: &str| Err(Status::stopped(in_progress, "Error", message));
        Ok(match &self.source {
            Source::Blank => Ok(Content::Empty),
            Source::Unreachable(kind) => failed(&format!(
                "Unable to connect to {kind} data source: no route to host"
            )),
            Source::Registry(registry) => {
                match registry
                    .open(centre, &claim.namespace().unwrap_or_default())
                    .await?
                {
                    Ok(_) if pvc::usable(claim) < IMAGE_BYTES => {
                        failed("DataVolume too small to contain image")
                    }
                    pulled => pulled.map(|image| image.map_or(Content::Empty, Content::Image)),
                }
            }
            Source::Pvc { namespace, name } => {
                match centre
                    .claims
                    .find(namespace, name)
                    .filter(|source| is_populated(source))
                {
                    None => Err(Status::stopped(scheduled, "Pending", "Clone Pending")),
                    Some(source) => match pvc::clone_error(&source, claim) {
                        Some(error) => Err(Status::stopped(scheduled, "Error", error)),
                        None => Ok(Content::Disk(centre.run.disk(&volume_name(&source)))),
                    },
                }
            }
        })
    }

    async fn annotate(&self, key: &str, value: &str) -> kube::Result<()> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
        let name = self.volume.name_any();
        self.claims
            .patch(&name, &PatchParams::default(), &patch)
            .await
            .map(drop)
    }
}

/// Whether a PVC is bound and no DataVolume is still filling it.
fn is_populated(claim: &PersistentVolumeClaim) -> bool {
    let is_managed = claim
        .owner_references()
        .iter()
        .any(|o| o.kind == "DataVolume");
    pvc::is_bound(claim) && (!is_managed || claim.annotations().contains_key(POD_PHASE))
}

fn is_owned(claim: &PersistentVolumeClaim, volume: &DynamicObject) -> bool {
    claim
        .owner_references()
        .iter()
        .any(|owner| Some(&owner.uid) == volume.metadata.uid.as_ref())
}

/// Copies a disk; one that was never booted from is an empty folder.
async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(to)?;
    let content = from.join(".");
    let arguments = ["--archive", "--reflink=auto", "--no-target-directory"];
    process::run(Command::new("cp").args(arguments).arg(content).arg(to))
        .await
        .map(drop)
}
