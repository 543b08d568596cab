//! Reads from the CA Secrets whether a guest has been orphaned.

use guestcluster_api::labels;
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::observed::{Observed, Predecessor, Probe};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;

use crate::cache::convert::{self, controller_uid};
use crate::cache::stores::{Stores, cluster_of};
use crate::controllers::guest_cluster::scope::Scope;
use crate::error::Error;
use crate::infra_api::InfraApi;

/// Bypasses the cache, which may still show owners after the `orphan` finalizer is gone.
pub(crate) async fn probe_orphaned(
    infra: InfraApi<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
) -> Probe<bool> {
    let identity = &scope.desired.identity;
    let mut result = Probe::NotProbed;
    if !identity.deleting {
        return result;
    }
    for name in CaKind::ALL.map(|ca| ca.secret(&identity.name)) {
        if !observed.secrets.contains_key(&name) {
            continue;
        }
        match infra
            .read::<PartialObjectMeta<Secret>>(&identity.namespace, &name)
            .await
        {
            Ok(Some(secret)) => match controller_uid(&secret) {
                None => result = Probe::Known(true),
                Some(uid) if uid == identity.owner_uid() => return Probe::Known(false),
                Some(_) => {}
            },
            Ok(None) => {}
            Err(error) => return Probe::Unreachable(Error::from(error).explain()),
        }
    }
    result
}

/// Finds a guest that an earlier GuestCluster of this name left behind. Secrets that still name
/// that owner are about to be garbage-collected.
pub(super) fn predecessor(stores: &Stores, scope: &Scope<'_>) -> Option<Predecessor> {
    let identity = &scope.desired.identity;
    let secret = CaKind::ALL.iter().find_map(|ca| {
        let name = NamespacedName::new(&identity.namespace, &ca.secret(&identity.name));
        stores.secrets.get(&name)
    })?;
    let uid = secret.labels().get(labels::CLUSTER_UID)?;
    let is_left_behind = *uid != identity.uid
        && cluster_of(secret.as_ref()).as_ref() == Some(scope.key)
        && secret.metadata.deletion_timestamp.is_none()
        && controller_uid(secret.as_ref()).is_none_or(|owner| owner == identity.owner_uid());
    is_left_behind.then(|| {
        let holders = record::holders(&identity.name)
            .into_iter()
            .filter_map(|name| {
                let holder = stores
                    .secrets
                    .get(&NamespacedName::new(&identity.namespace, &name))?;
                (holder.labels().get(labels::CLUSTER_UID) == Some(uid))
                    .then(|| convert::secret(holder.as_ref()))
            });
        record::predecessor(uid, &holders.collect::<Vec<_>>())
    })
}
