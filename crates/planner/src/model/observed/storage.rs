//! Observed disks and PersistentVolumes.

use guestcluster_placement::VolumeAffinity;
use k8s_openapi::jiff::Timestamp;

use super::Meta;

/// A DataVolume.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    /// Identity.
    pub meta: Meta,
    /// `Succeeded` once the PVC is populated.
    pub phase: Option<String>,
    /// CDI's error, or else its progress.
    pub message: Option<String>,
    /// The message is an error.
    pub is_failing: bool,
    /// When the error appeared, unless CDI has retried.
    pub first_failure: Option<Timestamp>,
    /// Template hash of its machine.
    pub template_hash: Option<String>,
    /// The baked image that it was made from.
    pub node_image: Option<String>,
    /// It is a clone that CDI fills itself, so it needs its source only until it is populated.
    pub is_full_copy: bool,
}

impl Disk {
    /// Returns whether the PVC is populated.
    pub fn is_populated(&self) -> bool {
        self.phase.as_deref() == Some("Succeeded")
    }
}

/// A PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Name.
    pub name: String,
    /// Node affinity, if any.
    pub affinity: Option<VolumeAffinity>,
}
