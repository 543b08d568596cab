//! Renders the CSI controller, which runs in the guest's namespace of the infrastructure cluster.

use std::collections::BTreeSet;

use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use super::snapshots;
use crate::manifests::sidecar::{self, Parts, rbac_rule};
use crate::model::action::{Kind, Object};
use crate::model::desired::Desired;
use crate::model::observed::Observed;
use crate::model::volumes::allowed_classes;

/// The controller's objects in creation order, apart from its Secret.
pub const KINDS: [Kind; 4] = sidecar::KINDS;
/// A volume is named `<cluster>-pv-<digits>`, and KubeVirt allows 63 characters. The chart's
/// admission policies rely on this format.
const VOLUME_NAME_DIGITS: usize = 28;

/// Renders one of [`KINDS`]. Returns `None` for the Deployment until its Secret exists.
pub fn object(desired: &Desired, observed: &Observed, kind: Kind) -> Option<Object> {
    let name = names::csi_controller(&desired.identity.name);
    let has_snapshots = snapshots::are_served(desired, observed);
    let mut parts = Parts {
        name: &name,
        label: labels::CSI,
        rules: rules(observed),
        containers: containers(desired, has_snapshots),
    };
    if has_snapshots {
        let verbs = ["get", "list", "create", "delete"];
        let rule = rbac_rule(snapshots::GROUP, &["volumesnapshots"], &verbs);
        parts.rules.push(rule);
        parts.containers.extend(snapshot_containers(desired));
    }
    parts.render(desired, observed, kind)
}

/// Returns whether this version of the object was the last to be applied.
pub(crate) fn is_applied(observed: &Observed, object: &Object) -> bool {
    observed
        .csi
        .objects
        .get(&object.kind)
        .is_some_and(|live| live.manifest_digest.as_deref() == object.digest())
}

/// RBAC cannot match a prefix, so an admission policy confines the writes.
fn rules(observed: &Observed) -> Vec<Value> {
    let mut rules = vec![
        rbac_rule(
            "cdi.kubevirt.io",
            &["datavolumes"],
            &["get", "create", "delete"],
        ),
        rbac_rule("", &["persistentvolumeclaims"], &["get", "patch"]),
        // Not limited by name: a detach from a deleted VM succeeds on NotFound, but not on Forbidden.
        rbac_rule("kubevirt.io", &["virtualmachines"], &["get"]),
        rbac_rule(
            "kubevirt.io",
            &["virtualmachineinstances"],
            &["get", "list"],
        ),
    ];
    // The driver attaches to whichever VM the guest names. An empty list would allow them all.
    let machines: BTreeSet<_> = observed.vms.keys().chain(observed.vmis.keys()).collect();
    if !machines.is_empty() {
        let mut hotplug = rbac_rule(
            "subresources.kubevirt.io",
            guestcluster_api::permissions::HOTPLUG,
            &["update"],
        );
        hotplug["resourceNames"] = json!(machines);
        rules.push(hotplug);
    }
    rules
}

fn containers(desired: &Desired, has_snapshots: bool) -> Vec<Value> {
    let (identity, settings) = (&desired.identity, desired.csi());
    let kubeconfig = sidecar::kubeconfig_path();
    let prefix = format!("{}-pv", identity.name);
    // No cluster UID: a guest that is restored from a backup must recognize its volumes.
    let volume_labels = format!(
        "{}={},{}={}",
        labels::CLUSTER,
        identity.name,
        labels::DISK,
        labels::DISK_VOLUME
    );
    let args = [
        "--endpoint=unix:///csi/csi.sock",
        "--run-node-service=false",
        &format!("--tenant-cluster-kubeconfig={kubeconfig}"),
        &format!("--infra-cluster-namespace={}", identity.namespace),
        &format!("--infra-cluster-labels={volume_labels}"),
        &format!("--volume-prefix={prefix}"),
    ];
    let mut driver = container(desired, "driver", &settings.driver_image, &args);
    let enforcement = enforcement(desired, has_snapshots);
    driver["env"] = json!([{ "name": "INFRA_STORAGE_CLASS_ENFORCEMENT", "value": enforcement }]);
    let provisioner = [
        "--default-fstype=ext4",
        &format!("--volume-name-prefix={prefix}"),
        &format!("--volume-name-uuid-length={VOLUME_NAME_DIGITS}"),
    ];
    let mut containers = vec![
        driver,
        csi_sidecar(
            desired,
            "provisioner",
            &settings.provisioner_image,
            &provisioner,
        ),
        csi_sidecar(desired, "attacher", &settings.attacher_image, &[]),
    ];
    if allowed_classes(desired)
        .iter()
        .any(|class| class.allow_volume_expansion)
    {
        containers.push(csi_sidecar(
            desired,
            "resizer",
            &settings.resizer_image,
            &["--handle-volume-inuse-error=false"],
        ));
    }
    containers
}

/// A snapshot is named `<cluster>-snap-<digits>`.
fn snapshot_containers(desired: &Desired) -> [Value; 2] {
    let settings = desired.csi();
    let names = [
        format!("--snapshot-name-prefix={}-snap", desired.identity.name),
        format!("--snapshot-name-uuid-length={VOLUME_NAME_DIGITS}"),
    ];
    let (names, image) = (
        names.each_ref().map(String::as_str),
        &settings.snapshot_controller_image,
    );
    let kubeconfig = format!("--kubeconfig={}", sidecar::kubeconfig_path());
    // The snapshot controller exits if the CRDs do not appear in time.
    let args = [
        &kubeconfig,
        "--retry-interval-max=1m",
        "--retry-crd-interval-max=10m",
    ];
    [
        csi_sidecar(desired, "snapshotter", &settings.snapshotter_image, &names),
        container(desired, "snapshot-controller", image, &args),
    ]
}

fn csi_sidecar(desired: &Desired, name: &str, image: &str, extra: &[&str]) -> Value {
    // The timeout must exceed the two minutes for which the driver waits.
    let common = [
        "--csi-address=/csi/csi.sock",
        &format!("--kubeconfig={}", sidecar::kubeconfig_path()),
        "--timeout=3m",
        "--retry-interval-max=1m",
    ];
    container(desired, name, image, &[&common[..], extra].concat())
}

/// The guest's administrators can create StorageClasses of their own, which this limits.
fn enforcement(desired: &Desired, has_snapshots: bool) -> String {
    let classes = allowed_classes(desired).into_iter();
    let names: BTreeSet<_> = classes
        .map(|class| class.infra_storage_class_name)
        .collect();
    let named: Vec<_> = names.iter().flatten().collect();
    let mut lines = vec![format!(
        "allowAll: false\nallowDefault: {}\nallowList: {}\n",
        names.contains(&None),
        json!(named)
    )];
    if has_snapshots {
        // The driver refuses a class without a mapping. The empty name selects the default.
        let mapping = json!([{ "storageClasses": named, "volumeSnapshotClasses": [""] }]);
        lines.push(format!("storageSnapshotMapping: {mapping}\n"));
    }
    lines.concat()
}

fn container(desired: &Desired, name: &str, image: &str, args: &[&str]) -> Value {
    let mut container = sidecar::container(name, image, args);
    container["imagePullPolicy"] = json!(desired.settings.csi.pull_policy);
    container
}
