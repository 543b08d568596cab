//! The names and metadata of exported objects.

use guestcluster_api::labels;
use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Value, json};

use crate::spec_diff;

pub(super) fn metadata(desired: &Desired, name: &str) -> Value {
    let mut metadata = json!({
        "name": name,
        "labels": { labels::CAPI_CLUSTER: desired.identity.name },
    });
    if !desired.identity.namespace.is_empty() {
        metadata["namespace"] = json!(desired.identity.namespace);
    }
    metadata
}

/// Returns `<cluster>-<pool>`. Template names add a content hash, because Cluster API only rolls
/// out when the name changes.
pub(super) fn pool_name(desired: &Desired, pool: &Pool) -> String {
    format!("{}-{}", desired.identity.name, pool.name)
}

pub(super) fn template_name(desired: &Desired, pool: &Pool, spec: &Value) -> String {
    format!("{}-{}", pool_name(desired, pool), spec_diff::digest(spec))
}
