//! A machine's scheduling constraints, for the capacity analysis.

use guestcluster_api::labels::ZONE;
use guestcluster_api::spec::Placement;
use serde::Deserialize;

use super::observed::Machine;
use super::virtual_machine::{ANTI_AFFINITY, GUARANTEED, PREFERRED, RESOURCE_POLICY};

/// Returns the node selector and tolerations. The failure domain is the only affinity considered.
pub fn placement(machine: &Machine) -> Placement {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    // `Placement` uses the same field names as a Pod spec.
    let configured = spec.pointer("/template/spec").map(Placement::deserialize);
    let mut placement = configured.and_then(Result::ok).unwrap_or_default();
    if let Some(zone) = machine.failure_domain() {
        let selector = &mut placement.node_selector;
        selector.insert(ZONE.to_owned(), zone.to_owned());
    }
    placement
}

/// Returns whether the machine must not share a host with another control-plane machine.
pub fn requires_anti_affinity(machine: &Machine) -> bool {
    machine.is_control_plane() && annotation(machine, ANTI_AFFINITY) != Some(PREFERRED)
}

/// Returns whether the machine can run on hosts without the CPU manager.
pub fn shares_cpus(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    if spec["instancetype"].is_object() {
        // The instancetype is not read, but only a Guaranteed Pod can have pinned CPUs.
        let qos = machine
            .instance
            .as_ref()
            .and_then(|vmi| vmi.status.as_ref()?.qos_class.as_ref());
        return qos.is_some_and(|class| class != "Guaranteed");
    }
    spec["template"]["spec"]["domain"]["cpu"]["dedicatedCpuPlacement"] != true
        && annotation(machine, RESOURCE_POLICY) != Some(GUARANTEED)
}

fn annotation<'a>(machine: &'a Machine, key: &str) -> Option<&'a str> {
    let meta = machine
        .object
        .spec
        .virtual_machine_template
        .metadata
        .as_ref()?;
    meta.annotations.as_ref()?.get(key).map(String::as_str)
}
