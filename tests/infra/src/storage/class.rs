//! The fake drivers and their StorageClasses.

use std::cmp::Reverse;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaimSpec;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::model::{MODELS, Model};

/// The annotation of the cluster's default class.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
/// The annotation of the class that CDI prefers to the cluster's default.
pub const DEFAULT_VIRT_CLASS: &str = "storageclass.kubevirt.io/is-default-virt-class";
/// The StorageClass parameter that slows imports and clones down, so that tests see their progress.
pub const TRANSFER_SECONDS: &str = "transferSeconds";
/// The StorageClass parameter with which the driver binds its clones at once, and fills them that much
/// later, as Longhorn does.
pub const CLONE_SECONDS: &str = "cloneSeconds";

const WAIT_FOR_CONSUMER: &str = "WaitForFirstConsumer";

/// A kind of storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Driver {
    /// CSI volumes that every host can attach.
    Network,
    /// Host-local CSI volumes, Block by default, like TopoLVM.
    Lvm,
    /// Host-local directories without CSI and unknown to CDI, like local-path.
    LocalPath,
    /// A production driver.
    Model(&'static Model),
}

impl Driver {
    /// Returns a model of `sites/storage.yaml`.
    pub fn model(name: &str) -> Option<Self> {
        MODELS.get(name).map(Self::Model)
    }

    /// Builds a StorageClass for this driver.
    pub fn class(self, name: &str) -> Value {
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": name},
            "provisioner": self.provisioner(),
            "parameters": self.as_model().map(|model| &model.parameters),
            "volumeBindingMode": if self.is_host_local() { WAIT_FOR_CONSUMER } else { "Immediate" },
        })
    }

    fn all() -> impl Iterator<Item = Self> {
        let own = [Self::Network, Self::Lvm, Self::LocalPath].into_iter();
        own.chain(MODELS.values().map(Self::Model))
    }

    pub(super) fn named(provisioner: &str) -> Option<Self> {
        Self::all().find(|driver| driver.provisioner() == provisioner)
    }

    /// Models of one provisioner differ in their parameters.
    pub(super) fn of(class: &StorageClass) -> Option<Self> {
        let has =
            |(key, value)| class.parameters.as_ref().and_then(|all| all.get(key)) == Some(value);
        Self::all().find(|driver| {
            driver.provisioner() == class.provisioner
                && driver
                    .as_model()
                    .is_none_or(|model| model.parameters.iter().all(has))
        })
    }

    pub(super) const fn as_model(self) -> Option<&'static Model> {
        match self {
            Self::Model(model) => Some(model),
            _ => None,
        }
    }

    pub(super) fn provisioner(self) -> &'static str {
        match self {
            Self::Network => "disks.guestcluster.dev",
            Self::Lvm => "lvm.guestcluster.dev",
            Self::LocalPath => "guestcluster.dev/local-path",
            Self::Model(model) => &model.provisioner,
        }
    }

    /// Returns whether a volume stays on one host.
    pub fn is_host_local(self) -> bool {
        self.as_model()
            .map_or(self != Self::Network, |model| model.host_local)
    }

    /// CDI uses volume populators with CSI drivers only.
    pub(super) fn is_csi(self) -> bool {
        self.as_model()
            .map_or(self != Self::LocalPath, |model| !model.profile.is_empty())
    }

    /// Returns the access and volume modes that CDI assumes, the preferred pair first.
    pub(super) fn modes(self) -> Vec<(&'static str, &'static str)> {
        match self {
            Self::Network => vec![
                ("ReadWriteOnce", "Filesystem"),
                ("ReadWriteOnce", "Block"),
                ("ReadWriteMany", "Block"),
                ("ReadWriteMany", "Filesystem"),
            ],
            Self::Lvm => vec![("ReadWriteOnce", "Block"), ("ReadWriteOnce", "Filesystem")],
            Self::LocalPath => vec![("ReadWriteOnce", "Filesystem")],
            Self::Model(model) => pairs(&model.profile),
        }
    }

    pub(super) fn supports(self, pvc: &PersistentVolumeClaimSpec) -> bool {
        let volume = pvc.volume_mode.as_deref().unwrap_or("Filesystem");
        let (mut access, mut modes) = (pvc.access_modes.iter().flatten(), self.modes());
        if let Some(model) = self.as_model() {
            modes.extend(pairs(&model.also_accepts));
            modes.retain(|(access, _)| model.refuses.as_deref() != Some(access));
        }
        access.all(|access| modes.contains(&(access, volume)))
    }
}

fn pairs(modes: &[(String, String)]) -> Vec<(&str, &str)> {
    let pairs = modes.iter().map(|(access, volume)| (&**access, &**volume));
    pairs.collect()
}

/// A StorageClass of a fake driver.
pub struct Class {
    pub driver: Driver,
    pub waits_for_consumer: bool,
    pub reclaim_policy: Option<String>,
    pub transfer_seconds: i64,
    pub clone_seconds: Option<i64>,
}

impl Class {
    pub fn read(class: &StorageClass) -> Option<Self> {
        let parameters = class.parameters.as_ref();
        let seconds = |key: &str| parameters?.get(key)?.parse::<i64>().ok();
        let driver = Driver::of(class)?;
        let is_late = driver
            .as_model()
            .is_some_and(|model| model.fills_clones_later);
        Some(Self {
            driver,
            waits_for_consumer: class.volume_binding_mode.as_deref() == Some(WAIT_FOR_CONSUMER),
            reclaim_policy: class.reclaim_policy.clone(),
            transfer_seconds: seconds(TRANSFER_SECONDS).unwrap_or(0),
            clone_seconds: seconds(CLONE_SECONDS).or(is_late.then_some(3600)),
        })
    }
}

/// Returns the default class for DataVolumes. Among several defaults the newest wins.
pub fn default_class(classes: &[Arc<StorageClass>]) -> Option<Arc<StorageClass>> {
    [DEFAULT_VIRT_CLASS, DEFAULT_CLASS].iter().find_map(|key| {
        classes
            .iter()
            .filter(|class| class.annotations().get(*key).is_some_and(|v| v == "true"))
            .max_by_key(|class| (class.creation_timestamp(), Reverse(class.name_any())))
            .cloned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_model_is_found_by_its_class() {
        for driver in Driver::all() {
            let class = serde_json::from_value(driver.class("a")).unwrap();
            assert_eq!(Driver::of(&class), Some(driver));
        }
    }

    #[test]
    fn default_virt_class_wins() {
        let classes = [("a", DEFAULT_CLASS), ("b", DEFAULT_VIRT_CLASS)].map(|(name, key)| {
            let mut class = Driver::Network.class(name);
            class["metadata"]["annotations"] = json!({key: "true"});
            Arc::new(serde_json::from_value(class).unwrap())
        });
        assert_eq!(default_class(&classes).unwrap().name_any(), "b");
        assert_eq!(default_class(&classes[..1]).unwrap().name_any(), "a");
    }
}
