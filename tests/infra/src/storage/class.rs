//! The fake drivers and their StorageClasses.

use std::cmp::Reverse;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaimSpec;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use serde_json::{Value, json};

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
}

impl Driver {
    /// Builds a StorageClass for this driver.
    pub fn class(self, name: &str) -> Value {
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": name},
            "provisioner": self.provisioner(),
            "volumeBindingMode": if self.is_host_local() { WAIT_FOR_CONSUMER } else { "Immediate" },
        })
    }

    pub(super) fn named(provisioner: &str) -> Option<Self> {
        let mut all = [Self::Network, Self::Lvm, Self::LocalPath].into_iter();
        all.find(|driver| driver.provisioner() == provisioner)
    }

    pub(super) fn provisioner(self) -> &'static str {
        match self {
            Self::Network => "disks.guestcluster.dev",
            Self::Lvm => "lvm.guestcluster.dev",
            Self::LocalPath => "guestcluster.dev/local-path",
        }
    }

    pub(super) fn is_host_local(self) -> bool {
        self != Self::Network
    }

    /// CDI uses volume populators with CSI drivers only.
    pub(super) fn is_csi(self) -> bool {
        self != Self::LocalPath
    }

    /// Returns the supported access and volume modes, the preferred pair first.
    pub(super) fn modes(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Network => &[
                ("ReadWriteOnce", "Filesystem"),
                ("ReadWriteOnce", "Block"),
                ("ReadWriteMany", "Block"),
                ("ReadWriteMany", "Filesystem"),
            ],
            Self::Lvm => &[("ReadWriteOnce", "Block"), ("ReadWriteOnce", "Filesystem")],
            Self::LocalPath => &[("ReadWriteOnce", "Filesystem")],
        }
    }

    pub(super) fn supports(self, pvc: &PersistentVolumeClaimSpec) -> bool {
        let volume = pvc.volume_mode.as_deref().unwrap_or("Filesystem");
        let mut access = pvc.access_modes.iter().flatten();
        access.all(|access| self.modes().contains(&(access, volume)))
    }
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
        Some(Self {
            driver: Driver::named(&class.provisioner)?,
            waits_for_consumer: class.volume_binding_mode.as_deref() == Some(WAIT_FOR_CONSUMER),
            reclaim_policy: class.reclaim_policy.clone(),
            transfer_seconds: seconds(TRANSFER_SECONDS).unwrap_or(0),
            clone_seconds: seconds(CLONE_SECONDS),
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
