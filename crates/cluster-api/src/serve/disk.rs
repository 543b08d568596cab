//! Detects ephemeral root disks.
//!
//! CAPK's own templates use a containerDisk. A restart loses kubeadm's state and the join token has
//! expired, so such a machine never rejoins.

use serde_json::Value;

use super::join::recorded_join;
use super::observed::Machine;

/// Returns whether the boot disk (lowest `bootOrder`, else the first) is ephemeral.
pub(super) fn is_ephemeral(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    let list = |path: &str| spec.pointer(path).and_then(Value::as_array);
    let disks = list("/template/spec/domain/devices/disks");
    let order = |disk: &&Value| disk["bootOrder"].as_u64().unwrap_or(u64::MAX);
    let Some(root) = disks.and_then(|disks| disks.iter().min_by_key(order)) else {
        return false;
    };
    let volumes = list("/template/spec/volumes").into_iter().flatten();
    volumes
        .filter(|volume| volume["name"] == root["name"])
        .any(|volume| volume.get("containerDisk").is_some() || volume.get("ephemeral").is_some())
}

/// Returns whether a joined machine has restarted from an ephemeral disk.
pub(super) fn is_lost(machine: &Machine) -> bool {
    let joined = recorded_join(machine).map(|join| join.vmi);
    let current = machine.vmi.as_ref();
    let current = current.and_then(|vmi| vmi.metadata.uid.as_deref());
    // Machines created by CAPK have no join record.
    matches!((joined, current), (Some(joined), Some(current)) if joined != current)
        && is_ephemeral(machine)
}
