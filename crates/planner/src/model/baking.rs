//! The node images that the operator bakes for guests without `spec.image` (ADR 26).

use std::collections::BTreeMap;
use std::str::FromStr;

use guestcluster_api::spec::{self, GuestClusterSpec, Image, Toleration};
use guestcluster_api::status::{GuestClusterStatus, NodeImageStatus};
use guestcluster_bootstrap::bake::Sources;
use guestcluster_capacity::Quantity;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::action::Blocker;
use super::observed::Disk;
use super::version::parse_version;
use crate::model::resolved::ResolvedGuest;

const DISK_SIZE: &str = "8Gi";
const BASE: &str = "quay.io/containerdisks/debian:13";

/// The chart value `nodeImages`. No field of a tenant's object may end up here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BakeSettings {
    /// Where images are baked for all guests. If empty, each namespace has its own.
    pub(crate) namespace: String,
    base: Image,
    pub(crate) disk: spec::Disk,
    pub(crate) node_selector: BTreeMap<String, String>,
    pub(crate) tolerations: Vec<Toleration>,
    pub(crate) keep_unused: SignedDuration,
    #[serde(flatten)]
    pub(crate) sources: Sources,
}

impl Default for BakeSettings {
    fn default() -> Self {
        Self {
            namespace: String::new(),
            base: Image::default(),
            disk: spec::Disk {
                size: DISK_SIZE.to_owned(),
                ..spec::Disk::default()
            },
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            keep_unused: SignedDuration::from_hours(6),
            sources: Sources::default(),
        }
    }
}

impl FromStr for BakeSettings {
    type Err = String;

    fn from_str(json: &str) -> Result<Self, String> {
        let given: serde_json::Value =
            serde_json::from_str(json).map_err(|error| error.to_string())?;
        let mut settings = Self::deserialize(&given).map_err(|error| error.to_string())?;
        // The type's own default is that of a root disk.
        if given["disk"]["size"].is_null() {
            DISK_SIZE.clone_into(&mut settings.disk.size);
        }
        settings.sources.validate()?;
        if settings.disk.size.parse::<Quantity>().is_err() {
            return Err("disk.size must be a quantity, such as 8Gi".to_owned());
        }
        let has_secret =
            !settings.sources.proxy_secret.is_empty() || settings.base.pull_secret.is_some();
        if has_secret && !settings.is_shared() {
            return Err(
                "proxySecret and base.pullSecret stay out of tenants' namespaces: set namespace"
                    .to_owned(),
            );
        }
        if settings
            .base
            .http
            .iter()
            .any(|http| http.url.contains(['@', '?']))
        {
            return Err("tenants can read base.http.url, so it must have no credentials or query: set base.pullSecret".to_owned());
        }
        Ok(settings)
    }
}

impl BakeSettings {
    pub(crate) const fn is_shared(&self) -> bool {
        !self.namespace.is_empty()
    }

    /// Returns where the images of a guest in `own` are baked.
    pub fn namespace_for<'a>(&'a self, own: &'a str) -> &'a str {
        if self.is_shared() {
            &self.namespace
        } else {
            own
        }
    }

    /// Returns the URL of each server that the builder downloads from.
    pub fn servers(&self) -> Vec<String> {
        self.sources.servers()
    }

    /// Returns the one of those servers that has the images of Kubernetes.
    pub fn registry(&self) -> String {
        self.sources.registry()
    }

    /// Returns the URLs of the builder's checksum files. Fails if the version is not supported.
    pub fn checksum_files(&self, kubernetes: Option<&str>) -> Result<Vec<String>, String> {
        let version = kubernetes.map(str::parse).transpose();
        version
            .map(|version| self.sources.checksum_files(version))
            .map_err(|error| error.to_string())
    }

    /// Returns the stock disk.
    pub fn base(&self) -> Image {
        let mut base = self.base.clone();
        if base.http.is_none() && base.pvc.is_none() && base.data_source.is_none() {
            base.registry.get_or_insert_with(|| BASE.to_owned());
        }
        base
    }
}

/// Returns those specs of a guest, also those that wait, that need a baked image.
pub fn baked_specs(cluster: &ResolvedGuest) -> impl Iterator<Item = &GuestClusterSpec> {
    cluster
        .possible_specs()
        .filter(|spec| spec.image.is_baked())
}

/// Returns whether a restore is requested or under way.
pub(crate) fn is_restoring(spec: &GuestClusterSpec, status: &GuestClusterStatus) -> bool {
    let last = status.restore.as_ref();
    spec.restore.iter().any(|request| request.is_due(last))
        || last.is_some_and(|last| !last.phase.is_finished())
}

/// Returns the image of the version that the control plane runs, while the spec asks for a later one.
/// Right after a take-back, or in a guest that is recreated from a backup, that is the highest.
pub(crate) fn before_upgrade<'a>(
    spec: &GuestClusterSpec,
    status: &GuestClusterStatus,
    images: &'a [NodeImageStatus],
) -> Option<&'a NodeImageStatus> {
    let requested = parse_version(&spec.version).filter(|_| spec.image.is_baked())?;
    let machines = status.control_plane.machines.iter();
    let versions = machines
        .filter_map(|m| m.version.as_deref())
        .chain(status.version.as_deref());
    let running = versions.filter_map(parse_version).max();
    let is_restoring = is_restoring(spec, status);
    let is_unknown = is_restoring || status.original_uid.is_some();
    let candidates = images.iter().filter(|image| {
        parse_version(&image.version).is_some_and(|version| {
            version < requested
                && (!is_restoring || version.minor == requested.minor)
                && running
                    .as_ref()
                    .map_or(is_unknown, |running| *running == version)
        })
    });
    candidates.max_by_key(|image| parse_version(&image.version))
}

/// Returns the image that new machines clone.
pub(crate) fn in_force(cluster: &ResolvedGuest) -> Option<&NodeImageStatus> {
    let spec = &cluster.running;
    let status = cluster.status.as_ref().filter(|_| spec.image.is_baked())?;
    status
        .node_images
        .iter()
        .find(|image| image.version == spec.version)
}

/// A clone may be larger than its source, never smaller.
pub(crate) fn fits(size: &str, root: &spec::Disk) -> bool {
    size.parse::<Quantity>().ok() <= root.size.parse().ok()
}

/// Returns whether an image of this size fits every pool that would clone it.
pub(crate) fn fits_all(size: &str, spec: &GuestClusterSpec) -> bool {
    let workers = spec.workers.iter().filter(|pool| pool.image.is_none());
    let mut machines = workers
        .map(|pool| &pool.machine)
        .chain([&spec.control_plane.machine]);
    machines.all(|machine| fits(size, &machine.root_disk))
}

/// How far a bake has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// No builder is known to have run.
    #[default]
    Importing,
    Building,
    /// The builder has finished, and may still write to the disk.
    Stopping,
    Baked,
    Failed,
}

/// The value of the annotation `guestcluster.dev/bake`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Record {
    pub(crate) phase: Phase,
    pub(crate) image: NodeImageStatus,
    /// Guests of every namespace may use it.
    pub(crate) is_shared: bool,
    /// Digest of the settings. An unfinished bake starts again when they change.
    pub(crate) settings: String,
    /// How many bakes in a row have failed.
    pub(crate) failures: u32,
    pub(crate) last_failure: Option<String>,
    pub(crate) retry_at: Option<Timestamp>,
}

/// The DataVolume of a node image.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeImage {
    /// Its state in CDI.
    pub disk: Disk,
    pub(crate) record: Record,
    pub(crate) claim: Claim,
}

/// The state of an image's PVC. Its DataVolume says `Succeeded` in any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// It is the one that the builder got.
    Original,
    /// It is missing, is being deleted or lies on a failed host. It may come back.
    Unavailable,
    /// CDI has recreated it from the base disk.
    Replaced,
}

impl NodeImage {
    /// Returns `None` if the annotation cannot be read. Such an image is neither used nor deleted.
    pub fn parse(namespace: &str, name: &str, disk: Disk, annotation: &str) -> Option<Self> {
        let mut record: Record = serde_json::from_str(annotation).ok()?;
        (record.image.namespace, record.image.name) = (namespace.to_owned(), name.to_owned());
        Some(Self {
            disk,
            record,
            claim: Claim::Original,
        })
    }

    /// Adds the same annotation of its PVC, or `None` if the PVC is unavailable. CDI copies the
    /// annotation only when it creates a PVC, so the original still shows the first phase.
    #[must_use]
    pub fn with_claim(mut self, annotation: Option<&str>) -> Self {
        self.claim = match annotation.map(serde_json::from_str::<Record>) {
            None => Claim::Unavailable,
            Some(Ok(copy)) if copy.phase != Phase::Importing => Claim::Replaced,
            Some(_) => Claim::Original,
        };
        self
    }

    /// Returns what a guest's status says of it.
    pub const fn status(&self) -> &NodeImageStatus {
        &self.record.image
    }

    /// Returns whether its builder has finished and is gone.
    pub fn is_baked(&self) -> bool {
        self.record.phase == Phase::Baked
    }

    /// Returns whether it was baked for all namespaces.
    pub const fn is_shared(&self) -> bool {
        self.record.is_shared
    }

    pub(crate) fn is(&self, status: &NodeImageStatus) -> bool {
        self.status().name == status.name && self.status().namespace == status.namespace
    }

    /// Returns whether a guest may clone it. The annotation alone opens no image to another namespace.
    pub fn serves(
        &self,
        settings: &BakeSettings,
        namespace: &str,
        in_use: &[NodeImageStatus],
    ) -> bool {
        let is_visible = [namespace, &settings.namespace].contains(&&*self.status().namespace)
            || in_use.iter().any(|status| self.is(status));
        let is_intact = self.claim == Claim::Original && self.disk.is_populated();
        is_visible && self.is_baked() && is_intact && !self.disk.meta.deleting
    }
}

/// What a guest sees of the node images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeImages {
    /// Those that it may clone.
    pub baked: Vec<NodeImageStatus>,
    /// The state of each bake, by version.
    pub progress: BTreeMap<String, Blocker>,
}

/// The name has the time, so that it outlasts a restore of the namespace and a root disk can refer to it.
pub(crate) fn name(version: &str, now: Timestamp) -> String {
    format!(
        "guest-image-{}-{}",
        version.replace('.', "-"),
        now.as_second()
    )
}

pub(crate) fn baked_at(name: &str) -> Option<Timestamp> {
    Timestamp::from_second(name.rsplit('-').next()?.parse().ok()?).ok()
}

/// Returns whether the image of this name is too old for a `rolloutAfter` that has passed.
pub(crate) fn predates(name: &str, rollout_after: Option<Timestamp>, now: Timestamp) -> bool {
    baked_at(name)
        .zip(rollout_after)
        .is_some_and(|(time, after)| after <= now && time.as_second() < after.as_second())
}

/// Identifies the volumes between which CDI clones quickly.
pub(crate) fn storage(disk: &spec::Disk) -> String {
    let parts = [
        disk.storage_class_name.as_deref(),
        disk.access_mode.map(spec::AccessMode::as_str),
        disk.volume_mode.map(|mode| match mode {
            spec::VolumeMode::Filesystem => "Filesystem",
            spec::VolumeMode::Block => "Block",
        }),
    ];
    parts.map(Option::unwrap_or_default).join("/")
}
