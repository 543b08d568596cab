//! Builds the KubeadmControlPlane.

use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Value, json};

use super::metadata::metadata;
use super::{ApiVersion, kubeadm, machine};
use crate::capi;

/// Group and kind.
pub(super) const KIND: (&str, &str) = (capi::CONTROL_PLANE, "KubeadmControlPlane");

pub(super) fn name(desired: &Desired) -> String {
    format!("{}-control-plane", desired.identity.name)
}

pub(super) fn kubeadm(
    desired: &Desired,
    pool: &Pool,
    template: &str,
    version: ApiVersion,
) -> Value {
    let mut machines = json!({ "infrastructureRef": version.reference(machine::KIND, template) });
    set_drain_timeout(pool, version, &mut machines);
    let machines = match version {
        ApiVersion::V1Beta1 => machines,
        ApiVersion::V1Beta2 => json!({ "spec": machines }),
    };
    let mut object = json!({
        "apiVersion": version.for_group(KIND.0),
        "kind": KIND.1,
        "metadata": metadata(desired, &name(desired)),
        "spec": {
            "version": desired.version,
            "replicas": pool.replicas,
            "machineTemplate": machines,
            "kubeadmConfigSpec": kubeadm::control_plane(desired, pool, version),
        },
    });
    version.set_rollout_after(&mut object["spec"], desired.rollout_after);
    object
}

/// Without a timeout, a drain waits for PodDisruptionBudgets indefinitely.
pub(super) fn set_drain_timeout(pool: &Pool, version: ApiVersion, machine: &mut Value) {
    let Some(timeout) = pool.drain_timeout else {
        return;
    };
    let (key, value) = version.seconds("nodeDrainTimeout", timeout.as_secs());
    match version {
        ApiVersion::V1Beta1 => machine[key] = value,
        ApiVersion::V1Beta2 => machine["deletion"] = json!({ key: value }),
    }
}
