//! Stores for the objects of the guests' CSI controllers and autoscalers.

use guestcluster_external_apis::core::PodCondition;
use guestcluster_runtime::store::Store;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::Resource;
use kube::core::{ObjectMeta, PartialObjectMeta};
use serde::Deserialize;

/// The objects that run a controller beside a guest's VMs.
#[derive(Clone, Debug, Default)]
pub struct CsiStores {
    /// ServiceAccounts.
    pub service_accounts: Store<PartialObjectMeta<ServiceAccount>>,
    /// Roles.
    pub roles: Store<PartialObjectMeta<Role>>,
    /// RoleBindings.
    pub role_bindings: Store<PartialObjectMeta<RoleBinding>>,
    /// Deployments.
    pub deployments: Store<SlimDeployment>,
}

/// A Deployment without its spec.
#[derive(Resource, Deserialize, Clone, Debug, Default)]
#[resource(inherit = Deployment)]
pub struct SlimDeployment {
    metadata: ObjectMeta,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    available_replicas: u32,
    conditions: Vec<PodCondition>,
}

impl SlimDeployment {
    pub(crate) const fn is_available(&self) -> bool {
        self.status.available_replicas > 0
    }

    /// Returns why a Pod was rejected, for example by a ResourceQuota.
    pub(crate) fn replica_failure(&self) -> Option<String> {
        let mut conditions = self.status.conditions.iter();
        conditions
            .find(|c| c.type_ == "ReplicaFailure")?
            .message
            .clone()
    }
}
