//! Executes etcd actions, and collects the results of those that run in the background.

use std::time::Duration;

use guestcluster_planner::model::action::EtcdOperation;
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use tracing::debug;

use super::tasks::EtcdTasks;
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::{Reconcile, Scope};
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::error::Error;

const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn maintain(
    guests: GuestClients<'_>,
    run: &Reconcile<'_>,
    operation: &EtcdOperation,
    tasks: &mut EtcdTasks,
) -> Result<(), Error> {
    let members = guests.members(run);
    let client = guests.etcd(&members);
    let request = match operation {
        EtcdOperation::Disarm(alarm) => return client.disarm(*alarm).await,
        EtcdOperation::Compact(revision) => client.compact(*revision).await?,
        EtcdOperation::Defragment(machine) => {
            let etcd = run.observed.etcd.known();
            let etcd = etcd.ok_or_else(|| Error::Gone("etcd is unreachable".to_owned()))?;
            client.defragment(machine, etcd).await?
        }
    };
    tasks.start(operation.clone(), request);
    Ok(())
}

/// Must precede the probe, so that no plan pairs a finished operation with the old sizes.
pub(crate) async fn collect(
    guests: GuestClients<'_>,
    events: &Events,
    scope: &Scope<'_>,
    observed: &mut Observed,
    tasks: &mut EtcdTasks,
) {
    let finished = tasks.take_finished(now());
    if finished.is_some() {
        guests.states.invalidate(scope.key);
    }
    if let Some(Err(error)) = finished {
        let event = EventRecord {
            severity: Severity::Warning,
            reason: "EtcdMaintenanceFailed",
            action: "MaintainEtcd",
            text: error.explain(),
            about: None,
        };
        events.publish(scope.cluster, event).await;
    }
    let history = &mut tasks.history;
    history
        .defragmented
        .retain(|machine, _| observed.vms.contains_key(machine));
    history
        .failed
        .retain(|machine| observed.vms.contains_key(machine));
    observed.etcd_maintenance = history.clone();
}

pub(crate) async fn remove_member(
    guests: GuestClients<'_>,
    run: &Reconcile<'_>,
    id: u64,
    machine: &str,
) -> Result<(), Error> {
    let members = guests.members(run);
    let result = guests.etcd(&members).remove(id, machine).await;
    // A pooled connection may lead to that machine's API server, which now hangs.
    guests.cache.disconnect(run.scope.key);
    result?;
    // Best effort: the Leases expire anyway.
    if let Some(target) = api_client_key(run.scope, run.observed) {
        let api = guests.api(&target);
        let released = tokio::time::timeout(RELEASE_TIMEOUT, api.release_leases(machine)).await;
        if !matches!(released, Ok(Ok(()))) {
            debug!(machine, "cannot release the Leases of a removed machine");
        }
    }
    Ok(())
}

pub(crate) async fn move_leader(
    guests: GuestClients<'_>,
    run: &Reconcile<'_>,
    from: &str,
    to: u64,
) -> Result<(), Error> {
    let members = guests.members(run);
    guests.etcd(&members).move_leader(from, to).await
}
