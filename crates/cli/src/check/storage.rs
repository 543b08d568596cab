//! Checks the StorageClass of a guest's disks and what CDI knows about it.

use std::cmp::Reverse;

use guestcluster_planner::model::site::storage::refuses_default;
use guestcluster_planner::model::volumes::{
    EXPANSION_GATE, HOTPLUG_GATE, gate_advice, missing_gates,
};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, from_value};

use super::components::UPGRADE_1_8;
use super::finding::{Outcome, Unknown, names};
use super::snapshot::{Read, Snapshot, items};

const DEFAULT_VIRT_CLASS: &str = "storageclass.kubevirt.io/is-default-virt-class";
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
const LATE_BINDING_GATE: &str = "HonorWaitForFirstConsumer";

pub fn class(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    let classes = cluster.storage_classes.as_ref()?;
    let Some(class) = select(classes, requested) else {
        return Ok(missing_class(classes, requested));
    };
    let name = class.name_any();
    if class.data["volumeBindingMode"] == "WaitForFirstConsumer"
        && let Some(cdi) = cluster.cdis.as_ref()?.first()
        && !items(&cdi.data["spec"]["config"]["featureGates"]).any(|g| g == LATE_BINDING_GATE)
    {
        return Ok(Outcome::warn(
            format!("CDI may bind volumes of {name} to a host before their VM is scheduled"),
            format!("add {LATE_BINDING_GATE} to spec.config.featureGates of the CDI object"),
        ));
    }
    Ok(Outcome::pass(format!("disks use {name}")))
}

fn missing_class(classes: &[DynamicObject], requested: Option<&str>) -> Outcome {
    match requested {
        _ if classes.is_empty() => Outcome::fail(
            "there is no StorageClass",
            "install a storage provisioner and create a default StorageClass",
        ),
        Some(name) => Outcome::fail(
            format!("StorageClass {name} does not exist"),
            format!("use one of: {}", names(classes)),
        ),
        None => Outcome::fail(
            format!("no default StorageClass among {}", names(classes)),
            format!(
                "run `kubectl annotate storageclass NAME {DEFAULT_VIRT_CLASS}=true`; or set \
                 storageClassName on each disk and check with --storage-class"
            ),
        )
        .flags([match classes {
            [only] => format!("--storage-class={}", only.name_any()),
            _ => "--storage-class=STORAGE_CLASS".to_owned(),
        }]),
    }
}

pub fn profile(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    let (name, defaults) = pvc_defaults(cluster, requested)?;
    let modes = items(&defaults["accessModes"]).filter_map(Value::as_str);
    let modes = modes.collect::<Vec<_>>().join(", ");
    if lacks_access_mode(cluster, requested) {
        let patch = r#"{"spec":{"claimPropertySets":[{"accessModes":["ReadWriteOnce"],"volumeMode":"Filesystem"}]}}"#;
        return Ok(Outcome::warn(
            format!(
                "StorageProfile {name} is empty or wrong for its class, so the operator falls back to \
                 ReadWriteOnce, and spec.volumes cannot use it"
            ),
            format!(
                "state what the storage supports, for example \
                 `kubectl patch storageprofile {name} --type=merge -p '{patch}'`"
            ),
        ));
    }
    Ok(Outcome::pass(format!("{name} defaults to {modes}")))
}

/// Returns whether CDI would choose no access mode, or one that the driver refuses.
pub fn lacks_access_mode(cluster: &Snapshot, requested: Option<&str>) -> bool {
    let Ok((_, defaults)) = pvc_defaults(cluster, requested) else {
        return false;
    };
    let modes: Vec<String> = from_value(defaults["accessModes"].clone()).unwrap_or_default();
    let class = select(
        cluster.storage_classes.as_deref().unwrap_or_default(),
        requested,
    );
    let class = class.and_then(|class| from_value(class.data.clone()).ok());
    modes.is_empty() || class.is_some_and(|class| refuses_default(&class, &modes))
}

pub fn block_devices(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    let (name, defaults) = pvc_defaults(cluster, requested)?;
    if defaults["volumeMode"] == "Block" {
        return Err(Unknown::new(
            format!("{name} uses Block volumes; the API does not show whether CDI may open them"),
            "set `device_ownership_from_security_context = true` in containerd or CRI-O on each \
             host, or `nonroot-devices: true` in RKE2 or k3s; or set `volumeMode: Filesystem` on each \
             disk",
        ));
    }
    Ok(Outcome::pass(format!("{name} uses Filesystem volumes")))
}

/// Returns `None` without KubeVirt.
fn gates_off(cluster: &Snapshot) -> Read<Option<Vec<&'static str>>> {
    Ok(cluster.kubevirts.as_ref()?.first().map(|kubevirt| {
        let version = kubevirt.data["status"]["observedKubeVirtVersion"].as_str();
        missing_gates(
            version.unwrap_or_default(),
            &kubevirt.data["spec"]["configuration"],
        )
    }))
}

/// CDI leaves the disk file of a clone at the size of its source.
pub fn expansion(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    let missing = gates_off(cluster)?.ok_or_else(|| {
        Unknown::new(
            "KubeVirt is not installed",
            "resolve the `kubevirt` finding first",
        )
    })?;
    if !missing.contains(&EXPANSION_GATE) {
        return Ok(Outcome::pass("KubeVirt enlarges cloned disks"));
    }
    let (name, defaults) = pvc_defaults(cluster, requested)?;
    Ok(if defaults["volumeMode"] == "Block" {
        Outcome::pass("not needed with Block volumes")
    } else {
        Outcome::fail(
            format!("root disks on {name} keep the size of their image"),
            format!("{}, or {UPGRADE_1_8}", gate_advice(EXPANSION_GATE)),
        )
    })
}

pub fn hotplug(cluster: &Snapshot, is_needed: bool) -> Read<Outcome> {
    let missing = gates_off(cluster)?.unwrap_or_else(|| vec![HOTPLUG_GATE]);
    Ok(match missing.first().copied() {
        Some(HOTPLUG_GATE) => {
            let outcome = if is_needed {
                Outcome::fail
            } else {
                Outcome::warn
            };
            outcome(
                "KubeVirt cannot hotplug, so guests get no PersistentVolumes",
                gate_advice(HOTPLUG_GATE),
            )
        }
        Some(gate) => Outcome::pass(format!(
            "on; expanding volumes also needs the feature gate {gate}"
        )),
        None => Outcome::pass("KubeVirt can hotplug and expand volumes"),
    })
}

/// Our snapshots name no class, so the driver needs exactly one default.
pub fn snapshot_class(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    const DEFAULT: &str = "snapshot.storage.kubernetes.io/is-default-class";
    let mut classes: Vec<_> = cluster.volume_snapshot_classes.as_ref()?.iter().collect();
    let storage = select(cluster.storage_classes.as_ref()?, requested);
    classes.retain(|class| {
        storage.is_some_and(|storage| class.data["driver"] == storage.data["provisioner"])
    });
    let mut defaults = classes.clone();
    defaults.retain(|class| {
        class
            .annotations()
            .get(DEFAULT)
            .is_some_and(|value| value == "true")
    });
    Ok(match defaults[..] {
        [only] => Outcome::pass(format!("snapshots use {}", only.name_any())),
        _ if classes.is_empty() => Outcome::warn(
            "the storage has no VolumeSnapshotClass, so backups leave out the data in volumes",
            format!(
                "create one with the annotation {DEFAULT}=true, or have tenants back up their applications"
            ),
        ),
        _ => Outcome::warn(
            format!(
                "snapshots fail unless exactly one of {} is the default",
                names(classes)
            ),
            format!("give one VolumeSnapshotClass the annotation {DEFAULT}=true"),
        ),
    })
}

/// Follows CDI: the default virt class comes first; among several defaults, the newest wins.
pub fn select<'a>(
    classes: &'a [DynamicObject],
    requested: Option<&str>,
) -> Option<&'a DynamicObject> {
    if let Some(name) = requested {
        return classes.iter().find(|class| class.name_any() == name);
    }
    [DEFAULT_VIRT_CLASS, DEFAULT_CLASS].iter().find_map(|key| {
        classes
            .iter()
            .filter(|class| class.annotations().get(*key).is_some_and(|v| v == "true"))
            .min_by_key(|class| (Reverse(class.creation_timestamp()), class.name_any()))
    })
}

/// Returns the class name and the first property set of its profile, which is CDI's default.
pub fn pvc_defaults<'a>(
    cluster: &'a Snapshot,
    requested: Option<&str>,
) -> Read<(String, &'a Value)> {
    let name = select(cluster.storage_classes.as_ref()?, requested)
        .ok_or_else(|| {
            Unknown::new(
                "no StorageClass to check",
                "resolve the `storage-class` finding first",
            )
        })?
        .name_any();
    let mut profiles = cluster.storage_profiles.as_ref()?.iter();
    let Some(profile) = profiles.find(|profile| profile.name_any() == name) else {
        return Err(Unknown::new(
            format!("CDI has not created StorageProfile {name}"),
            "make sure that CDI is running",
        ));
    };
    Ok((name, &profile.data["status"]["claimPropertySets"][0]))
}
