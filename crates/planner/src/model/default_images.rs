//! The default images of the built-in components. A guest keeps its own until its next rollout.

use std::collections::BTreeMap;

use super::desired::Desired;

pub(crate) struct Component {
    name: &'static str,
    /// The first default, which guests that record none run, and then the current one if it differs.
    images: &'static [&'static str],
}

macro_rules! components {
    ($($constant:ident $name:literal $images:expr;)+) => {
        $(pub(crate) const $constant: Component = Component { name: $name, images: &$images };)+
        const ALL: &[Component] = &[$($constant,)+];
    };
}

// To change a default, add a second image. Editing the first would restart it in every guest.
components! {
    FLANNEL "flannel" ["ghcr.io/flannel-io/flannel:v0.27.4"];
    // v1.1.1 would cut connections that are older than its Pod: it judges their replies as new ones.
    POLICY_ENGINE "network-policies" ["registry.k8s.io/networking/kube-network-policies:v0.8.0"];
    METRICS_SERVER "metrics-server" ["registry.k8s.io/metrics-server/metrics-server:v0.8.1"];
    // The driver has no releases, and its registry deletes a digest once this tag has moved on.
    DRIVER "csi-driver" ["quay.io/kubevirt/kubevirt-csi-driver:latest"];
    // The versions that Kubernetes v1.36 tests with.
    PROVISIONER "csi-provisioner" ["registry.k8s.io/sig-storage/csi-provisioner:v6.1.1"];
    ATTACHER "csi-attacher" ["registry.k8s.io/sig-storage/csi-attacher:v4.11.0"];
    RESIZER "csi-resizer" ["registry.k8s.io/sig-storage/csi-resizer:v2.1.0"];
    REGISTRAR "csi-registrar" ["registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.16.0"];
    SNAPSHOTTER "csi-snapshotter" ["registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0"];
    SNAPSHOT_CONTROLLER "snapshot-controller" ["registry.k8s.io/sig-storage/snapshot-controller:v8.6.0"];
}

impl Component {
    /// Returns this release's default.
    pub(crate) const fn current(&self) -> &'static str {
        self.images[self.images.len() - 1]
    }

    /// Returns the guest's default.
    pub(crate) fn of<'a>(&self, desired: &'a Desired) -> &'a str {
        let recorded = desired.source.default_images.get(self.name);
        recorded.map_or(self.images[0], String::as_str)
    }
}

/// An operator's default images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultImages {
    /// Those that differ from their component's first default, by component.
    pub changed: BTreeMap<String, String>,
}

impl Default for DefaultImages {
    fn default() -> Self {
        let changed = ALL.iter().filter(|component| component.images.len() > 1);
        let changed = changed.map(|own| (own.name.to_owned(), own.current().to_owned()));
        Self {
            changed: changed.collect(),
        }
    }
}
