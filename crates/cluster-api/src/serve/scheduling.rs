//! A machine's scheduling constraints, for the capacity analysis.

use guestcluster_api::labels::ZONE;
use guestcluster_api::spec::Placement;
use serde::Deserialize;

use super::eviction::restart_blocker;
use super::observed::Machine;
use super::virtual_machine::{GUARANTEED, RESOURCE_POLICY, disk_name};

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

/// Returns whether the machine can run on hosts without the CPU manager.
pub fn shares_cpus(machine: &Machine) -> bool {
    let spec = &machine.object.spec.virtual_machine_template.spec;
    if spec["instancetype"].is_object() {
        // The instancetype is not read, but only a Guaranteed Pod can have pinned CPUs.
        let qos = machine.vmi_status().and_then(|s| s.qos_class.as_ref());
        return qos.is_some_and(|class| class != "Guaranteed");
    }
    spec["template"]["spec"]["domain"]["cpu"]["dedicatedCpuPlacement"] != true
        && machine.template_annotation(RESOURCE_POLICY) != Some(GUARANTEED)
}

/// Returns the PVCs that an evicted machine needs on its next host: none if it is replaced.
pub fn kept_claims(machine: &Machine) -> Vec<String> {
    if restart_blocker(machine).is_some() {
        return Vec::new();
    }
    let spec = &machine.object.spec.virtual_machine_template.spec;
    let volumes = spec["template"]["spec"]["volumes"].as_array();
    let claims = volumes.into_iter().flatten().filter_map(|volume| {
        let pvc = volume["persistentVolumeClaim"]["claimName"].as_str();
        let name = pvc.or(volume["dataVolume"]["name"].as_str())?;
        let mut templates = spec["dataVolumeTemplates"].as_array().into_iter().flatten();
        let is_templated = templates.any(|disk| disk["metadata"]["name"] == name);
        Some(if is_templated {
            disk_name(machine.name(), name)
        } else {
            name.to_owned()
        })
    });
    claims.collect()
}
