//! Compares the guest's VolumeAttachments with the volumes that are hotplugged into its VMs.
//!
//! The driver cannot list what it has attached, so Kubernetes never notices a difference. One arises
//! when a VM is recreated, or when a restore rewinds the VolumeAttachments.

use std::collections::BTreeSet;

use guestcluster_api::operations::{Activity, Signals};
use guestcluster_api::status::GuestClusterStatus;

use crate::model::observed::{Observed, Vmi};

/// A VolumeAttachment of the driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attachment {
    /// Name.
    pub name: String,
    /// Observed resource version.
    pub resource_version: String,
    /// Name of the Node.
    pub node: String,
    /// Name of the DataVolume.
    pub volume: String,
    /// It says attached, and no detach is requested.
    pub attached: bool,
}

/// A difference between the guest's records and its VMs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// The machine lacks the volume, or is gone. Deleting the VolumeAttachment makes Kubernetes attach
    /// the volume again if a Pod needs it.
    Stale(Attachment),
    /// The volume has no VolumeAttachment, so it would stay in this VM and be refused to all others.
    Orphaned {
        /// Name of the machine.
        machine: String,
        /// Name of the DataVolume.
        volume: String,
    },
}

/// Returns the differences. A brief one is normal, because the two sides are read at different times.
pub fn mismatches(
    observed: &Observed,
    status: &GuestClusterStatus,
    attachments: &[Attachment],
) -> BTreeSet<Mismatch> {
    // A cancelled restore returns to the old records.
    if Signals::new(status, None).hold(Activity::Pruning).is_some() {
        return BTreeSet::new();
    }
    let is_ours = |volume: &String| observed.csi.data_volumes.contains_key(volume);
    let stale = attachments
        .iter()
        .filter(|a| a.attached && is_ours(&a.volume) && lacks_volume(observed, a));
    let mut found: BTreeSet<_> = stale.cloned().map(Mismatch::Stale).collect();
    // Without a restore, an administrator has hotplugged the volume.
    if status.restore.is_none() {
        return found;
    }
    let nodes = observed.guest.known().map(|guest| &guest.nodes);
    for (machine, node) in nodes.into_iter().flatten() {
        // Only a ready kubelet reports which volumes it has mounted.
        let vmi = running_vmi(observed, machine).filter(|_| node.ready);
        let hotplugged = vmi.into_iter().flat_map(|vmi| &vmi.hotplugged);
        for volume in hotplugged.filter(|volume| is_ours(volume)) {
            if !attachments
                .iter()
                .any(|a| a.node == *machine && a.volume == *volume)
            {
                let (machine, volume) = (machine.clone(), volume.clone());
                found.insert(Mismatch::Orphaned { machine, volume });
            }
        }
    }
    found
}

fn lacks_volume(observed: &Observed, attachment: &Attachment) -> bool {
    let (machine, volume) = (&attachment.node, &attachment.volume);
    let lacks = |vmi: &Vmi| !vmi.hotplugged.contains(volume);
    if observed.vms.contains_key(machine) || observed.vmis.contains_key(machine) {
        return running_vmi(observed, machine).is_some_and(lacks);
    }
    // The Node may belong to a VM of another name.
    observed.vmis.values().all(lacks)
}

/// Only a running VMI is known to list all volumes of its VM.
fn running_vmi<'a>(observed: &'a Observed, machine: &str) -> Option<&'a Vmi> {
    observed
        .vms
        .get(machine)
        .filter(|vm| !vm.unmanaged && !vm.meta.deleting)?;
    let vmi = observed.vmis.get(machine)?;
    (vmi.phase == "Running" && !vmi.meta.deleting).then_some(vmi)
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Stale(Attachment { node, volume, .. }) => {
                write!(f, "stale VolumeAttachment of {volume} to {node}")
            }
            Self::Orphaned { machine, volume } => {
                write!(f, "unused volume {volume} from VM {machine}")
            }
        }
    }
}
