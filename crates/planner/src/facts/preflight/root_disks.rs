//! Warns of root disks that keep the size of their image. Such machines work until they fill up.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::VolumeMode;
use guestcluster_capacity::Quantity;

use super::PreflightIssue;
use crate::manifests;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;
use crate::model::volumes::{EXPANSION_GATE, gate_advice};

/// A baked image is small, and CDI does not enlarge the disk file of a clone.
pub(super) fn missing_gate(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    let infra = &observed.infra;
    if !infra.lacks_disk_expansion || !desired.image.is_baked() {
        return None;
    }
    let is_file = |pool: &Pool| {
        let disk = &pool.machine.root_disk;
        let class = disk
            .storage_class_name
            .as_ref()
            .or(infra.default_storage_class.as_ref());
        let modes = class.and_then(|class| infra.storage_profiles.get(class));
        match disk.volume_mode {
            Some(mode) => mode == VolumeMode::Filesystem,
            None => !modes.is_some_and(|modes| modes.contains("Block")),
        }
    };
    let mut pools = desired.pools.iter();
    let pool = pools.find(|pool| pool.image.is_none() && is_file(pool))?;
    Some(PreflightIssue {
        reason: Reason::FeatureGateMissing,
        message: format!(
            "The root disks of pool {} keep the size of their image: {}",
            pool.name,
            gate_advice(EXPANSION_GATE)
        ),
    })
}

pub(super) fn not_expanded(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    let mut nodes = observed.guest.known()?.nodes.iter();
    nodes.find_map(|(name, node)| {
        let actual = node.ephemeral_storage?.ceil();
        let vm = observed.vms.get(name).filter(|vm| !vm.meta.adopted)?;
        let pool = desired.pool(vm.meta.pool.as_ref()?)?;
        let size = &pool.machine.root_disk.size;
        // Other partitions take their share, and the kubelet's directory may be on a data disk.
        let is_small = actual < size.parse::<Quantity>().ok()?.ceil() / 3 * 2
            && pool.machine.data_disks.is_empty();
        if !is_small || !manifests::template_hashes(desired, pool).contains(vm.template_hash.as_ref()?) {
            return None;
        }
        let advice = if observed.infra.lacks_disk_expansion {
            gate_advice(EXPANSION_GATE)
        } else {
            "check that the storage has free space and that the image grows its root partition".to_owned()
        };
        Some(PreflightIssue {
            reason: Reason::RootDiskNotExpanded,
            message: format!(
                "Node {name} has {}Mi of ephemeral storage, but its rootDisk.size is {size}: {advice}, \
                 then restart or replace the machine",
                actual >> 20
            ),
        })
    })
}
