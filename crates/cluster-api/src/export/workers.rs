//! MachineDeployment and KubeadmConfigTemplate of a worker pool.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_api::spec::Rollout;
use guestcluster_bootstrap::is_kubelet_label;
use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Value, json};

use super::metadata::{metadata, pool_name, template_name};
use super::{ApiVersion, control_plane, kubeadm, machine};
use crate::capi;

const CONFIG: (&str, &str) = (capi::BOOTSTRAP, "KubeadmConfigTemplate");

/// Returns whether Cluster API propagates this kubelet-restricted label from Machine to Node.
fn is_propagated(key: &str) -> bool {
    key.starts_with("node-role.kubernetes.io/")
        || key.starts_with("node-restriction.kubernetes.io/")
}

pub(super) fn deployment(
    desired: &Desired,
    pool: &Pool,
    rollout: &Rollout,
    template: &str,
    version: ApiVersion,
) -> [Value; 2] {
    let (by_kubelet, others): (BTreeMap<_, _>, BTreeMap<_, _>) = pool
        .node_labels
        .clone()
        .into_iter()
        .partition(|(key, _)| is_kubelet_label(key));
    let config = kubeadm::worker(desired, pool, &by_kubelet, version);
    let config_name = template_name(desired, pool, &config);
    let mut labels = selector(desired, pool);
    labels.extend(others.into_iter().filter(|(key, _)| is_propagated(key)));
    let mut machine = json!({
        "clusterName": desired.identity.name,
        "version": desired.version,
        "bootstrap": { "configRef": version.reference(CONFIG, &config_name) },
        "infrastructureRef": version.reference(machine::KIND, template),
    });
    control_plane::set_drain_timeout(pool, version, &mut machine);
    let pace = Rollout {
        paused: false,
        ..rollout.clone()
    };
    let strategy = json!({ "type": "RollingUpdate", "rollingUpdate": pace });
    let mut spec = json!({
        "clusterName": desired.identity.name,
        "replicas": pool.replicas,
        "selector": { "matchLabels": selector(desired, pool) },
        "template": { "metadata": { "labels": labels }, "spec": machine },
    });
    match version {
        ApiVersion::V1Beta1 => spec["strategy"] = strategy,
        ApiVersion::V1Beta2 => spec["rollout"] = json!({ "strategy": strategy }),
    }
    if rollout.paused {
        spec["paused"] = json!(true);
    }
    version.set_rollout_after(&mut spec, desired.rollout_after);
    let deployment = json!({
        "apiVersion": version.for_group(capi::CORE),
        "kind": "MachineDeployment",
        "metadata": metadata(desired, &pool_name(desired, pool)),
        "spec": spec,
    });
    let config = json!({
        "apiVersion": version.for_group(CONFIG.0),
        "kind": CONFIG.1,
        "metadata": metadata(desired, &config_name),
        "spec": { "template": { "spec": config } },
    });
    [config, deployment]
}

/// Returns the labels that select a pool's Machines.
pub(super) fn selector(desired: &Desired, pool: &Pool) -> BTreeMap<String, String> {
    let pairs = [
        (labels::CAPI_CLUSTER, &desired.identity.name),
        (labels::POOL, &pool.name),
    ];
    pairs
        .map(|(key, value)| (key.to_owned(), value.clone()))
        .into()
}
