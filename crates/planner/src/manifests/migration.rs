//! Renders live migrations and the MigrationPolicy.

use guestcluster_api::spec::AccessMode;
use guestcluster_api::{labels, names};
use guestcluster_capacity::Quantity;
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};

use super::{cluster_labels, machine_labels, metadata, object};
use crate::model::action::{Kind, Object};
use crate::model::desired::{Desired, Pool};
use crate::model::digest::{RENDER, digest};

const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Returns whether the pool's spec allows live migration. KubeVirt decides for each running VMI.
pub(crate) fn can_migrate(desired: &Desired, pool: &Pool) -> bool {
    let mut disks = pool.machine.disks();
    (desired.is_masqueraded() || desired.settings.infra_keeps_vm_addresses)
        && !pool.has_devices()
        && disks.all(|disk| disk.access_mode == Some(AccessMode::ReadWriteMany))
}

/// Lets a bridged VM live-migrate. A CNI reads this when it sets up the Pod, so it cannot be added later.
pub(crate) fn allow_bridged_migration(vm: &mut Object, desired: &Desired, pool: &Pool) {
    if !desired.is_masqueraded() && can_migrate(desired, pool) {
        let annotations = &mut vm.body["spec"]["template"]["metadata"]["annotations"];
        annotations["kubevirt.io/allow-pod-bridge-network-live-migration"] = json!("true");
        annotations[labels::KEEPS_ADDRESS] = json!("true");
    }
}

/// Asks deschedulers to pick another Pod than that of a VM which would not move.
pub(crate) fn avoid_rebalancing(vm: &mut Object, desired: &Desired, pool: &Pool) {
    if !can_migrate(desired, pool) {
        let annotations = &mut vm.body["spec"]["template"]["metadata"]["annotations"];
        annotations["descheduler.alpha.kubernetes.io/prefer-no-eviction"] = json!("true");
    }
}

/// Returns the migration name for a launcher Pod. It is deterministic, so each Pod gets one attempt
/// even across operator restarts.
pub(crate) fn migration_name(machine: &str, pod_uid: &str) -> String {
    format!("{machine}-{}", digest(pod_uid, 8))
}

/// Renders a VirtualMachineInstanceMigration. The scheduler picks the target host.
pub(crate) fn vmi_migration(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    pod_uid: &str,
) -> Object {
    let name = migration_name(machine, pod_uid);
    let metadata = metadata(desired, &name, &machine_labels(desired, pool, machine));
    object(Kind::Migration, &metadata, &json!({ "vmiName": machine }))
}

/// Returns whether a machine's memory can be copied within `timeout` at the configured bandwidth.
pub(crate) fn migrates_within(desired: &Desired, pool: &Pool, timeout: SignedDuration) -> bool {
    let bandwidth = desired.migration_bandwidth.as_ref();
    let bandwidth: Option<Quantity> = bandwidth.and_then(|text| text.parse().ok());
    let seconds = u64::try_from(timeout.as_secs()).unwrap_or_default();
    // The CRD schema rejects invalid quantities.
    bandwidth.is_none_or(|bandwidth| pool.memory() <= bandwidth * seconds)
}

/// Renders the MigrationPolicy. It is cluster-scoped, so labels replace the owner reference.
pub fn migration_policy(desired: &Desired) -> Object {
    let identity = &desired.identity;
    let name = names::migration_policy(&identity.namespace, &identity.name);
    let mut labels = cluster_labels(desired);
    labels.insert(labels::NAMESPACE.to_owned(), identity.namespace.clone());
    let annotations = json!({ RENDER: migration_policy_digest(desired) });
    let metadata = json!({ "name": name, "labels": labels, "annotations": annotations });
    object(Kind::MigrationPolicy, &metadata, &policy_spec(desired))
}

/// Returns the digest that an up-to-date MigrationPolicy is annotated with.
pub(crate) fn migration_policy_digest(desired: &Desired) -> String {
    digest(&policy_spec(desired).to_string(), 16)
}

/// - Post-copy is off because a network failure during it would kill the VM.
/// - Auto-converge is off because throttled etcd members and kubelets miss heartbeats. A migration
///   that does not converge times out, and the machine restarts cleanly.
/// - The per-GiB timeout is left to KubeVirt. The planner's own timeout covers all machine sizes.
fn policy_spec(desired: &Desired) -> Value {
    let identity = &desired.identity;
    let mut spec = json!({
        "selectors": {
            "namespaceSelector": { NAMESPACE_NAME: identity.namespace },
            "virtualMachineInstanceSelector": {
                labels::CLUSTER: identity.name,
                labels::CLUSTER_UID: identity.uid,
            },
        },
        "allowPostCopy": false,
        "allowAutoConverge": false,
    });
    if let Some(bandwidth) = &desired.migration_bandwidth {
        spec["bandwidthPerMigration"] = json!(bandwidth);
    }
    spec
}
