//! The HostMaintenance controller: observe, plan, execute, report.
//!
//! # Guarantees
//! - Planning waits until the stores reflect our own writes.
//! - The capacity check is newer than the maintenance, so it counts a host cordoned just before.
//! - A write starts only if the leader Lease outlasts its timeout.
//! - Status reflects only actions that succeeded.
//! - An unchanged maintenance causes no writes.

mod observe;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::host_maintenance::{
    HostMaintenance, HostMaintenanceStatus, MaintenanceCondition, MaintenancePhase,
};
use guestcluster_api::labels;
use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::fleet::maintenance::{self, Action, Plan, Request};
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_runtime::apply::{StatusWrite, Writer};
use guestcluster_runtime::clock::{monotonic, now};
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::queue::Requeue;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::time::Instant;
use tracing::info;

use crate::cache::capi_machines::CapiMachines;
use crate::cache::drains::drains;
use crate::cache::stores::{STALE_CACHE_RETRY, Stores, is_behind};
use crate::error::Error;
use crate::json_pointer;
use crate::mutex::lock;
use crate::n_plus_one::Analyzer;
use crate::writes::leader::Leader;

/// State shared by all HostMaintenance reconciles.
pub(crate) struct Controller {
    /// Client for the infrastructure cluster.
    pub client: Client,
    /// Cached infrastructure objects.
    pub stores: Stores,
    /// Our writes that the stores may not reflect yet.
    pub expectations: Expectations,
    /// Writes objects.
    pub writer: Writer,
    /// Writes the status.
    pub status_writer: Writer,
    /// The N+1 analyzer.
    pub analyzer: Analyzer,
    /// Cluster API machines.
    pub capi_machines: CapiMachines,
    /// When each maintenance was first seen.
    pub first_seen: FirstSeen,
    /// Leader election state.
    pub leader: Leader,
    /// Publishes events.
    pub events: Events,
}

/// When each maintenance was first seen.
#[derive(Clone, Debug, Default)]
pub struct FirstSeen {
    times: Arc<Mutex<BTreeMap<NamespacedName, Instant>>>,
}

impl FirstSeen {
    fn since(&self, key: &NamespacedName) -> Instant {
        *lock(&self.times)
            .entry(key.clone())
            .or_insert_with(monotonic)
    }

    fn forget(&self, key: &NamespacedName) {
        lock(&self.times).remove(key);
    }
}

impl Controller {
    /// Reconciles a HostMaintenance.
    ///
    /// # Errors
    /// If a write fails or the leader Lease is about to expire.
    pub(crate) async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        let Some(object) = self.stores.maintenances.get(key) else {
            self.expectations.forget(key);
            self.first_seen.forget(key);
            return Ok(Requeue::Gone);
        };
        if is_behind(&self.expectations, key) {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let request = Request::from(object.as_ref());
        // Until the stores sync, Cluster API machines would look like unmanaged VMs.
        if self.capi_machines.is_syncing() && !request.deleting {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let first_seen = self.first_seen.since(key);
        let drains = drains(&self.stores, &self.capi_machines);
        let analysis = self
            .analyzer
            .drain_result(&request.host, first_seen, &drains);
        let observed = observe::observe(
            &self.stores,
            &self.capi_machines,
            analysis,
            &object,
            &request,
        );
        let previous = object.status.clone().unwrap_or_default();
        // A blocked drain keeps its status while the analysis catches up with another drain.
        let is_blocked = previous.phase == Some(MaintenancePhase::Blocked)
            && previous.observed_generation == Some(request.generation);
        let is_stale = observed.feasibility == Feasibility::NotAnalyzed && observed.node.is_some();
        if is_blocked && is_stale && !request.deleting {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let now = now();
        let plan = maintenance::plan(&request, &observed, &previous, now);
        for action in &plan.actions {
            self.execute_action(&object, &request, action).await?;
            info!(maintenance = %key, action = action.kind(), host = request.host, "executed action");
        }
        if let Some(status) = &plan.status {
            self.report(&object, status).await?;
        }
        Ok(requeue(&plan, now))
    }

    async fn execute_action(
        &self,
        object: &HostMaintenance,
        request: &Request,
        action: &Action,
    ) -> Result<(), Error> {
        self.leader.check()?;
        let (key, time) = (NamespacedName::of(object), monotonic());
        let (api, finalizer) = (self.maintenances(), labels::FINALIZER);
        match action {
            Action::AddFinalizer => {
                let written = self.writer.add_finalizer(&api, object, finalizer).await?;
                if let Some(written) = written {
                    self.expectations.wrote(&key, &written, time);
                }
            }
            Action::RemoveFinalizer => {
                let removed = self
                    .writer
                    .remove_finalizer(&api, object, finalizer)
                    .await?;
                match removed {
                    // Removing the last finalizer deletes the object.
                    Some(written) if written.finalizers().is_empty() => {
                        self.expectations.removed(&key, &written, time);
                    }
                    Some(written) => self.expectations.wrote(&key, &written, time),
                    None => {}
                }
            }
            Action::Cordon { uid } | Action::Uncordon { uid } => {
                let api = Api::<HostNode>::all(self.client.clone());
                let node = self
                    .stores
                    .hosts
                    .get(&NamespacedName::new("", &request.host));
                let gone = || Error::Gone(format!("Node {} no longer exists", request.host));
                let node = node.ok_or_else(gone)?;
                let patch = match action {
                    Action::Cordon { .. } => cordon_patch(&node, uid, &request.name),
                    _ => uncordon_patch(&node, uid, &request.name),
                };
                let written = self.writer.patch(&api, &request.host, patch).await?;
                self.expectations.wrote(&key, &written, time);
            }
        }
        Ok(())
    }

    async fn report(
        &self,
        object: &HostMaintenance,
        status: &HostMaintenanceStatus,
    ) -> Result<(), Error> {
        self.leader.check()?;
        let written = self
            .status_writer
            .apply_status(&self.maintenances(), object, status)
            .await?;
        let StatusWrite::Written(written) = written else {
            return Ok(());
        };
        let key = NamespacedName::of(object);
        self.expectations.wrote(&key, written.as_ref(), monotonic());
        if let Some(event) = transition_event(object.status.as_ref(), status) {
            self.events.publish(object, event).await;
        }
        Ok(())
    }

    fn maintenances(&self) -> Api<HostMaintenance> {
        Api::all(self.client.clone())
    }
}

fn requeue(plan: &Plan, now: Timestamp) -> Requeue {
    let wait = |at: Timestamp| Duration::try_from(at - now).unwrap_or_default();
    match (plan.actions.is_empty(), plan.requeue_at) {
        (false, _) => Requeue::After(Duration::ZERO),
        (true, Some(at)) => Requeue::After(wait(at)),
        (true, None) => Requeue::OnChange,
    }
}

/// Returns an event if the Ready condition's reason changed.
fn transition_event(
    before: Option<&HostMaintenanceStatus>,
    after: &HostMaintenanceStatus,
) -> Option<EventRecord> {
    let ready = |status: &HostMaintenanceStatus| -> Option<Condition> {
        let mut all = status.conditions.iter();
        let ready = MaintenanceCondition::Ready.as_str();
        all.find(|condition| condition.type_ == ready).cloned()
    };
    let current = ready(after)?;
    let previous = before.and_then(ready);
    let is_unchanged = previous.is_some_and(|previous| previous.reason == current.reason);
    let stalled = MaintenanceCondition::Stalled.as_str();
    let mut all = after.conditions.iter();
    let is_stalled = all.any(|c| c.type_ == stalled && c.status == "True");
    let (severity, reason) = if is_stalled {
        (Severity::Warning, "MaintenanceStalled")
    } else if current.status == "True" {
        (Severity::Normal, "HostEmptied")
    } else {
        (Severity::Normal, "MaintenanceProgressed")
    };
    (!is_unchanged).then_some(EventRecord {
        severity,
        reason,
        action: "EmptyHost",
        text: current.message,
        about: None,
    })
}

/// Tests the UID instead of resourceVersion, which changes with every heartbeat.
fn cordon_patch(node: &HostNode, uid: &str, name: &str) -> Value {
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": uid })];
    if node.metadata.annotations.is_none() {
        ops.push(json!({ "op": "add", "path": "/metadata/annotations", "value": {} }));
    }
    let annotation = json_pointer::annotation(labels::CORDONED_BY);
    ops.push(json!({ "op": "add", "path": annotation, "value": name }));
    ops.push(json!({ "op": "add", "path": "/spec/unschedulable", "value": true }));
    Value::Array(ops)
}

/// The patch fails unless the maintenance `name` owns the cordon.
fn uncordon_patch(node: &HostNode, uid: &str, name: &str) -> Value {
    let annotation = json_pointer::annotation(labels::CORDONED_BY);
    let mut ops = vec![
        json!({ "op": "test", "path": "/metadata/uid", "value": uid }),
        json!({ "op": "test", "path": annotation, "value": name }),
        json!({ "op": "remove", "path": annotation }),
    ];
    if node.spec.unschedulable {
        ops.push(json!({ "op": "remove", "path": "/spec/unschedulable" }));
    }
    Value::Array(ops)
}

fn cordoned_by(node: &HostNode) -> Option<String> {
    node.annotations().get(labels::CORDONED_BY).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(annotations: &Value, unschedulable: bool) -> HostNode {
        serde_json::from_value(json!({
            "metadata": { "name": "host-1", "uid": "u", "annotations": annotations },
            "spec": { "unschedulable": unschedulable },
        }))
        .unwrap()
    }

    #[test]
    fn cordon_records_maintenance_name() {
        let ops = json!([
            { "op": "test", "path": "/metadata/uid", "value": "u" },
            { "op": "add", "path": "/metadata/annotations", "value": {} },
            {
                "op": "add", "path": "/metadata/annotations/guestcluster.dev~1cordoned-by",
                "value": "firmware",
            },
            { "op": "add", "path": "/spec/unschedulable", "value": true },
        ]);
        assert_eq!(
            cordon_patch(&node(&Value::Null, false), "u", "firmware"),
            ops
        );
    }

    #[test]
    fn uncordons_only_own_cordon() {
        let by = json!({ labels::CORDONED_BY: "firmware" });
        let node = node(&by, true);
        assert_eq!(cordoned_by(&node).as_deref(), Some("firmware"));
        let ops = uncordon_patch(&node, "u", "firmware");
        assert_eq!(
            ops[1],
            json!({
                "op": "test", "path": "/metadata/annotations/guestcluster.dev~1cordoned-by",
                "value": "firmware",
            })
        );
        assert_eq!(ops[3]["path"], "/spec/unschedulable");
    }
}
