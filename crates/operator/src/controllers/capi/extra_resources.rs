//! Extra resources that are deleted with their Cluster. Listing them once is cheaper than a watch.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi as names;
use guestcluster_cluster_api::serve::observed::{ExtraKind, Target};
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::api::ListParams;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::{Api, Resource};

use super::Context;
use crate::error::Error;

#[derive(Clone, Copy)]
enum Operation<'a> {
    List,
    Delete(&'a Target),
}

impl Context {
    /// Lists the Cluster's extra resources that are not terminating yet.
    pub(super) async fn extras(&self, key: &NamespacedName) -> Probe<Vec<(ExtraKind, Target)>> {
        let mut all = Vec::new();
        for kind in ExtraKind::ALL {
            match self.run_for_kind(key, kind, Operation::List).await {
                Ok(found) => all.extend(found.into_iter().map(|target| (kind, target))),
                Err(error) => return Probe::Unreachable(error.explain()),
            }
        }
        Probe::Known(all)
    }

    pub(super) async fn delete_extra(
        &self,
        key: &NamespacedName,
        kind: ExtraKind,
        target: &Target,
    ) -> Result<(), Error> {
        self.run_for_kind(key, kind, Operation::Delete(target))
            .await
            .map(drop)
    }

    async fn run_for_kind(
        &self,
        key: &NamespacedName,
        kind: ExtraKind,
        operation: Operation<'_>,
    ) -> Result<Vec<Target>, Error> {
        match kind {
            ExtraKind::ConfigMap => self.run_for::<ConfigMap>(key, operation).await,
            ExtraKind::ServiceAccount => self.run_for::<ServiceAccount>(key, operation).await,
            ExtraKind::Deployment => self.run_for::<Deployment>(key, operation).await,
            ExtraKind::Role => self.run_for::<Role>(key, operation).await,
            ExtraKind::RoleBinding => self.run_for::<RoleBinding>(key, operation).await,
        }
    }

    async fn run_for<K>(
        &self,
        key: &NamespacedName,
        operation: Operation<'_>,
    ) -> Result<Vec<Target>, Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + Send + Sync + 'static,
    {
        if let Operation::Delete(target) = operation {
            self.local
                .delete::<PartialObjectMeta<K>>(key, target)
                .await?;
            return Ok(Vec::new());
        }
        let api: Api<PartialObjectMeta<K>> = self.local.api(&key.namespace);
        let labels = [
            (labels::CAPI_CLUSTER, &*key.name),
            (names::TEMPLATE_KIND, names::EXTRA_RESOURCE),
        ];
        let selector = labels.map(|(label, value)| format!("{label}={value}"));
        let params = ListParams::default().labels(&selector.join(","));
        let call = format!("list {}", K::plural(&()));
        let found = self.writer.with_timeout(call, api.list(&params)).await?;
        let is_live = |object: &&PartialObjectMeta<K>| object.meta().deletion_timestamp.is_none();
        Ok(found.iter().filter(is_live).map(Target::of).collect())
    }
}
