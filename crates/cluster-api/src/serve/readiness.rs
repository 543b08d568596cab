//! Whether a VMI is running and ready.

use guestcluster_external_apis::kubevirt::{VirtualMachineInstance, VmCondition};

use super::observed::Machine;
use super::{address, virtual_machine};

/// Returns whether the stored status is ready.
pub(super) fn was_ready(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| status.ready)
}

/// Whether the VMI is far enough to bootstrap. A control plane passes its probe only afterwards.
pub(super) fn is_started(machine: &Machine, vmi: &VirtualMachineInstance) -> bool {
    let phase = vmi.status.as_ref().and_then(|s| s.phase.as_deref());
    let is_booting = machine.is_control_plane() && phase == Some("Running");
    // The guest agent may be the only source of the address, and can stop on a healthy machine.
    let has_address = was_ready(machine) || !address::all(vmi).is_empty();
    has_address && (is_booting || is_ready(vmi))
}

/// The VMI's `Ready` condition.
pub(super) fn is_ready(vmi: &VirtualMachineInstance) -> bool {
    condition(vmi, "Ready").is_some_and(|ready| ready.status == "True")
}

/// Whether only the probe that we added keeps the VMI unready. That probe gates the Service, not the
/// Machine: Talos starts its API server only after the Machine is ready, and `bindPort` may differ.
pub(super) fn fails_only_our_probe(machine: &Machine, vmi: &VirtualMachineInstance) -> bool {
    let reason = condition(vmi, "Ready").and_then(|ready| ready.reason.as_deref());
    virtual_machine::gets_our_probe(machine)
        && reason == Some("ContainersNotReady")
        && condition(vmi, "Paused").is_none_or(|paused| paused.status != "True")
}

fn condition<'a>(vmi: &'a VirtualMachineInstance, type_: &str) -> Option<&'a VmCondition> {
    let conditions = &vmi.status.as_ref()?.conditions;
    conditions.iter().find(|condition| condition.type_ == type_)
}
