//! Reconciles a KubevirtCluster.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_external_apis::capk::{Initialization, KubevirtCluster};
use guestcluster_external_apis::core::SlimService;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::action::{Action, Owner, Plan, RETRY_BACKOFF};
use super::condition::{Conditions, Severity, Verdict};
use super::observed::{Infra, Observed, Schema};
use super::{condition, endpoint, extras};
use crate::capi;
use crate::serve::observed::Target;

/// Condition type for the endpoint, regardless of Service type.
const ENDPOINT: &str = "LoadBalancerAvailable";
/// Condition type that is false if etcd members share a host.
const PLACEMENT: &str = "PlacementHealthy";

/// Plans the cluster-level actions and status.
pub(super) fn plan(observed: &Observed, now: Timestamp, plan: &mut Plan) {
    let Some(infra) = &observed.infra else { return };
    reconcile(observed, infra, now, plan);
    if plan.cluster.is_some() && has_incompatible_zones(observed, infra) {
        plan.actions.push(Action::ForgetZones);
    }
}

/// Detects `failureDomains` written before a CRD change. The API server rejects status updates
/// until they are cleared.
fn has_incompatible_zones(observed: &Observed, infra: &KubevirtCluster) -> bool {
    let status = infra.status.as_ref();
    let zones = status.and_then(|status| status.failure_domains.as_ref());
    zones.is_some_and(|zones| match observed.schema {
        Schema::V1Beta1 => !zones.is_object(),
        Schema::V1Beta2 => !zones.is_array(),
    })
}

fn reconcile(observed: &Observed, infra: &KubevirtCluster, now: Timestamp, plan: &mut Plan) {
    let finalizers = infra.finalizers();
    let has_finalizer = finalizers.iter().any(|f| f == capi::CLUSTER_FINALIZER);
    if infra.annotations().contains_key(capi::MANAGED_BY) {
        return;
    }
    if observed.is_paused() || infra.annotations().contains_key(capi::PAUSED) {
        pause(observed, infra, now, plan);
        return;
    }
    if let Infra::Unknown(reason) = &observed.infra_cluster {
        let mut status = infra.status.clone().unwrap_or_default();
        let (before, generation) = (&status.conditions, infra.metadata.generation);
        status.conditions =
            condition::infra_unreachable(observed.schema, before, generation, reason, now);
        plan.cluster = Some(status);
        return;
    }
    if infra.metadata.deletion_timestamp.is_some() {
        if has_finalizer && !observed.is_moved(infra) {
            reconcile_delete(observed, infra, now, plan);
        }
        return;
    }
    if observed.cluster.is_none() {
        return;
    }
    if !has_finalizer {
        plan.actions.push(Action::AddFinalizer(Owner::Cluster));
    }
    let fault = endpoint::plan(observed, infra, plan).err();
    // No watch event fires when a name conflict or rejection clears.
    if fault.is_some() && (observed.conflicting_cluster.is_some() || observed.refused.is_some()) {
        plan.requeue_at(now + RETRY_BACKOFF);
    }
    let verdict = fault.unwrap_or(Verdict::holds());
    set_status(observed, infra, &verdict, now, plan);
}

/// Deletes the Service after the last machine, because workers need it until then. Extra resources
/// go last.
fn reconcile_delete(observed: &Observed, infra: &KubevirtCluster, now: Timestamp, plan: &mut Plan) {
    let verdict = if !observed.machines.is_empty() {
        let count = observed.machines.len();
        let message = format!("waiting for {count} machines to be deleted");
        Verdict::fails("Deleting", Severity::Info, message)
    } else if let Some(service) = own_service(observed) {
        if service.metadata.deletion_timestamp.is_none() {
            plan.actions
                .push(Action::DeleteService(Target::of(service)));
        }
        Verdict::fails("Deleting", Severity::Info, "deleting the Service")
    } else if let Some(verdict) = extras::reconcile_delete(observed, now, plan) {
        verdict
    } else {
        plan.actions.push(Action::RemoveFinalizer(Owner::Cluster));
        return;
    };
    set_status(observed, infra, &verdict, now, plan);
}

/// Sets only the `Paused` condition, if the schema supports it.
fn pause(observed: &Observed, infra: &KubevirtCluster, now: Timestamp, plan: &mut Plan) {
    let mut status = infra.status.clone().unwrap_or_default();
    if observed.schema == Schema::V1Beta2 {
        let (before, generation) = (&status.conditions, infra.metadata.generation);
        status.conditions = condition::paused(before, generation, now);
        plan.cluster = Some(status);
    }
}

/// Returns the Service if it belongs to this Cluster. CAPK's Services have no namespace label and
/// match by name only.
pub(super) fn own_service(observed: &Observed) -> Option<&SlimService> {
    observed.service.as_ref().filter(|service| {
        let namespace = service.labels().get(labels::NAMESPACE);
        let name = service.labels().get(labels::CAPI_CLUSTER);
        name == Some(&observed.name)
            && namespace.map_or(observed.conflicting_cluster.is_none(), |named| {
                *named == observed.namespace
            })
    })
}

fn set_status(
    observed: &Observed,
    infra: &KubevirtCluster,
    verdict: &Verdict,
    now: Timestamp,
    plan: &mut Plan,
) {
    let mut status = infra.status.clone().unwrap_or_default();
    let (before, generation) = (&status.conditions, infra.metadata.generation);
    let mut conditions = Conditions::from_previous(observed.schema, before, generation, now);
    conditions.set(ENDPOINT, verdict);
    conditions.set(PLACEMENT, &placement(observed));
    conditions.set_neutral("Paused", false, "NotPaused", "");
    status.conditions = conditions.finish(&[verdict]);
    // Cluster API expects `ready` to stay true. The condition reports a lost Service.
    status.ready |= verdict.fault.is_none();
    if observed.schema == Schema::V1Beta2 {
        status.initialization = Some(Initialization {
            provisioned: status.ready,
        });
    }
    status.failure_domains = failure_domains(observed, infra);
    plan.cluster = Some(status);
}

/// Checks that no two control-plane machines share a host.
fn placement(observed: &Observed) -> Verdict {
    let mut by_host: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for machine in observed.machines.values().filter(|m| m.is_control_plane()) {
        if let Some(host) = machine.host() {
            by_host.entry(host).or_default().push(machine.name());
        }
    }
    let shared = by_host.iter().find(|(_, machines)| machines.len() > 1);
    shared.map_or(Verdict::holds(), |(host, machines)| {
        let message = format!(
            "control-plane machines {} share host {host}: delete one of the Machines so that it \
             is recreated on another host",
            machines.join(" and ")
        );
        Verdict::fails("SharedHost", Severity::Warning, message)
    })
}

/// Returns the control-plane zones, if there are at least two. Users restrict them by annotation,
/// because Cluster API may pick a zone before the template's constraints are known. Cluster API
/// stops reconciling a Cluster whose zones have the wrong format.
fn failure_domains(observed: &Observed, infra: &KubevirtCluster) -> Option<Value> {
    let chosen = infra.annotations().get(capi::FAILURE_DOMAINS);
    let is_chosen = |zone: &&String| {
        chosen.is_none_or(|all| all.split(',').any(|name| name.trim() == zone.as_str()))
    };
    let zones: Vec<_> = observed.zones.iter().filter(is_chosen).collect();
    if zones.len() < 2 || observed.contract != observed.schema {
        return None;
    }
    let entry = |zone: &String| (zone.clone(), json!({ "controlPlane": true }));
    let item = |zone: &String| json!({ "name": zone, "controlPlane": true });
    Some(match observed.schema {
        Schema::V1Beta1 => Value::Object(zones.into_iter().map(entry).collect()),
        Schema::V1Beta2 => Value::Array(zones.into_iter().map(item).collect()),
    })
}
