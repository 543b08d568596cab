//! Deletes cluster-scoped objects orphaned by force-removing a GuestCluster's finalizer. They
//! cannot have an owner reference.

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::{labels, names};
use guestcluster_external_apis::kubevirt::MigrationPolicy;
use guestcluster_planner::model::desired::Identity;
use guestcluster_runtime::apply::Target;
use guestcluster_runtime::store::NamespacedName;
use kube::api::PropagationPolicy;
use kube::{Api, ResourceExt};
use tracing::info;

use crate::cache::stores::{Stores, cluster_of};
use crate::error::Error;
use crate::infra_api::InfraApi;
use crate::writes::leader::Leader;

/// Deletes the MigrationPolicy of an earlier cluster with this name, and returns whether it
/// did. `uid` identifies the current cluster.
pub(super) async fn delete(
    infra: InfraApi<'_>,
    leader: &Leader,
    stores: &Stores,
    key: &NamespacedName,
    uid: Option<&str>,
) -> Result<bool, Error> {
    let name = names::migration_policy(&key.namespace, &key.name);
    let store = &stores.migration_policies;
    let policy = store.get(&NamespacedName::new("", &name));
    let Some(policy) = policy else {
        return Ok(false);
    };
    match previous_owner(&policy, key, uid) {
        Some(owner_uid) => delete_policy(infra, leader, key, &policy, owner_uid).await,
        None => Ok(false),
    }
}

/// Confirms with the API server that the owner is gone, because the stores may be stale.
pub(super) async fn delete_policy(
    infra: InfraApi<'_>,
    leader: &Leader,
    key: &NamespacedName,
    policy: &MigrationPolicy,
    owner_uid: &str,
) -> Result<bool, Error> {
    let live = infra
        .read::<GuestCluster>(&key.namespace, &key.name)
        .await?;
    if live.is_some_and(|live| Identity::of(&live).uid == owner_uid) {
        return Ok(false);
    }
    leader.check()?;
    let name = policy.name_any();
    let target = Target {
        name: &name,
        uid: policy.metadata.uid.as_deref().unwrap_or_default(),
        resource_version: policy.metadata.resource_version.as_deref(),
        propagation: PropagationPolicy::Background,
    };
    let policies = Api::<MigrationPolicy>::all(infra.client.clone());
    infra.writer.delete(&policies, target).await?;
    info!(cluster = %key, policy = name, owner_uid, "deleted orphaned MigrationPolicy");
    Ok(true)
}

/// Returns the UID of the policy's owner, if that is an earlier cluster with this name.
fn previous_owner<'a>(
    policy: &'a MigrationPolicy,
    key: &NamespacedName,
    uid: Option<&str>,
) -> Option<&'a str> {
    if cluster_of(policy).as_ref() != Some(key) {
        return None;
    }
    let owner_uid = policy.labels().get(labels::CLUSTER_UID)?;
    (Some(owner_uid.as_str()) != uid).then_some(owner_uid)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn detects_policy_of_previous_cluster() {
        let policy = |labels: serde_json::Value| -> MigrationPolicy {
            let meta = json!({ "name": "n.a", "uid": "p", "labels": labels });
            serde_json::from_value(json!({ "metadata": meta, "spec": {} })).unwrap()
        };
        let ours = policy(json!({
            labels::NAMESPACE: "n", labels::CLUSTER: "a", labels::CLUSTER_UID: "former",
        }));
        let key = NamespacedName::new("n", "a");
        assert_eq!(previous_owner(&ours, &key, None), Some("former"));
        assert_eq!(previous_owner(&ours, &key, Some("now")), Some("former"));
        assert_eq!(previous_owner(&ours, &key, Some("former")), None);
        let incomplete = policy(json!({ labels::CLUSTER: "a", labels::CLUSTER_UID: "former" }));
        assert_eq!(
            previous_owner(&incomplete, &key, None),
            None,
            "no namespace label"
        );
        let other = NamespacedName::new("m", "a");
        assert_eq!(previous_owner(&ours, &other, None), None);
    }
}
