//! VMI status updates of the fake virt-handler.

use kube::core::DynamicObject;
use serde_json::{Value, json};

use crate::network::MASQUERADE_IP;

const SYNC_FAILED: &str = "Synchronizing with the Domain failed.";

/// Marks the VMI Running and sets its interface. Returns false unless it was Scheduled.
pub fn set_running(vmi: &mut DynamicObject, address: &str, now: &str) -> bool {
    if phase(vmi) != Some("Scheduled") {
        return false;
    }
    let interfaces = interfaces(vmi, address);
    let Some(status) = vmi.data.get_mut("status") else {
        return false;
    };
    set_phase(status, "Running", now);
    status["interfaces"] = interfaces;
    status["migrationMethod"] = json!("BlockMigration");
    // virt-controller does not migrate a VMI with an unknown SELinux context.
    status["selinuxContext"] = json!("none");
    status["machine"] = json!({"type": "q35"});
    remove_condition(status, "Synchronized");
    true
}

/// Adds what the guest agent reports, including addresses and links that are not the Pod's. Returns
/// false if the VMI has ended.
pub fn set_agent_connected(vmi: &mut DynamicObject, now: &str) -> bool {
    if !matches!(phase(vmi), Some("Scheduled" | "Running")) {
        return false;
    }
    let status = &mut vmi.data["status"];
    status["guestOSInfo"] = json!({"name": "Debian GNU/Linux", "id": "debian", "version": "12"});
    if let Some(interfaces) = status["interfaces"].as_array_mut() {
        for interface in interfaces.iter_mut() {
            interface["ipAddresses"] = json!([interface["ipAddress"], "fe80::67:63ff:fe4d:1"]);
        }
        interfaces.push(json!({
            "interfaceName": "cni0", "infoSource": "guest-agent",
            "ipAddress": "10.200.0.1", "ipAddresses": ["10.200.0.1"],
        }));
    }
    let connected = json!({
        "type": "AgentConnected", "status": "True", "lastProbeTime": now, "lastTransitionTime": null,
    });
    set_condition(status, connected);
    true
}

/// Sets or clears the conditions of a VM that an I/O error has paused.
pub fn set_io_error(status: &mut Value, fails: bool, now: &str) {
    for (kind, value, reason, message) in [
        (
            "Paused",
            "True",
            "PausedIOError",
            "VMI was paused, low-level IO error detected",
        ),
        (
            "Synchronized",
            "False",
            SYNC_FAILED,
            "the guest is not responding",
        ),
    ] {
        remove_condition(status, kind);
        if fails {
            let condition = json!({
                "type": kind, "status": value, "reason": reason, "message": message,
                "lastProbeTime": now, "lastTransitionTime": now,
            });
            set_condition(status, condition);
        }
    }
}

/// Sets the phase to Succeeded or Failed. Returns false if the VMI is already final.
pub fn set_finished(vmi: &mut DynamicObject, succeeded: bool, now: &str) -> bool {
    if !matches!(phase(vmi), Some("Running" | "Scheduled")) {
        return false;
    }
    let is_masqueraded = vmi
        .data
        .pointer("/spec/domain/devices/interfaces/0/masquerade")
        .is_some();
    let Some(status) = vmi.data.get_mut("status") else {
        return false;
    };
    // Without its Pod, a VMI reports the address inside the VM.
    if let Some(interface) = status
        .pointer_mut("/interfaces/0")
        .filter(|_| is_masqueraded)
    {
        interface["ipAddress"] = json!(MASQUERADE_IP);
        interface["ipAddresses"] = json!([MASQUERADE_IP]);
    }
    set_phase(status, if succeeded { "Succeeded" } else { "Failed" }, now);
    true
}

/// Reports a boot failure in the Synchronized condition. Returns false if nothing changed.
pub fn set_sync_failed(vmi: &mut DynamicObject, message: &str, now: &str) -> bool {
    let Some(status) = vmi.data.get_mut("status") else {
        return false;
    };
    let unchanged = status["conditions"].as_array().is_some_and(|conditions| {
        conditions
            .iter()
            .any(|c| c["type"] == "Synchronized" && c["message"] == message)
    });
    if unchanged {
        return false;
    }
    set_condition(
        status,
        json!({
            "type": "Synchronized", "status": "False",
            "reason": SYNC_FAILED, "message": message,
            "lastProbeTime": null, "lastTransitionTime": now,
        }),
    );
    true
}

/// Returns whether the VMI has a readiness probe, and passes it.
pub fn is_serving(vmi: &DynamicObject) -> bool {
    let is_ready = |c: &Value| c["type"] == "Ready" && c["status"] == "True";
    let conditions = vmi.data["status"]["conditions"].as_array();
    vmi.data["spec"]["readinessProbe"].is_object()
        && conditions.is_some_and(|all| all.iter().any(is_ready))
}

fn phase(vmi: &DynamicObject) -> Option<&str> {
    vmi.data.pointer("/status/phase").and_then(Value::as_str)
}

fn set_phase(status: &mut Value, phase: &str, now: &str) {
    status["phase"] = json!(phase);
    let transition = json!({"phase": phase, "phaseTransitionTimestamp": now});
    match status["phaseTransitionTimestamps"].as_array_mut() {
        Some(transitions) => transitions.push(transition),
        None => status["phaseTransitionTimestamps"] = json!([transition]),
    }
}

/// Adds or replaces a condition.
pub fn set_condition(status: &mut Value, condition: Value) {
    if let Some(kind) = condition["type"].as_str() {
        remove_condition(status, kind);
    }
    match status["conditions"].as_array_mut() {
        Some(conditions) => conditions.push(condition),
        None => status["conditions"] = json!([condition]),
    }
}

/// Removes the condition of this type, if present.
pub fn remove_condition(status: &mut Value, kind: &str) {
    if let Some(conditions) = status["conditions"].as_array_mut() {
        conditions.retain(|condition| condition["type"] != kind);
    }
}

/// Builds the status of the first interface, which has the Pod's IP.
fn interfaces(vmi: &DynamicObject, address: &str) -> Value {
    let interface = vmi.data.pointer("/spec/domain/devices/interfaces/0");
    let name = interface
        .and_then(|interface| interface["name"].as_str())
        .unwrap_or("default");
    let mac = interface.and_then(|interface| interface["macAddress"].as_str());
    json!([{
        "name": name,
        "ipAddress": address,
        "ipAddresses": [address],
        "mac": mac.unwrap_or("02:67:63:4d:00:01"),
        "infoSource": "domain, guest-agent",
        "interfaceName": "eth0",
        "podInterfaceName": "eth0",
        "queueCount": 1,
        "linkState": "up",
    }])
}

#[cfg(test)]
mod tests {
    use super::{is_serving, set_finished, set_running, set_sync_failed};
    use kube::core::DynamicObject;
    use serde_json::{Value, json};

    const NOW: &str = "2026-01-01T00:00:00Z";

    fn scheduled() -> DynamicObject {
        serde_json::from_value(json!({
            "metadata": {"name": "vm"},
            "spec": {"domain": {"devices": {"interfaces": [{"name": "pod"}]}}},
            "status": {"phase": "Scheduled", "activePods": {"uid": "host-1"}},
        }))
        .unwrap()
    }

    #[test]
    fn set_running_preserves_other_fields() {
        let mut vmi = scheduled();
        assert!(set_running(&mut vmi, "10.244.0.10", NOW));
        let status = &vmi.data["status"];
        assert_eq!(status["phase"], "Running");
        assert_eq!(status["activePods"]["uid"], "host-1");
        assert_eq!(status["interfaces"][0]["ipAddress"], "10.244.0.10");
        assert_eq!(status["interfaces"][0]["name"], "pod");
        assert!(
            !set_running(&mut vmi, "10.244.0.10", NOW),
            "already running"
        );
    }

    #[test]
    fn serving_needs_a_passing_probe() {
        let serves = |probe: Value, ready: &str| {
            let mut vmi = scheduled();
            vmi.data["spec"]["readinessProbe"] = probe;
            vmi.data["status"]["conditions"] = json!([{"type": "Ready", "status": ready}]);
            is_serving(&vmi)
        };
        assert!(serves(json!({}), "True"));
        assert!(!serves(json!({}), "False"));
        assert!(!serves(Value::Null, "True"));
    }

    #[test]
    fn final_phase_is_set_once() {
        let mut vmi = scheduled();
        set_running(&mut vmi, "10.244.0.10", NOW);
        assert!(set_finished(&mut vmi, false, NOW));
        assert_eq!(vmi.data["status"]["phase"], "Failed");
        assert!(!set_finished(&mut vmi, true, NOW));
    }

    #[test]
    fn same_failure_is_not_rewritten() {
        let mut vmi = scheduled();
        assert!(set_sync_failed(&mut vmi, "no disk", NOW));
        assert!(!set_sync_failed(&mut vmi, "no disk", NOW));
        assert!(set_sync_failed(&mut vmi, "no secret", NOW));
        assert_eq!(
            vmi.data["status"]["conditions"].as_array().unwrap().len(),
            1
        );
    }
}
