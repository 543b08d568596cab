//! Reads the state of a restore's Pod. Restores are rare, so it is polled instead of watched.

use guestcluster_api::names;
use guestcluster_api::restore::RestoreStatus;
use guestcluster_planner::features::backup;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_planner::model::restore::SnapshotServer;
use k8s_openapi::api::core::v1::Pod;

use crate::backup_pods::storage::check_storage;
use crate::cache::convert::controller_uid;
use crate::controllers::guest_cluster::scope::Scope;
use crate::error::Error;
use crate::infra_api::InfraApi;

/// Also sets `snapshot_failure`.
pub(crate) async fn snapshot_server(
    infra: InfraApi<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
) -> Probe<SnapshotServer> {
    let restore = scope
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.restore.as_ref());
    let Some(restore) = restore.filter(|restore| restore.phase.needs_snapshot()) else {
        return Probe::NotProbed;
    };
    let state = Box::pin(read_snapshot_server(infra, scope, observed, restore)).await;
    state.map_or_else(|error| Probe::Unreachable(error.explain()), Probe::Known)
}

async fn read_snapshot_server(
    infra: InfraApi<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
    restore: &RestoreStatus,
) -> Result<SnapshotServer, Error> {
    let (namespace, name) = (
        &scope.key.namespace,
        names::snapshot_server(&scope.key.name, restore.snapshot_id()),
    );
    if let Some(pod) = infra.read::<Pod>(namespace, &name).await? {
        let secret = observed.secrets.get(&name);
        let is_ours = secret.is_some_and(|secret| controller_uid(&pod) == Some(&secret.meta.uid));
        return Ok(if is_ours && pod.metadata.deletion_timestamp.is_none() {
            observed.snapshot_failure = pod.status.as_ref().and_then(backup::failure);
            state(pod)
        } else {
            SnapshotServer::Starting(Some("an earlier Pod still has this name".to_owned()))
        });
    }
    let allowed = match &restore.request.location {
        _ if scope.desired.settings.image.is_none() => {
            Err("the operator needs the flag --image".to_owned())
        }
        Some(location) => check_storage(infra, namespace, location).await?,
        None => Ok(()),
    };
    Ok(allowed.map_or_else(SnapshotServer::Refused, |()| SnapshotServer::Absent))
}

fn state(pod: Pod) -> SnapshotServer {
    let status = pod.status.unwrap_or_default();
    if let Some(Ok(message) | Err(message)) = backup::outcome(&status) {
        return SnapshotServer::Failed {
            uid: pod.metadata.uid.unwrap_or_default(),
            created: pod
                .metadata
                .creation_timestamp
                .map_or_default(|time| time.0),
            message,
        };
    }
    let mut conditions = status.conditions.iter().flatten();
    if conditions.any(|c| c.type_ == "Ready" && c.status == "True") {
        return SnapshotServer::Ready;
    }
    SnapshotServer::Starting(backup::blocked(&status))
}
