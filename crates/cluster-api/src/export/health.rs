//! Builds MachineHealthChecks that mirror the operator's remediation.

use guestcluster_api::labels;
use guestcluster_api::labels::Role;
use guestcluster_planner::model::desired::{Desired, Pool, Settings};
use serde_json::{Value, json};

use super::metadata::{metadata, pool_name};
use super::{ApiVersion, workers};
use crate::capi;

/// Allows for large images and slow registries.
const NODE_STARTUP_TIMEOUT_SECONDS: i64 = 20 * 60;

/// Percentages round down, which would disable remediation in small pools.
fn max_unhealthy(pool: &Pool) -> Value {
    if pool.replicas < 3 {
        json!(1)
    } else {
        json!("40%")
    }
}

pub(super) fn check(desired: &Desired, pool: &Pool, version: ApiVersion) -> Value {
    let cluster = &desired.identity.name;
    let selector = match pool.role {
        Role::ControlPlane => {
            json!({ labels::CAPI_CLUSTER: cluster, capi::CONTROL_PLANE_MACHINE: "" })
        }
        Role::Worker => json!(workers::selector(desired, pool)),
    };
    let unhealthy = Settings::UNHEALTHY_AFTER.as_secs();
    let conditions = ["Unknown", "False"].map(|status| {
        let (key, value) = version.seconds("timeout", unhealthy);
        json!({ "type": "Ready", "status": status, key: value })
    });
    let (key, startup) = version.seconds("nodeStartupTimeout", NODE_STARTUP_TIMEOUT_SECONDS);
    let mut spec = json!({ "clusterName": cluster, "selector": { "matchLabels": selector } });
    match version {
        ApiVersion::V1Beta1 => {
            spec[key] = startup;
            spec["unhealthyConditions"] = json!(conditions);
            spec["maxUnhealthy"] = max_unhealthy(pool);
        }
        ApiVersion::V1Beta2 => {
            spec["checks"] = json!({ key: startup, "unhealthyNodeConditions": conditions });
            spec["remediation"] =
                json!({ "triggerIf": { "unhealthyLessThanOrEqualTo": max_unhealthy(pool) } });
        }
    }
    json!({
        "apiVersion": version.for_group(capi::CORE),
        "kind": "MachineHealthCheck",
        "metadata": metadata(desired, &pool_name(desired, pool)),
        "spec": spec,
    })
}
