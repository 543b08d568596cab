//! Reconciles a DataVolume: creates its PVC, waits for a host if it needs one, and fills it.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::core::DynamicObject;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};
use tokio::process::Command;

use super::class::{Class, default_class};
use super::model::Readers;
use super::provisioner::{SELECTED_NODE, create_volume, volume_name};
use super::source::Source;
use super::status::{SUCCEEDED, Status, running_since};
use super::{DISK_FILE, REQUEUE_AFTER, Storage, profile, pvc, resource, snapshots, worker};
use crate::machine::import_image;
use crate::node_image::{ImageFormat, NodeImage};
use crate::process;

/// CDI checks only that this annotation is present.
const BIND_IMMEDIATELY: &str = "cdi.kubevirt.io/storage.bind.immediate.requested";
/// DataVolume annotation that makes CDI take an existing PVC as filled.
const ALLOW_ADOPTION: &str = "cdi.kubevirt.io/allowClaimAdoption";
/// With the value `copy`, CDI's Pods copy a clone instead of the driver.
const CLONE_TYPE: &str = "cdi.kubevirt.io/cloneType";
/// PVC annotation that is set once the import has finished.
const POD_PHASE: &str = "cdi.kubevirt.io/storage.pod.phase";
/// The virtual size that the fake assumes for every node image.
const IMAGE_BYTES: u64 = 2 << 30;

/// A retryable reconcile error.
#[derive(Debug)]
pub struct ImportError(anyhow::Error);

impl std::fmt::Display for ImportError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for ImportError {}

/// Reconciles one DataVolume.
pub async fn reconcile(
    volume: Arc<DynamicObject>,
    storage: Arc<Storage>,
) -> Result<Action, ImportError> {
    if volume.metadata.deletion_timestamp.is_some()
        || is_done(&volume, &storage).await.map_err(ImportError)?
    {
        return Ok(Action::await_change());
    }
    advance(&volume, &storage).await.map_err(ImportError)?;
    Ok(Action::requeue(REQUEUE_AFTER))
}

/// CDI recreates a deleted PVC and fills it again, whatever the phase (`handlePvcCreation`).
async fn is_done(volume: &DynamicObject, storage: &Storage) -> anyhow::Result<bool> {
    if volume.data["status"]["phase"] != SUCCEEDED {
        return Ok(false);
    }
    let (client, namespace) = (
        storage.ctx.clients.storage.clone(),
        volume.namespace().unwrap_or_default(),
    );
    let pvc = Api::namespaced(client, &namespace)
        .get_opt(&volume.name_any())
        .await?;
    Ok(pvc.is_some_and(|pvc| is_populated(&pvc)))
}

async fn advance(volume: &DynamicObject, storage: &Storage) -> anyhow::Result<()> {
    let client = &storage.ctx.clients.storage;
    let namespace = volume.namespace().unwrap_or_default();
    let import = Import {
        storage,
        volume,
        source: Source::resolve(client, &volume.data["spec"], &namespace).await?,
        pvcs: Api::namespaced(client.clone(), &namespace),
    };
    let (status, pvc) = match import.ensure_pvc().await? {
        Ok(pvc) => (import.populate(&pvc).await?, Some(pvc)),
        Err(status) => (status, None),
    };
    let stored = &volume.data["status"];
    let status = status.render(pvc.as_ref(), stored, Timestamp::now());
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
    pvcs: Api<PersistentVolumeClaim>,
}

/// The data to write to the volume.
enum Content<'a> {
    Empty,
    Image(&'a NodeImage),
    Disk(PathBuf),
}

impl Import<'_> {
    async fn ensure_pvc(&self) -> anyhow::Result<Result<PersistentVolumeClaim, Status>> {
        let name = self.volume.name_any();
        Ok(match self.pvcs.get_opt(&name).await? {
            Some(pvc) if is_owned(&pvc, self.volume) => Ok(pvc),
            Some(pvc) if may_adopt(&pvc, self.volume) => {
                let owner = self.volume.controller_owner_ref(&resource("DataVolume"));
                let patch = Patch::Merge(json!({"metadata": {
                    "ownerReferences": [owner], "annotations": {POD_PHASE: SUCCEEDED},
                }}));
                Ok(self
                    .pvcs
                    .patch(&name, &PatchParams::default(), &patch)
                    .await?)
            }
            Some(_) => {
                let message = format!("PVC {name} exists and belongs to something else");
                Err(Status::rejected("ErrResourceExists", message))
            }
            None => match self.new_pvc() {
                Ok(pvc) => match self.pvcs.create(&PostParams::default(), &pvc).await {
                    // CDI goes by the text too.
                    Err(kube::Error::Api(error)) if error.message.contains("exceeded quota:") => {
                        Err(Status::rejected("ErrExceededQuota", error.message))
                    }
                    created => Ok(created?),
                },
                rejected => rejected,
            },
        })
    }

    fn new_pvc(&self) -> Result<PersistentVolumeClaim, Status> {
        let pvc = pvc::render(self.volume, &self.profile())
            .map_err(|message| Status::rejected("ErrClaimNotValid", message))?;
        if let Source::Pvc { namespace, name } = &self.source {
            let Some(source) = self.storage.ctx.pvcs.find(namespace, name) else {
                let message = format!("The source pvc {name} doesn't exist");
                return Err(Status::rejected("CloneWithoutSource", message));
            };
            // A Filesystem source is checked only once the PVC exists.
            if let Some(error) = pvc::clone_error(&source, &pvc).filter(|_| pvc::is_block(&source))
            {
                return Err(Status::rejected("CloneValidationFailed", error));
            }
        }
        Ok(pvc)
    }

    /// Returns the status of the applicable StorageProfile, or null if the class does not exist.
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

    async fn populate(&self, pvc: &PersistentVolumeClaim) -> anyhow::Result<Status> {
        let Some(class) = self.storage.class_of(pvc) else {
            return Ok(Status::waiting("Pending"));
        };
        let model = class.driver.as_model();
        let is_copy = model.is_some_and(|model| model.always_copies)
            || pvc
                .annotations()
                .get(CLONE_TYPE)
                .is_some_and(|t| t == "copy");
        let is_drivers =
            matches!(self.source, Source::Pvc { .. } | Source::Snapshot { .. }) && !is_copy;
        if let Some(readers) = model.and_then(|model| model.shared_readers)
            && is_copy
            && !pvc.annotations().contains_key(POD_PHASE)
            && !self.can_attach_source(readers).await?
        {
            let (scheduled, _) = self.source.phases();
            return Ok(Status::stopped(scheduled, "Pending", "Clone Pending"));
        }
        let Some(seconds) = class.clone_seconds.filter(|_| is_drivers) else {
            return self.fill(pvc, &class).await;
        };
        if !pvc::is_bound(pvc) {
            create_volume(&self.storage.ctx, pvc, &class).await?;
            return Ok(Status::running(self.source.phases().1, 0));
        }
        // CDI sees only the binding. If the source is gone by now, the volume stays empty.
        let created = pvc.creation_timestamp().map(|time| time.0.as_second());
        if Timestamp::now().as_second() >= created.unwrap_or_default() + seconds {
            self.fill(pvc, &class).await?;
        }
        Ok(Status::stopped(SUCCEEDED, "Completed", "Clone complete"))
    }

    /// CDI keeps the readers of any other source on one host.
    async fn can_attach_source(&self, readers: Readers) -> anyhow::Result<bool> {
        let Source::Pvc { namespace, name } = &self.source else {
            return Ok(true);
        };
        let source = self.storage.ctx.pvcs.find(namespace, name);
        let is_shared = source.is_some_and(|source| {
            pvc::is_block(&source) && json!(source.spec)["accessModes"][0] == "ReadWriteMany"
        });
        if !is_shared {
            return Ok(true);
        }
        let client = self.storage.ctx.clients.storage.clone();
        let volumes = Api::<DynamicObject>::all_with(client, &resource("DataVolume"));
        let mut rivals = volumes.list(&ListParams::default()).await?.items;
        rivals.retain(|other| {
            other.data["spec"]["source"] == self.volume.data["spec"]["source"]
                && other.data["status"]["phase"] != SUCCEEDED
        });
        let place = rivals
            .iter()
            .position(|other| other.uid() == self.volume.uid());
        Ok(readers.admits(place.unwrap_or_default(), rivals.len()))
    }

    async fn fill(&self, pvc: &PersistentVolumeClaim, class: &Class) -> anyhow::Result<Status> {
        let ctx = &self.storage.ctx;
        let (_, in_progress) = self.source.phases();
        if !pvc.annotations().contains_key(POD_PHASE) {
            if let Some(waiting) = self.wait_for_host(pvc, class).await? {
                return Ok(waiting);
            }
            let content = match self.open(pvc).await? {
                Ok(content) => content,
                Err(status) => return Ok(status),
            };
            let since = running_since(&self.volume.data["status"]);
            let elapsed = since.map_or(0, |since| Timestamp::now().duration_since(since).as_secs());
            let seconds = class.transfer_seconds + self.delay_seconds();
            if elapsed < seconds {
                return Ok(Status::running(in_progress, 100 * elapsed / seconds));
            }
            let disk = ctx.run.disk(&volume_name(pvc));
            match content {
                Content::Empty if ctx.options.real.is_some() => create_blank(&disk)?,
                Content::Empty => {}
                Content::Image(image) => match &image.format {
                    ImageFormat::Layers(_) => import_image(&disk, image)?,
                    ImageFormat::Qcow2(file) => convert(file, &disk).await?,
                },
                Content::Disk(source) => copy(&source, &disk).await?,
            }
            // CDI enlarges an imported disk, but not a clone.
            if !matches!(self.source, Source::Pvc { .. } | Source::Snapshot { .. })
                && let Ok(file) = File::options().write(true).open(disk.join(DISK_FILE))
            {
                file.set_len(pvc::usable(pvc) >> 20 << 20)?;
            }
            self.annotate(POD_PHASE, SUCCEEDED).await?;
        }
        if !pvc::is_bound(pvc) {
            // With a populator, the PVC stays Pending until it is populated.
            create_volume(ctx, pvc, class).await?;
            return Ok(Status::running(in_progress, 100));
        }
        if class.driver.is_host_local() {
            worker::delete(&ctx.clients.storage, pvc).await?;
        }
        Ok(Status::stopped(SUCCEEDED, "Completed", "Transfer complete"))
    }

    /// A golden image has no delay, so that each machine waits for one transfer, whoever creates it.
    fn delay_seconds(&self) -> i64 {
        let mut owners = self.volume.owner_references().iter();
        let is_machines = matches!(self.source, Source::Pvc { .. })
            || owners.any(|owner| owner.kind == "VirtualMachine");
        let delay = self.storage.ctx.options.delays.disk.as_secs();
        i64::try_from(delay).unwrap_or_default() * i64::from(is_machines)
    }

    /// Returns a waiting status while the volume has no consumer or its worker Pod is unscheduled.
    async fn wait_for_host(
        &self,
        pvc: &PersistentVolumeClaim,
        class: &Class,
    ) -> anyhow::Result<Option<Status>> {
        let has = |key| pvc.annotations().contains_key(key);
        if class.waits_for_consumer && !has(BIND_IMMEDIATELY) {
            // KubeVirt creates the launcher Pod in the first phase, and a temporary Pod in the
            // second.
            if class.driver.is_csi() && !has(SELECTED_NODE) {
                return Ok(Some(Status::waiting("PendingPopulation")));
            }
            if !class.driver.is_csi() && !pvc::is_bound(pvc) {
                return Ok(Some(Status::waiting("WaitForFirstConsumer")));
            }
        }
        if !class.driver.is_host_local() {
            return Ok(None);
        }
        let client = &self.storage.ctx.clients.storage;
        match worker::schedule(client, pvc, &self.source).await? {
            Ok(host) if !has(SELECTED_NODE) => {
                // The worker is the first consumer: the volume lands wherever it does.
                self.annotate(SELECTED_NODE, &host).await?;
                Ok(Some(Status::waiting(self.source.phases().0)))
            }
            scheduled => Ok(scheduled.err()),
        }
    }

    /// Returns the content, or a status if it is unreadable or does not fit.
    async fn open(
        &self,
        pvc: &PersistentVolumeClaim,
    ) -> anyhow::Result<Result<Content<'_>, Status>> {
        let ctx = &self.storage.ctx;
        let (scheduled, in_progress) = self.source.phases();
        let failed = |message: &str| Err(Status::stopped(in_progress, "Error", message));
        Ok(match &self.source {
            Source::Blank => Ok(Content::Empty),
            Source::Snapshot { namespace, name } => snapshots::open(ctx, namespace, name)
                .await?
                .map(Content::Disk)
                .ok_or_else(|| Status::stopped(scheduled, "Pending", "Clone Pending")),
            Source::Unreachable(kind) => failed(&format!(
                "Unable to connect to {kind} data source: no route to host"
            )),
            Source::Registry(registry) => {
                match registry
                    .open(ctx, &pvc.namespace().unwrap_or_default())
                    .await?
                {
                    Ok(_) if pvc::usable(pvc) < IMAGE_BYTES => {
                        failed("DataVolume too small to contain image")
                    }
                    pulled => pulled.map(|image| image.map_or(Content::Empty, Content::Image)),
                }
            }
            Source::Pvc { namespace, name } => {
                match ctx
                    .pvcs
                    .find(namespace, name)
                    .filter(|source| is_populated(source))
                {
                    None => Err(Status::stopped(scheduled, "Pending", "Clone Pending")),
                    Some(source) => match pvc::clone_error(&source, pvc) {
                        Some(error) => Err(Status::stopped(scheduled, "Error", error)),
                        None => Ok(Content::Disk(ctx.run.disk(&volume_name(&source)))),
                    },
                }
            }
        })
    }

    async fn annotate(&self, key: &str, value: &str) -> kube::Result<()> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
        let name = self.volume.name_any();
        self.pvcs
            .patch(&name, &PatchParams::default(), &patch)
            .await
            .map(drop)
    }
}

/// Returns whether a PVC is bound and no DataVolume is still filling it.
fn is_populated(pvc: &PersistentVolumeClaim) -> bool {
    let is_managed = pvc
        .owner_references()
        .iter()
        .any(|o| o.kind == "DataVolume");
    pvc::is_bound(pvc) && (!is_managed || pvc.annotations().contains_key(POD_PHASE))
}

fn is_owned(pvc: &PersistentVolumeClaim, volume: &DynamicObject) -> bool {
    pvc.owner_references()
        .iter()
        .any(|owner| Some(&owner.uid) == volume.metadata.uid.as_ref())
}

fn may_adopt(pvc: &PersistentVolumeClaim, volume: &DynamicObject) -> bool {
    let allowed = volume.annotations().get(ALLOW_ADOPTION);
    pvc.owner_references().is_empty() && allowed.is_some_and(|value| value == "true")
}

/// KubeVirt hot-plugs no Filesystem volume that lacks its file.
fn create_blank(disk: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(disk)?;
    File::create(disk.join(DISK_FILE))?.set_permissions(PermissionsExt::from_mode(0o666))
}

/// Writes a qcow2 image as the raw disk of a real VM.
async fn convert(image: &Path, disk: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(disk)?;
    let raw = disk.join(DISK_FILE);
    process::run(
        Command::new("qemu-img")
            .args(["convert", "-O", "raw"])
            .args([image, &raw]),
    )
    .await?;
    Ok(std::fs::set_permissions(
        raw,
        PermissionsExt::from_mode(0o666),
    )?)
}

/// Copies a disk directory.
pub(super) async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(to)?;
    let content = from.join(".");
    let arguments = ["--archive", "--reflink=auto", "--no-target-directory"];
    process::run(Command::new("cp").args(arguments).arg(content).arg(to))
        .await
        .map(drop)
}
