//! Prepares the Pods of backups and restores.

pub(crate) mod storage;

use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::pod_ids::PodIds;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use crate::cache::stores::Stores;

/// Gives a backup or restore Pod the site's proxy and scheduling, and IDs that its namespace allows.
pub(crate) fn adapt_pod(
    stores: &Stores,
    settings: &Settings,
    namespace: &str,
    pod: &mut serde_json::Value,
) {
    settings.backup_proxy.apply(&mut pod["spec"]);
    settings.helper_pods.apply(pod);
    let namespace = stores.namespaces.get(&NamespacedName::new("", namespace));
    if let Some(ids) = namespace.and_then(|namespace| PodIds::of_namespace(namespace.annotations()))
    {
        ids.apply(&mut pod["spec"]);
    }
}
