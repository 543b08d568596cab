//! Observes a guest's autoscaler and its requests.

use std::collections::BTreeSet;

use guestcluster_api::autoscaler::{DELETE_MACHINE, Machine};
use guestcluster_api::{labels, names};
use guestcluster_planner::model::action::Kind;
use guestcluster_planner::model::autoscaling::AutoscalerState;
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::volumes::CsiObject;
use guestcluster_runtime::store::{NamespacedName, Store};
use kube::api::ListParams;
use kube::{Resource, ResourceExt};
use tracing::warn;

use super::scope::Scope;
use crate::cache::convert;
use crate::cache::stores::{Stores, of_cluster};
use crate::infra_api::InfraApi;

pub(super) fn observe(stores: &Stores, scope: &Scope<'_>) -> AutoscalerState {
    let (key, uid, shared) = (scope.key, &scope.desired.identity.uid, &stores.csi);
    let name = names::autoscaler(&key.name);
    let mut state = AutoscalerState::default();
    add(
        &mut state,
        scope,
        Kind::ServiceAccount,
        &shared.service_accounts,
    );
    add(&mut state, scope, Kind::Role, &shared.roles);
    add(&mut state, scope, Kind::RoleBinding, &shared.role_bindings);
    add(&mut state, scope, Kind::Deployment, &shared.deployments);
    state.objects.retain(|(_, own), _| *own == name);
    add(&mut state, scope, Kind::MachineSet, &stores.machine_sets);
    add(&mut state, scope, Kind::Machine, &stores.machines);
    for set in of_cluster(&stores.machine_sets, key, uid) {
        state.requested.insert(set.name_any(), set.spec.replicas);
    }
    state.marked = marked(
        of_cluster(&stores.machines, key, uid)
            .iter()
            .map(AsRef::as_ref),
    );
    state.has_stale_marks = true;
    if let Some(live) = shared
        .deployments
        .get(&NamespacedName::new(&key.namespace, &name))
    {
        (state.available, state.failure) = (live.is_available(), live.replica_failure());
    }
    state
}

fn add<K: Resource>(state: &mut AutoscalerState, scope: &Scope<'_>, kind: Kind, store: &Store<K>) {
    for live in of_cluster(store, scope.key, &scope.desired.identity.uid) {
        let object = CsiObject {
            meta: convert::meta(live.as_ref()),
            manifest_digest: live.annotations().get(RENDER).cloned(),
        };
        state.objects.insert((kind, live.name_any()), object);
    }
}

fn marked<'a, K: Resource + 'a>(machines: impl Iterator<Item = &'a K>) -> BTreeSet<String> {
    let machines = machines.filter(|machine| machine.annotations().contains_key(DELETE_MACHINE));
    machines.map(ResourceExt::name_any).collect()
}

/// The autoscaler marks a Machine and then lowers the size, but two watches keep no order.
pub(super) async fn read_marks(
    infra: InfraApi<'_>,
    scope: &Scope<'_>,
    state: &mut AutoscalerState,
) {
    let desired = scope.desired;
    let mut pools = desired.pools.iter();
    if !pools.any(|pool| {
        state
            .request(desired, pool)
            .is_some_and(|size| size < pool.replicas)
    }) {
        return;
    }
    let api = infra.api::<Machine>(&scope.key.namespace);
    let params =
        ListParams::default().labels(&format!("{}={}", labels::CLUSTER_UID, desired.identity.uid));
    match infra
        .writer
        .with_timeout("list Machines".to_owned(), api.list_metadata(&params))
        .await
    {
        Ok(machines) => (state.marked, state.has_stale_marks) = (marked(machines.iter()), false),
        Err(error) => warn!(%error, "cannot read which machines the autoscaler has marked"),
    }
}

/// Finds out why the autoscaler's Pod does not run.
pub(super) async fn diagnose(
    infra: InfraApi<'_>,
    key: &NamespacedName,
    state: &AutoscalerState,
) -> Option<String> {
    state
        .get(Kind::Deployment, &names::autoscaler(&key.name))
        .filter(|_| !state.available)?;
    let selector = format!("{}={}", labels::AUTOSCALER, key.name);
    super::volumes::observe::pod_failure(infra, key, &selector, "autoscaler").await?
}
