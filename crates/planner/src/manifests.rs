//! Renders the managed objects as JSON. A machine's objects depend only on the spec, never on
//! observed hosts or the operator's version.

pub mod allocatable;
pub(crate) mod autoscaler;
pub mod backup_pod;
pub(crate) mod baking;
mod canonical;
pub mod csi;
mod disk;
pub(crate) mod flannel;
mod hash;
mod image;
mod machine;
pub(crate) mod metrics_server;
mod migration;
pub mod mirrors;
mod mounts;
pub mod mtu;
pub mod network_policy;
pub(crate) mod nics;
mod node;
pub(crate) mod security;
mod service;
pub(crate) mod sidecar;
pub(crate) mod spread;

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use serde_json::{Value, json};

use crate::model::action::{Kind, Object};
use crate::model::desired::{Desired, Identity, Pool};
use crate::model::node_update;

pub(crate) use disk::retained_labels;
pub(crate) use disk::with_access_mode;
pub use disk::{etcd_disk, machine_disks, root_disk};
pub(crate) use flannel::cni_digest;
pub use flannel::flannel;
pub(crate) use hash::template_hashes;
pub(crate) use hash::{certificate_digest, template_aliases};
pub use hash::{configuration_digest, template_hash};
pub use image::{golden, golden_for, golden_name, golden_name_for, golden_names, source_in};
pub(crate) use image::{has_golden, local_pvc};
pub use machine::{firmware_uuid, network_data, virtual_machine};
pub use migration::migration_policy;
pub(crate) use migration::{allow_bridged_migration, avoid_rebalancing};
pub(crate) use migration::{
    can_migrate, migrates_within, migration_name, migration_policy_digest, vmi_migration,
};
pub use node::{bootstrap_options, files_digest, node_file};
pub use service::{address_service, address_slice, endpoint_digest, endpoint_service};
pub(crate) use service::{applied_endpoint, with_ipv4};
pub(crate) use service::{former_address_service, former_endpoint_service};

/// Returns the labels of every object of a cluster.
pub fn cluster_labels(desired: &Desired) -> BTreeMap<String, String> {
    let identity = &desired.identity;
    [
        (labels::CLUSTER, identity.name.as_str()),
        (labels::CLUSTER_UID, &identity.uid),
        (labels::TENANT, &desired.tenant),
        (labels::MANAGED_BY, labels::OPERATOR),
        (labels::CAPI_CLUSTER, &identity.name),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// Returns the labels of every object of a machine, including its VMI and launcher Pod.
pub fn machine_labels(desired: &Desired, pool: &Pool, machine: &str) -> BTreeMap<String, String> {
    let mut labels = cluster_labels(desired);
    let own = [
        (labels::ROLE, pool.role.as_str()),
        (labels::CAPI_ROLE, pool.role.as_str()),
        (labels::POOL, &pool.name),
        (labels::MACHINE, machine),
    ];
    labels.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
    labels
}

/// Builds the owner reference to the GuestCluster.
pub fn owner(identity: &Identity) -> Value {
    json!({
        "apiVersion": "guestcluster.dev/v1alpha1",
        "kind": "GuestCluster",
        "name": identity.name,
        "uid": identity.owner_uid(),
        "controller": true,
        "blockOwnerDeletion": true,
    })
}

pub(crate) fn object(kind: Kind, metadata: &Value, spec: &Value) -> Object {
    let name = metadata["name"].as_str().unwrap_or_default().to_owned();
    let body = json!({
        "apiVersion": kind.api_version(),
        "kind": kind.name(),
        "metadata": metadata,
        "spec": spec,
    });
    Object { kind, name, body }
}

/// Builds the metadata of an owned object.
pub fn metadata(desired: &Desired, name: &str, labels: &BTreeMap<String, String>) -> Value {
    json!({
        "name": name,
        "namespace": desired.identity.namespace,
        "labels": labels,
        "ownerReferences": [owner(&desired.identity)],
    })
}

/// Builds the metadata of a CA or kubeconfig Secret.
pub fn secret_metadata(desired: &Desired, name: &str, purpose: &str) -> Value {
    let mut labels = cluster_labels(desired);
    labels.insert(labels::SECRET.to_owned(), purpose.to_owned());
    metadata(desired, name, &labels)
}

/// Builds the metadata of a machine's user-data Secret.
pub(crate) fn user_data_metadata(desired: &Desired, pool: &Pool, machine: &str) -> Value {
    let mut labels = machine_labels(desired, pool, machine);
    labels.insert(
        labels::SECRET.to_owned(),
        labels::secret_purpose::USER_DATA.to_owned(),
    );
    let mut metadata = metadata(desired, &names::user_data_secret(machine), &labels);
    if pool.role == Role::Worker {
        metadata["annotations"][labels::FROM_POOL] = json!(node_update::from_pool(pool));
    }
    if desired.security.effective_kubelet_certificates().is_some() {
        metadata["annotations"][labels::SIGNED_KUBELET] = json!("true");
    }
    metadata
}

/// Builds the selector for a cluster's Pods of one role.
pub(crate) fn role_selector(desired: &Desired, role: Role) -> Value {
    json!({
        labels::CLUSTER: desired.identity.name,
        labels::CLUSTER_UID: desired.identity.uid,
        labels::ROLE: role.as_str(),
    })
}

/// Excludes CDI's importer Pods, which inherit the labels of their disk and must run on its host.
pub(crate) fn launcher_selector(desired: &Desired, role: Role) -> Value {
    let mut selector = role_selector(desired, role);
    selector[labels::KUBEVIRT_APP] = json!(labels::KUBEVIRT_LAUNCHER);
    selector
}
