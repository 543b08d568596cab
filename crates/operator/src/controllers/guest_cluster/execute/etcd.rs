//! Starts etcd maintenance and collects its results.

use guestcluster_planner::Observed;
use guestcluster_planner::action::EtcdOperation;
use guestcluster_shell::clock::now;
use guestcluster_shell::events::{EventRecord, Severity};

use super::super::state::ClusterState;
use super::super::{Context, Reconcile, Scope};
use crate::error::Error;

impl Context {
    pub(super) async fn maintain_etcd(
        &self,
        run: &Reconcile<'_>,
        operation: &EtcdOperation,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        let members = self.members(run);
        let client = self.etcd(&members);
        let request = match operation {
            EtcdOperation::Disarm(alarm) => return client.disarm(*alarm).await,
            EtcdOperation::Compact(revision) => client.compact(*revision).await?,
            EtcdOperation::Defragment(machine) => {
                let etcd = run.observed.etcd.known();
                let etcd = etcd.ok_or_else(|| Error::Gone("etcd is unreachable".to_owned()))?;
                client.defragment(machine, etcd).await?
            }
        };
        state.etcd_tasks.start(operation.clone(), request);
        Ok(())
    }

    /// Must precede the probe, so that no plan pairs a finished operation with the old sizes.
    pub(in crate::controllers::guest_cluster) async fn collect_etcd_maintenance(
        &self,
        scope: &Scope<'_>,
        observed: &mut Observed,
        state: &mut ClusterState,
    ) {
        let finished = state.etcd_tasks.take_finished(now());
        if finished.is_some() {
            self.memories.invalidate(scope.key);
        }
        if let Some(Err(error)) = finished {
            let event = EventRecord {
                severity: Severity::Warning,
                reason: "EtcdMaintenanceFailed",
                action: "MaintainEtcd",
                text: error.explain(),
                about: None,
            };
            self.events.publish(scope.cluster, event).await;
        }
        let history = &mut state.etcd_tasks.history;
        history
            .defragmented
            .retain(|machine, _| observed.vms.contains_key(machine));
        observed.etcd_maintenance = history.clone();
    }
}
