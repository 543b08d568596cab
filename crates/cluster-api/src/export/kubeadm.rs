//! Builds KubeadmConfig specs.

use std::collections::BTreeMap;

use guestcluster_api::spec::Topology;
use guestcluster_bootstrap::{ApiServerOptions, ENCRYPTION_ALGORITHM, PATCHES};
use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Map, Value, json};

use super::ApiVersion;
use super::node::Node;
use crate::capi::KUBE_PROXY_PHASE;

/// `kubeadm init` waits for the API server under this timeout, which defaults to one minute.
const API_CALL_SECONDS: u32 = 300;
/// Cluster API's limit on certificate validity.
const MAX_CERTIFICATE_DAYS: i64 = 1095;
/// The dedicated etcd disk, identified by its serial.
const ETCD_DEVICE: &str = "/dev/disk/by-id/virtio-etcd";
const ETCD_LABEL: &str = "etcd_disk";
const ETCD_MOUNT: &str = "/var/lib/etcddisk";

pub(super) fn control_plane(desired: &Desired, pool: &Pool, version: ApiVersion) -> Value {
    let node = Node::new(desired, pool);
    let mut spec = node.spec();
    spec["clusterConfiguration"] = cluster(desired, pool, &node.options.api_server, version);
    let mut node_config = per_node(&node, version);
    if desired.topology == Topology::Converged {
        // Without the field kubeadm adds its control-plane taint.
        node_config["nodeRegistration"]["taints"] = json!([]);
    }
    if !node_config.is_null() {
        spec["initConfiguration"] = node_config.clone();
        spec["joinConfiguration"] = node_config;
    }
    if !desired.kube_proxy {
        spec["initConfiguration"]["skipPhases"] = json!([KUBE_PROXY_PHASE]);
    }
    if pool.machine.etcd_disk.is_some() {
        // Never reformat an existing filesystem. etcd needs an empty directory, so it uses a
        // subdirectory of the mount.
        spec["diskSetup"] = json!({ "filesystems": [{
            "device": ETCD_DEVICE, "filesystem": "ext4", "label": ETCD_LABEL,
            "partition": "none", "overwrite": false,
        }]});
        spec["mounts"] = json!([[format!("LABEL={ETCD_LABEL}"), ETCD_MOUNT]]);
    }
    spec
}

pub(super) fn worker(
    desired: &Desired,
    pool: &Pool,
    labels: &BTreeMap<String, String>,
    version: ApiVersion,
) -> Value {
    let mut node = Node::new(desired, pool);
    if !labels.is_empty() {
        let labels: Vec<_> = labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        node.options
            .kubelet
            .extra_args
            .insert("node-labels".to_owned(), labels.join(","));
    }
    let mut spec = node.spec();
    spec["joinConfiguration"] = per_node(&node, version);
    if !pool.node_taints.is_empty() {
        spec["joinConfiguration"]["nodeRegistration"]["taints"] = json!(pool.node_taints);
    }
    spec
}

/// Builds the fields shared by InitConfiguration and JoinConfiguration; null if none is set.
fn per_node(node: &Node, version: ApiVersion) -> Value {
    let mut configuration = Value::Null;
    let arguments = &node.options.kubelet.extra_args;
    if !arguments.is_empty() {
        configuration["nodeRegistration"]["kubeletExtraArgs"] = version.arguments(arguments);
    }
    if node.has_patches() {
        configuration["patches"]["directory"] = json!(PATCHES);
    }
    if version == ApiVersion::V1Beta2 {
        configuration["timeouts"]["kubernetesAPICallSeconds"] = json!(API_CALL_SECONDS);
    }
    configuration
}

fn cluster(
    desired: &Desired,
    pool: &Pool,
    features: &ApiServerOptions,
    version: ApiVersion,
) -> Value {
    let control_plane = &desired.control_plane;
    let arguments = |arguments: &BTreeMap<String, String>| {
        let mut section = Map::new();
        if !arguments.is_empty() {
            section.insert("extraArgs".to_owned(), version.arguments(arguments));
        }
        section
    };
    let mut flags = features.args();
    flags.extend(control_plane.api_server.extra_args.clone());
    let mut api_server = arguments(&flags);
    api_server.extend(
        features
            .volumes()
            .map(|volumes| ("extraVolumes".to_owned(), volumes)),
    );
    if !control_plane.endpoint.cert_sans.is_empty() {
        let names = json!(control_plane.endpoint.cert_sans);
        api_server.insert("certSANs".to_owned(), names);
    }
    let mut etcd = arguments(&control_plane.etcd.extra_args);
    if pool.machine.etcd_disk.is_some() {
        let data_dir = json!(format!("{ETCD_MOUNT}/etcd"));
        etcd.insert("dataDir".to_owned(), data_dir);
    }
    let mut local = Map::new();
    if !etcd.is_empty() {
        local.insert("local".to_owned(), Value::Object(etcd));
    }
    let sections = [
        ("apiServer", api_server),
        (
            "controllerManager",
            arguments(&control_plane.controller_manager.extra_args),
        ),
        ("scheduler", arguments(&control_plane.scheduler.extra_args)),
        ("etcd", local),
    ];
    let mut document = json!({ "encryptionAlgorithm": ENCRYPTION_ALGORITHM });
    for (key, section) in sections {
        if !section.is_empty() {
            document[key] = Value::Object(section);
        }
    }
    if let Some(repository) = &desired.image_repository {
        document["imageRepository"] = json!(repository);
    }
    let days = desired.certificate_validity.as_hours() / 24;
    if (1..=MAX_CERTIFICATE_DAYS).contains(&days) {
        document["certificateValidityPeriodDays"] = json!(days);
    }
    document
}
