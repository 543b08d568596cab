//! Machines whose disk is as new at each start.
//!
//! A container image as root disk is what CAPK's own templates have. What kubeadm wrote is gone with the
//! instance, and the token that it joined with is spent: such a machine never becomes a Node again.

use serde_json::Value;

use super::secret::recorded_join;
use super::seen::Machine;

/// Volumes that begin anew with each instance.
const FORGETFUL: [&str; 2] = ["containerDisk", "ephemeral"];

/// Whether a machine boots from such a disk: the first in its boot order, else the first that it has.
pub(super) fn is_new_at_each_start(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    let list = |path: &str| spec.pointer(path).and_then(Value::as_array);
    let disks = list("/template/spec/domain/devices/disks");
    let order = |disk: &&Value| disk["bootOrder"].as_u64().unwrap_or(u64::MAX);
    let Some(root) = disks.and_then(|disks| disks.iter().min_by_key(order)) else {
        return false;
    };
    let volumes = list("/template/spec/volumes").into_iter().flatten();
    let mut of_root = volumes.filter(|volume| volume["name"] == root["name"]);
    of_root.any(|volume| FORGETFUL.iter().any(|kind| volume.get(kind).is_some()))
}

/// Whether a machine that has joined was started anew from such a disk.
pub(super) fn is_lost(machine: &Machine) -> bool {
    let joined = recorded_join(machine).map(|join| join.vmi);
    let runs = machine.instance.as_ref();
    let runs = runs.and_then(|instance| instance.metadata.uid.as_deref());
    // Of a machine that another provider made it is not known with which instance it joined.
    matches!((joined, runs), (Some(joined), Some(runs)) if joined != runs)
        && is_new_at_each_start(machine)
}
