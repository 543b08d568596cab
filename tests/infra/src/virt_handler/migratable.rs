//! Computes a VMI's LiveMigratable conditions as virt-handler does.

use serde_json::{Value, json};

/// Opts a VMI with bridge binding in to live migration.
const BRIDGE_ANNOTATION: &str = "kubevirt.io/allow-pod-bridge-network-live-migration";

/// Looks up the access modes of a PVC by name.
pub type AccessModes<'a> = &'a dyn Fn(&str) -> Vec<String>;

/// Returns the reason and message of each live migration blocker, in virt-handler's order.
pub fn blockers(vmi: &Value, modes: AccessModes<'_>) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    if !network_is_migratable(vmi) {
        found.push((
            "InterfaceNotLiveMigratable",
            "cannot migrate VMI which does not use masquerade or a migratable plugin to connect to \
             the pod network".to_owned(),
        ));
    }
    let devices = vmi.pointer("/spec/domain/devices");
    let has = |name: &str| {
        devices
            .and_then(|d| d.get(name))
            .is_some_and(|list| !is_empty(list))
    };
    if has("hostDevices") || has("gpus") {
        found.push((
            "HostDeviceNotLiveMigratable",
            "VMI uses a PCI host devices".to_owned(),
        ));
    }
    if let Some(pvc) = unshared_pvc(vmi, modes) {
        found.push((
            "DisksNotLiveMigratable",
            format!(
                "cannot migrate VMI: PVC {pvc} is not shared, live migration requires that all \
                 PVCs must be shared (using ReadWriteMany access mode)"
            ),
        ));
    }
    found
}

/// Builds the conditions LiveMigratable, which names only the first blocker, and StorageLiveMigratable.
pub fn conditions(blockers: &[(&'static str, String)], now: &str) -> Vec<Value> {
    let condition = |kind: &str, cause: Option<(&str, String)>| {
        let mut condition = json!({
            "type": kind,
            "status": if cause.is_none() { "True" } else { "False" },
            "lastProbeTime": null,
            "lastTransitionTime": now,
        });
        if let Some((reason, message)) = cause {
            condition["reason"] = json!(reason);
            condition["message"] = json!(message);
        }
        condition
    };
    // Storage migration lifts only the shared-disk requirement.
    let others: Vec<_> = blockers
        .iter()
        .filter(|(reason, _)| *reason != "DisksNotLiveMigratable")
        .map(|(reason, message)| format!("{reason}: {message}"))
        .collect();
    vec![
        condition("LiveMigratable", blockers.first().cloned()),
        condition(
            "StorageLiveMigratable",
            (!others.is_empty()).then(|| ("NotMigratable", others.join(", "))),
        ),
    ]
}

/// Returns the first PVC that is not ReadWriteMany. Container disks, cloud-init and Secret volumes
/// are recreated or copied on the target.
fn unshared_pvc(vmi: &Value, modes: AccessModes<'_>) -> Option<String> {
    let volumes = vmi.pointer("/spec/volumes").and_then(Value::as_array)?;
    volumes
        .iter()
        .filter_map(pvc_name)
        .find(|pvc| !modes(pvc).iter().any(|mode| mode == "ReadWriteMany"))
        .map(str::to_owned)
}

/// Returns the name of a volume's PVC. A DataVolume and its PVC share a name.
pub fn pvc_name(volume: &Value) -> Option<&str> {
    volume
        .pointer("/persistentVolumeClaim/claimName")
        .or_else(|| volume.pointer("/dataVolume/name"))
        .and_then(Value::as_str)
}

/// Only the Pod network interface can block a migration.
fn network_is_migratable(vmi: &Value) -> bool {
    let list = |path: &str| vmi.pointer(path).and_then(Value::as_array).cloned();
    let networks = list("/spec/networks").unwrap_or_default();
    let interfaces = list("/spec/domain/devices/interfaces").unwrap_or_default();
    let Some(pod) = networks.iter().find(|network| network.get("pod").is_some()) else {
        return true;
    };
    let Some(interface) = interfaces
        .iter()
        .find(|interface| interface["name"] == pod["name"])
    else {
        return true;
    };
    let allowed = vmi
        .pointer("/metadata/annotations")
        .is_some_and(|annotations| annotations.get(BRIDGE_ANNOTATION).is_some());
    interface.get("masquerade").is_some() || (interface.get("bridge").is_some() && allowed)
}

fn is_empty(value: &Value) -> bool {
    value.as_array().is_none_or(Vec::is_empty)
}

#[cfg(test)]
mod tests {
    use super::{blockers, conditions};
    use rstest::rstest;
    use serde_json::{Value, json};

    fn vmi(binding: &str, annotated: bool, devices: &Value) -> Value {
        let mut spec_devices = devices.clone();
        spec_devices["interfaces"] = json!([{"name": "default", binding: {}}]);
        let annotations = if annotated {
            json!({"kubevirt.io/allow-pod-bridge-network-live-migration": ""})
        } else {
            json!({})
        };
        json!({
            "metadata": {"annotations": annotations},
            "spec": {
                "domain": {"devices": spec_devices},
                "networks": [{"name": "default", "pod": {}}],
                "volumes": [
                    {"name": "root", "dataVolume": {"name": "root"}},
                    {"name": "seed", "cloudInitNoCloud": {"secretRef": {"name": "seed"}}},
                ],
            },
        })
    }

    #[rstest]
    #[case::bridge("bridge", false, "ReadWriteMany", json!({}), &["InterfaceNotLiveMigratable"])]
    #[case::bridge_allowed("bridge", true, "ReadWriteMany", json!({}), &[])]
    #[case::masquerade("masquerade", false, "ReadWriteMany", json!({}), &[])]
    #[case::masquerade_on_a_local_disk(
        "masquerade", false, "ReadWriteOnce", json!({}), &["DisksNotLiveMigratable"])]
    #[case::bridge_on_a_local_disk(
        "bridge", false, "ReadWriteOnce", json!({}),
        &["InterfaceNotLiveMigratable", "DisksNotLiveMigratable"])]
    #[case::with_a_gpu(
        "masquerade", false, "ReadWriteMany", json!({"gpus": [{"name": "g"}]}),
        &["HostDeviceNotLiveMigratable"])]
    #[case::with_a_host_device(
        "masquerade", false, "ReadWriteMany", json!({"hostDevices": [{"name": "d"}]}),
        &["HostDeviceNotLiveMigratable"])]
    #[case::with_an_empty_list("masquerade", false, "ReadWriteMany", json!({"gpus": []}), &[])]
    fn reports_migration_blockers(
        #[case] binding: &str,
        #[case] annotated: bool,
        #[case] mode: &str,
        #[case] devices: Value,
        #[case] expected: &[&str],
    ) {
        let vmi = vmi(binding, annotated, &devices);
        let found = blockers(&vmi, &|_| vec![mode.to_owned()]);
        let reasons: Vec<_> = found.iter().map(|(reason, _)| *reason).collect();
        assert_eq!(reasons, expected);
        let all = conditions(&found, "2026-01-01T00:00:00Z");
        assert_eq!(all[0]["reason"].as_str(), expected.first().copied());
        assert_eq!(
            all[0]["status"],
            if expected.is_empty() { "True" } else { "False" }
        );
    }

    #[test]
    fn unshared_disks_allow_storage_migration() {
        let found = [("DisksNotLiveMigratable", "message".to_owned())];
        let all = conditions(&found, "2026-01-01T00:00:00Z");
        assert_eq!(all[0]["reason"], "DisksNotLiveMigratable");
        assert_eq!(all[1]["status"], "True");
    }
}
