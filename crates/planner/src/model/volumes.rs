//! The settings and observed state of the CSI driver.

pub mod attachments;
pub mod snapshots;

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestStorageClass;
use serde_json::Value;

use super::action::Kind;
use super::default_images;
use super::desired::Desired;
use super::observed::{Disk, Meta, Observed};
use super::version::{minor_release, parse_version};

/// Name of the CSI driver.
pub const DRIVER: &str = "csi.kubevirt.io";
/// The KubeVirt feature gate for attaching volumes.
pub const HOTPLUG_GATE: &str = "DeclarativeHotplugVolumes";
/// The KubeVirt feature gate for growing volumes.
pub const EXPANSION_GATE: &str = "ExpandDisks";

/// What the administrator decides for all guests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CsiSettings {
    /// Infrastructure StorageClasses that guests may name.
    pub allowed_classes: BTreeSet<String>,
    /// Guests may use the default StorageClass by naming none.
    pub allow_default_class: bool,
    /// Image of the controller and the node plugin.
    pub driver_image: String,
    /// Image of external-provisioner.
    pub provisioner_image: String,
    /// Image of external-attacher.
    pub attacher_image: String,
    /// Image of external-resizer.
    pub resizer_image: String,
    /// Image of node-driver-registrar.
    pub registrar_image: String,
    /// Image of external-snapshotter's sidecar.
    pub snapshotter_image: String,
    /// Image of the snapshot controller.
    pub snapshot_controller_image: String,
    /// Images that the administrator has set. They apply at once even if they are the defaults.
    pub explicit_images: BTreeSet<String>,
    /// Pull policy of these images.
    pub pull_policy: String,
}

impl Default for CsiSettings {
    fn default() -> Self {
        Self {
            allowed_classes: BTreeSet::new(),
            allow_default_class: true,
            driver_image: default_images::DRIVER.current().to_owned(),
            provisioner_image: default_images::PROVISIONER.current().to_owned(),
            attacher_image: default_images::ATTACHER.current().to_owned(),
            resizer_image: default_images::RESIZER.current().to_owned(),
            registrar_image: default_images::REGISTRAR.current().to_owned(),
            snapshotter_image: default_images::SNAPSHOTTER.current().to_owned(),
            snapshot_controller_image: default_images::SNAPSHOT_CONTROLLER.current().to_owned(),
            explicit_images: BTreeSet::new(),
            pull_policy: "IfNotPresent".to_owned(),
        }
    }
}

impl Desired {
    /// Returns the CSI settings with this guest's default images.
    pub(crate) fn csi(&self) -> CsiSettings {
        let mut csi = self.settings.csi.clone();
        for (component, image) in [
            (default_images::DRIVER, &mut csi.driver_image),
            (default_images::PROVISIONER, &mut csi.provisioner_image),
            (default_images::ATTACHER, &mut csi.attacher_image),
            (default_images::RESIZER, &mut csi.resizer_image),
            (default_images::REGISTRAR, &mut csi.registrar_image),
            (default_images::SNAPSHOTTER, &mut csi.snapshotter_image),
            (
                default_images::SNAPSHOT_CONTROLLER,
                &mut csi.snapshot_controller_image,
            ),
        ] {
            if image == component.current() && !csi.explicit_images.contains(image) {
                component.of(self).clone_into(image);
            }
        }
        csi
    }
}

impl CsiSettings {
    pub(crate) fn allows(&self, class: &GuestStorageClass) -> bool {
        let name = class.infra_storage_class_name.as_ref();
        name.map_or(self.allow_default_class, |name| {
            self.allowed_classes.contains(name)
        })
    }
}

/// CDI's annotation for a DataVolume that no VM waits for, such as an image.
pub const BIND_NOW: &str = "cdi.kubevirt.io/storage.bind.immediate.requested";
/// CDI's annotation for how a DataVolume is cloned. Only with [`FULL_COPY`] does `Succeeded` mean that
/// the source may go: storage such as Longhorn binds its own clones at once, and fills them later.
pub const CLONE_TYPE: &str = "cdi.kubevirt.io/cloneType";
/// The value of [`CLONE_TYPE`] with which CDI's Pods copy the data.
pub const FULL_COPY: &str = "copy";

/// The driver and its volumes in the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CsiState {
    /// The controller's objects of [`controller::KINDS`](crate::manifests::csi::controller::KINDS).
    pub objects: BTreeMap<Kind, CsiObject>,
    /// The controller has an available Pod.
    pub available: bool,
    /// Why it has none, if known.
    pub failure: Option<String>,
    /// DataVolumes by name, including those of earlier guests with the same name.
    pub data_volumes: BTreeMap<String, Disk>,
    /// Their PVCs by name.
    pub pvcs: BTreeMap<String, Meta>,
    /// The VolumeSnapshots of the guest and of its backups. `None` if that kind is not served.
    pub snapshots: Option<BTreeMap<String, snapshots::Snapshot>>,
    /// The DataVolumes that restores keep copies in.
    pub copies: BTreeMap<String, Disk>,
    /// The copy that each restored volume was cloned from.
    pub cloned_from: BTreeMap<String, String>,
    /// The result of [`missing_gates`].
    pub missing_gates: Vec<&'static str>,
    /// Differences in attachments that have lasted, and that this reconcile has read again.
    pub mismatches: BTreeSet<attachments::Mismatch>,
    /// The policy that is recorded on each volume, copy and snapshot. A missing one is unknown.
    pub recorded_policies: BTreeMap<String, ReclaimPolicy>,
    /// The policies in the guest, by volume or snapshot. `None` if they could not be read.
    pub guest_policies: Option<BTreeMap<String, ReclaimPolicy>>,
}

impl CsiState {
    /// Returns whether the guest is known to let this volume or snapshot be deleted.
    pub(crate) fn is_reclaimable(&self, name: &str) -> bool {
        self.recorded_policies.get(name) == Some(&ReclaimPolicy::Delete)
    }
}

/// A PersistentVolume's reclaim policy, or a VolumeSnapshotContent's deletion policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReclaimPolicy {
    /// The data is deleted with the guest.
    Delete,
    /// The data outlives the guest.
    Retain,
}

impl ReclaimPolicy {
    /// Anything but `Delete` keeps the data.
    pub fn parse(text: &str) -> Self {
        if text == Self::Delete.as_str() {
            Self::Delete
        } else {
            Self::Retain
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Delete => "Delete",
            Self::Retain => "Retain",
        }
    }
}

/// One of the controller's objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CsiObject {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub manifest_digest: Option<String>,
}

/// Returns the volume feature gates that are off, given KubeVirt's version and `spec.configuration`.
pub fn missing_gates(version: &str, configuration: &Value) -> Vec<&'static str> {
    let lists = |field: &str, gate: &str| {
        let gates = configuration["developerConfiguration"][field].as_array();
        gates.is_some_and(|gates| gates.iter().any(|listed| listed == gate))
    };
    // In v1.9, hotplug is on by default and expansion is GA. An unknown version proves nothing.
    let on_by_default = minor_release(version).is_none_or(|minor| minor >= (1, 9));
    let can_hotplug = lists("featureGates", HOTPLUG_GATE)
        || lists("featureGates", "HotplugVolumes")
        || (on_by_default && !lists("disabledFeatureGates", HOTPLUG_GATE));
    // From v1.8.2, virt-launcher no longer looks at the gate.
    let ignores_gate = parse_version(version).is_some_and(|v| (v.minor, v.patch) >= (8, 2));
    let can_expand = on_by_default || ignores_gate || lists("featureGates", EXPANSION_GATE);
    [(HOTPLUG_GATE, can_hotplug), (EXPANSION_GATE, can_expand)]
        .into_iter()
        .filter_map(|(gate, is_on)| (!is_on).then_some(gate))
        .collect()
}

/// Explains how to enable a feature gate.
pub fn gate_advice(gate: &str) -> String {
    format!(
        "add {gate} to spec.configuration.developerConfiguration.featureGates of the KubeVirt object"
    )
}

/// Returns whether the driver should run. Without it, existing volumes could not even be unmounted.
pub fn needs_driver(desired: &Desired, observed: &Observed) -> bool {
    let csi = &observed.csi;
    let is_used = !csi.data_volumes.is_empty() || snapshots::of_guest(csi).next().is_some();
    if is_used {
        desired.volumes.enabled || !csi.objects.is_empty()
    } else {
        desired.volumes.enabled && site_lacks(desired, observed).is_none()
    }
}

/// Returns why the site can provide no volume that the spec asks for.
pub fn site_lacks(desired: &Desired, observed: &Observed) -> Option<(Reason, String)> {
    let classes = requested_classes(desired);
    let problems = classes
        .iter()
        .map(|class| class_problem(desired, observed, class));
    let first = problems
        .collect::<Option<Vec<_>>>()
        .and_then(|all| all.into_iter().next());
    let is_gated = desired.volumes.enabled && observed.csi.missing_gates.contains(&HOTPLUG_GATE);
    is_gated.then(|| missing_gate(HOTPLUG_GATE)).or(first)
}

pub(crate) fn missing_gate(gate: &str) -> (Reason, String) {
    let message = format!(
        "Volumes need a feature gate: ask an administrator to {}",
        gate_advice(gate)
    );
    (Reason::FeatureGateMissing, message)
}

pub(crate) fn class_problem(
    desired: &Desired,
    observed: &Observed,
    class: &GuestStorageClass,
) -> Option<(Reason, String)> {
    let (infra, settings) = (&observed.infra, &desired.settings.csi);
    let named = class.infra_storage_class_name.as_ref();
    let name = named.or(infra.default_storage_class.as_ref());
    let name = name.filter(|name| infra.storage_classes.contains(*name));
    let (reason, problem) = match name {
        _ if !settings.allows(class) => (
            Reason::StorageClassUnusable,
            format!(
                "{} is not allowed. Set infraStorageClassName to one of {:?}, or ask an administrator to \
                 extend the chart value volumes.allowedStorageClasses",
                named.map_or("the default class", String::as_str),
                Vec::from_iter(&settings.allowed_classes)
            ),
        ),
        None => (
            Reason::StorageClassNotFound,
            format!(
                "the infrastructure cluster has no {}. Set infraStorageClassName to one that exists",
                named.map_or("default class".to_owned(), |name| format!("class {name}"))
            ),
        ),
        // The driver leaves the access mode to CDI.
        Some(name)
            if infra
                .storage_profiles
                .get(name)
                .is_some_and(BTreeSet::is_empty) =>
        {
            (
                Reason::StorageClassUnusable,
                format!(
                    "CDI knows no access mode that {name} supports. Set spec.claimPropertySets of StorageProfile {name}"
                ),
            )
        }
        Some(_) => return None,
    };
    Some((
        reason,
        format!("Guest StorageClass {} is unusable: {problem}", class.name),
    ))
}

/// Returns the StorageClasses that the spec asks for, whether or not they are allowed.
pub(crate) fn requested_classes(desired: &Desired) -> Vec<GuestStorageClass> {
    match desired.volumes.storage_classes.as_slice() {
        _ if !desired.volumes.enabled => Vec::new(),
        [] => vec![GuestStorageClass {
            name: "kubevirt".to_owned(),
            default: true,
            ..GuestStorageClass::default()
        }],
        classes => classes.to_vec(),
    }
}

/// Returns whether a PVC of this class, or of none, would get its volume from the driver.
pub fn may_provide(desired: &Desired, class: Option<&str>) -> bool {
    let mut classes = requested_classes(desired).into_iter();
    classes.any(|own| class.map_or(own.default, |name| name == own.name))
}

pub(crate) fn allowed_classes(desired: &Desired) -> Vec<GuestStorageClass> {
    let mut classes = requested_classes(desired);
    classes.retain(|class| desired.settings.csi.allows(class));
    classes
}
