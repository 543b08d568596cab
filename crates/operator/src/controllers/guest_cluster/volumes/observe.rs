//! Observes a guest's CSI controller and the volumes that it created.

use std::collections::BTreeMap;

use guestcluster_api::{labels, names};
use guestcluster_planner::features::backup;
use guestcluster_planner::model::action::Kind;
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::volumes::{CsiObject, CsiState};
use guestcluster_runtime::store::{NamespacedName, Store};
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use kube::api::ListParams;
use kube::{Resource, ResourceExt};
use tracing::debug;

use super::{attachments, local, policies};
use crate::cache::convert;
use crate::cache::guest_volumes::{recorded_policies, snapshots, volumes};
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::{ClusterState, Diagnostics};
use crate::infra_api::InfraApi;

pub(crate) fn csi(stores: &Stores, scope: &Scope<'_>) -> CsiState {
    let (key, desired) = (scope.key, scope.desired);
    let name = NamespacedName::new(&key.namespace, &names::csi_controller(&key.name));
    let (csi, uid) = (&stores.csi, &desired.identity.uid);
    let objects: BTreeMap<_, _> = [
        (
            Kind::ServiceAccount,
            object(&csi.service_accounts, &name, uid),
        ),
        (Kind::Role, object(&csi.roles, &name, uid)),
        (Kind::RoleBinding, object(&csi.role_bindings, &name, uid)),
        (Kind::Deployment, object(&csi.deployments, &name, uid)),
    ]
    .into_iter()
    .filter_map(|(kind, object)| Some((kind, object?)))
    .collect();
    // Volumes are not indexed, so other guests skip the scan.
    if objects.is_empty() && !desired.volumes.enabled && !desired.identity.deleting {
        return CsiState::default();
    }
    let deployment = csi.deployments.get(&name);
    let sources = volumes(&stores.disks, key, labels::DISK_VOLUME, |volume| {
        volume.annotations().get(labels::CLONED_FROM).cloned()
    })
    .into_iter();
    CsiState {
        objects,
        available: deployment.as_ref().is_some_and(|live| live.is_available()),
        failure: deployment.and_then(|live| live.replica_failure()),
        data_volumes: volumes(&stores.disks, key, labels::DISK_VOLUME, convert::disk),
        pvcs: volumes(&stores.claims, key, labels::DISK_VOLUME, convert::meta),
        snapshots: snapshots(stores, key),
        copies: volumes(&stores.disks, key, labels::DISK_COPY, convert::disk),
        cloned_from: sources
            .filter_map(|(name, source)| Some((name, source?)))
            .collect(),
        recorded_policies: recorded_policies(stores, key),
        missing_gates: stores.missing_gates(),
        ..CsiState::default()
    }
}

/// Adds what only the guest knows about its volumes.
pub(crate) async fn in_guest(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
    state: &mut ClusterState,
) {
    let check = &mut state.volume_attachments;
    observed.csi.mismatches = attachments::check(guests, scope, observed, check).await;
    let check = &mut state.local_volumes;
    observed.local_volumes = Box::pin(local::check(guests, scope, observed, check)).await;
    observed.csi.guest_policies = Box::pin(policies::check(guests, scope, observed, state)).await;
    Box::pin(super::pending::report(
        guests,
        scope,
        observed,
        &mut state.pending_claims,
    ))
    .await;
}

fn object<K: Resource>(store: &Store<K>, name: &NamespacedName, uid: &str) -> Option<CsiObject> {
    let live = store.get(name)?;
    (live.labels().get(labels::CLUSTER_UID)? == uid).then(|| CsiObject {
        meta: convert::meta(live.as_ref()),
        manifest_digest: live.annotations().get(RENDER).cloned(),
    })
}

/// Finds out why the controller's Pod does not run.
pub(crate) async fn diagnose(
    infra: InfraApi<'_>,
    key: &NamespacedName,
    csi: &CsiState,
    state: &mut Diagnostics,
) {
    if csi.available || !csi.objects.contains_key(&Kind::Deployment) {
        state.csi_failure = None;
        return;
    }
    let selector = format!("{}={}", labels::CSI, key.name);
    state.csi_failure = pod_failure(infra, key, &selector, "volumes.images")
        .await
        .unwrap_or_else(|| state.csi_failure.take());
}

/// Returns why a controller's Pod does not run, if it could be read. `values` sets its image in the chart.
pub(crate) async fn pod_failure(
    infra: InfraApi<'_>,
    key: &NamespacedName,
    selector: &str,
    values: &str,
) -> Option<Failure> {
    let (api, params) = (
        infra.api::<Pod>(&key.namespace),
        ListParams::default().labels(selector),
    );
    let pods = infra
        .writer
        .with_timeout(format!("list Pods {selector}"), api.list(&params))
        .await;
    let pods = pods
        .inspect_err(|error| debug!(%error, "cannot read a controller's Pod"))
        .ok()?;
    Some(
        pods.iter()
            .find_map(|pod| failure(pod.status.as_ref()?, values)),
    )
}

type Failure = Option<String>;

/// The kubelet alternates between an error and its back-off. Quoting it would rewrite status each time.
fn failure(status: &PodStatus, values: &str) -> Option<String> {
    let mut containers = status.container_statuses.iter().flatten();
    let cause = containers.find_map(|container| {
        let waiting = container
            .state
            .as_ref()
            .and_then(|state| state.waiting.as_ref()?.reason.as_ref());
        if waiting.is_some_and(|reason| reason.contains("Image")) {
            return Some(format!(
                "cannot pull {}; check the chart values under {values}",
                container.image
            ));
        }
        (container.restart_count > 0)
            .then(|| format!("container {} has exited; check its log", container.name))
    });
    cause.or_else(|| backup::blocked(status))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn csi_failure_is_stable_during_back_off() {
        let cause = |reason: &str, restarts: u32| {
            let container = json!({
                "name": "driver", "image": "csi:1", "restartCount": restarts,
                "state": { "waiting": { "reason": reason, "message": format!("{reason} {restarts}") } },
            });
            failure(
                &serde_json::from_value(json!({ "containerStatuses": [container] })).unwrap(),
                "images",
            )
            .unwrap()
        };
        assert!(cause("ErrImagePull", 0).starts_with("cannot pull csi:1"));
        assert_eq!(cause("ErrImagePull", 0), cause("ImagePullBackOff", 0));
        assert_eq!(cause("CrashLoopBackOff", 1), cause("CrashLoopBackOff", 2));
    }
}
