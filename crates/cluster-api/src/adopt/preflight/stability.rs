//! Checks that no rollout, remediation or deletion is in progress.

use std::collections::BTreeSet;

use serde_json::Value;

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::observed::{
    Kind, Observed, annotation, condition, has_condition, kind_and_name, label, name,
};
use crate::capi;
use crate::import::value::text;

/// Set by KubeadmControlPlane during a remediation.
const REMEDIATION_IN_PROGRESS: &str = "controlplane.cluster.x-k8s.io/remediation-in-progress";
/// Set by a user to request remediation.
const REMEDIATE_MACHINE: &str = "cluster.x-k8s.io/remediate-machine";
/// Set by a user to prioritise a Machine for scale-down.
const DELETE_MACHINE: &str = "cluster.x-k8s.io/delete-machine";
const AUTOSCALER_PREFIX: &str = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-";

const WAIT: &str = "wait for it to finish, then retry";

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    let observed = input.observed;
    pauses(observed, verdict);
    deletions(observed, verdict);
    let pools = observed.own(Kind::MachineDeployment);
    for object in observed.control_plane().into_iter().chain(pools) {
        if let Some(problem) = pending_rollout(object, input) {
            verdict.add(Reason::Rollout, kind_and_name(object), problem, WAIT);
        }
        if annotation(object, REMEDIATION_IN_PROGRESS).is_some()
            || has_condition(object, "Remediating", "True")
        {
            let problem = "a failed machine is being remediated";
            verdict.add(Reason::Remediation, kind_and_name(object), problem, WAIT);
        }
        autoscaler(object, verdict);
    }
    for machine in observed.own(Kind::Machine) {
        let is_unhealthy = has_condition(machine, "HealthCheckSucceeded", "False")
            || condition(machine, "OwnerRemediated").is_some()
            || annotation(machine, REMEDIATE_MACHINE).is_some();
        if is_unhealthy {
            let problem = "failed its health check and awaits remediation";
            verdict.add(Reason::Remediation, kind_and_name(machine), problem, WAIT);
        }
        if annotation(machine, DELETE_MACHINE).is_some() {
            let problem = format!("marked for deletion by annotation {DELETE_MACHINE}");
            let remedy = "remove the annotation, or scale down first";
            verdict.add(Reason::Rollout, kind_and_name(machine), problem, remedy);
        }
    }
}

fn pauses(observed: &Observed, verdict: &mut Verdict) {
    let cluster = observed.cluster();
    let by_spec = cluster.filter(|cluster| cluster["spec"]["paused"] == true);
    let objects = cluster
        .into_iter()
        .chain(observed.control_plane())
        .chain(observed.infrastructure());
    let objects = objects
        .chain(observed.own(Kind::MachineDeployment))
        .chain(observed.own(Kind::Machine));
    let by_annotation = objects.filter(|object| annotation(object, capi::PAUSED).is_some());
    for object in by_spec.into_iter().chain(by_annotation) {
        verdict.add(
            Reason::Paused,
            kind_and_name(object),
            "paused, so its status may be stale",
            "unpause it, wait until it is ready, then retry",
        );
    }
}

fn deletions(observed: &Observed, verdict: &mut Verdict) {
    let own = [
        Kind::KubeadmControlPlane,
        Kind::MachineDeployment,
        Kind::MachineSet,
        Kind::Machine,
        Kind::KubeadmConfig,
        Kind::KubevirtCluster,
        Kind::KubevirtMachine,
        Kind::VirtualMachine,
        Kind::VirtualMachineInstance,
    ];
    let own = own.into_iter().flat_map(|kind| observed.own(kind));
    for object in observed.cluster().into_iter().chain(own) {
        if object["metadata"]["deletionTimestamp"].is_string() {
            verdict.add(
                Reason::Deleting,
                kind_and_name(object),
                "being deleted",
                WAIT,
            );
        }
    }
}

/// Describes the scaling or rollout in progress, if any.
fn pending_rollout(object: &Value, input: &Input<'_>) -> Option<String> {
    let status = &object["status"];
    if status["observedGeneration"] != object["metadata"]["generation"] {
        return Some("its controller has not observed the latest generation".to_owned());
    }
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let desired = object["spec"]["replicas"].as_u64().unwrap_or(1);
    let counts = [
        ("exist", "replicas"),
        ("are up to date", "upToDateReplicas"),
        ("are ready", "readyReplicas"),
        ("are available", "availableReplicas"),
    ];
    for (problem, field) in counts {
        let count = number(&status[field]);
        if count != desired {
            return Some(format!("{count} of {desired} machines {problem}"));
        }
    }
    for (type_, problem) in [
        ("RollingOut", "rolling out"),
        ("ScalingUp", "scaling up"),
        ("ScalingDown", "scaling down"),
    ] {
        if has_condition(object, type_, "True") {
            return Some(problem.to_owned());
        }
    }
    let pool = Some(name(object));
    let machines = input.members.iter();
    let machines = machines
        .filter(|member| member.pool.as_deref() == pool)
        .count();
    if u64::try_from(machines) != Ok(desired) {
        return Some(format!("has {machines} Machines, expected {desired}"));
    }
    // During a rollout the old MachineSet still has replicas.
    let sets = input
        .observed
        .own(Kind::MachineSet)
        .filter(|set| label(set, capi::DEPLOYMENT) == pool && number(&set["spec"]["replicas"]) > 0);
    let sets: BTreeSet<_> = sets.map(name).collect();
    (sets.len() > 1).then(|| {
        let sets: Vec<_> = sets.into_iter().collect();
        format!("more than one MachineSet has machines: {}", sets.join(", "))
    })
}

fn autoscaler(object: &Value, verdict: &mut Verdict) {
    let annotations = object["metadata"]["annotations"].as_object();
    let is_autoscaled =
        annotations.is_some_and(|all| all.keys().any(|key| key.starts_with(AUTOSCALER_PREFIX)));
    if is_autoscaled {
        let replicas = text(object, "/spec/replicas")
            .unwrap_or_else(|| object["spec"]["replicas"].to_string());
        verdict.add(
            Reason::Autoscaler,
            kind_and_name(object),
            "scaled by an autoscaler, which does not support GuestClusters",
            format!("stop the autoscaler first; the pool stays at {replicas} machines until you scale it"),
        );
    }
}
