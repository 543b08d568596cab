//! Converts live migration state.

use std::net::Ipv4Addr;
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::{
    self as kubevirt, VirtualMachineInstance, VirtualMachineInstanceMigration, VmCondition,
};
use guestcluster_planner::facts::inventory;
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::observed::{
    Migratable, Migration, MigrationPolicy, PodAddresses, Progress,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::{controller_uid, meta};
use crate::cache::views::MIGRATION_JOB;

pub(super) fn migratable(conditions: &[VmCondition]) -> Migratable {
    let found = conditions.iter().find(|c| c.type_ == "LiveMigratable");
    match found.map(|condition| (condition, &*condition.status)) {
        Some((_, "True")) => Migratable::Yes,
        Some((condition, "False")) => {
            let message = condition.message.as_ref().or(condition.reason.as_ref());
            Migratable::No(message.cloned().unwrap_or_default())
        }
        Some(_) | None => Migratable::Unknown,
    }
}

/// Returns the IP of the Pod that a masqueraded VM has migrated into. The VMI reports it only seconds later.
pub(crate) fn target_address(
    vmi: &VirtualMachineInstance,
    pods: &[Arc<LauncherPod>],
) -> Option<String> {
    vmi.spec
        .domain
        .devices
        .interfaces
        .first()?
        .masquerade
        .as_ref()?;
    let state = vmi.status.as_ref()?.migration_state.as_ref()?;
    let has_moved = !state.failed && state.target_node_domain_ready_timestamp.is_some();
    let pod = pods
        .iter()
        .find(|pod| has_moved && pod.name_any() == state.target_pod)?;
    ipv4(pod)
}

fn ipv4(pod: &LauncherPod) -> Option<String> {
    pod.status
        .pod_ip
        .clone()
        .filter(|ip| ip.parse::<Ipv4Addr>().is_ok())
}

/// Returns `None` unless the VMI relies on the network to keep its address.
pub(crate) fn pod_addresses(
    vmi: &VirtualMachineInstance,
    pods: &[Arc<LauncherPod>],
) -> Option<PodAddresses> {
    vmi.annotations().get(labels::KEEPS_ADDRESS)?;
    let mut addresses = PodAddresses::default();
    let Some(status) = vmi
        .status
        .as_ref()
        .filter(|status| status.phase.as_deref() == Some("Running"))
    else {
        return Some(addresses);
    };
    // The cache may still have the Pod of the machine's previous VMI.
    let mut pods: Vec<&LauncherPod> = pods.iter().map(AsRef::as_ref).collect();
    pods.retain(|pod| controller_uid(*pod) == vmi.metadata.uid.as_deref());
    let on_host = |host: Option<&str>| {
        ipv4(inventory::launcher(&pods, host).filter(|pod| pod.spec.node_name.as_deref() == host)?)
    };
    addresses.current = on_host(status.node_name.as_deref());
    addresses.source = status
        .migration_state
        .as_ref()
        .and_then(|state| on_host(Some(&state.source_node)));
    let moving = status
        .migration_state
        .as_ref()
        .filter(|state| !state.completed && !state.failed);
    addresses.target =
        moving.and_then(|state| ipv4(pods.iter().find(|pod| pod.name_any() == state.target_pod)?));
    Some(addresses)
}

/// Returns when the VMI was marked for eviction. KubeVirt may write a null time.
pub(super) fn evicted_since(conditions: &[VmCondition]) -> Option<Timestamp> {
    let mut all = conditions.iter();
    let condition = all.find(|c| c.type_ == "EvictionRequested" && c.status == "True")?;
    condition.last_transition_time.as_ref().map(|time| time.0)
}

pub(crate) fn migration(
    object: &VirtualMachineInstanceMigration,
    pods: &[Arc<LauncherPod>],
) -> Migration {
    let phase = object.status.as_ref().and_then(|s| s.phase.as_deref());
    let mut phases = object
        .status
        .iter()
        .flat_map(|s| &s.phase_transition_timestamps);
    let scheduling = phases.find(|reached| reached.phase == "Scheduling");
    // With hotplugged volumes, it stays Pending until they are attached to the target's host.
    let is_own = |uid: &String| object.metadata.uid.as_ref() == Some(uid);
    let target = pods
        .iter()
        .find(|pod| pod.labels().get(MIGRATION_JOB).is_some_and(is_own));
    Migration {
        name: object.name_any(),
        is_queued: target.is_none() && matches!(phase, None | Some("Pending")),
        started: scheduling
            .and_then(|reached| Some(reached.phase_transition_timestamp.as_ref()?.0))
            .or_else(|| Some(target?.creation_timestamp()?.0)),
        meta: meta(object),
        progress: match phase {
            Some("Succeeded") => Progress::Succeeded,
            Some("Failed") => Progress::Failed,
            Some(_) | None => Progress::Running,
        },
    }
}

pub(crate) fn migration_policy(object: &kubevirt::MigrationPolicy) -> MigrationPolicy {
    MigrationPolicy {
        meta: meta(object),
        manifest_digest: object.annotations().get(RENDER).cloned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::to_vmi;
    use super::*;

    #[test]
    fn a_migration_starts_with_its_target_pod() {
        let phases = [("Pending", 1), ("Scheduling", 2), ("Running", 3)]
            .map(|(phase, second)| json!({ "phase": phase, "phaseTransitionTimestamp": format!("1970-01-01T00:00:0{second}Z") }));
        let metadata = json!({ "labels": { MIGRATION_JOB: "own" }, "creationTimestamp": "1970-01-01T00:00:01Z" });
        let mut target: LauncherPod =
            serde_json::from_value(json!({ "metadata": metadata })).unwrap();
        crate::cache::views::slim(&mut target);
        let pods = [Arc::new(target)];
        for (last, uid, expected) in [
            (0, "other", (true, None)),
            (0, "own", (false, Some(1))),
            (2, "own", (false, Some(2))),
        ] {
            let status = json!({ "phase": phases[last]["phase"], "phaseTransitionTimestamps": phases[..=last] });
            let read = migration(
                &serde_json::from_value(
                    json!({ "metadata": { "uid": uid }, "spec": {}, "status": status }),
                )
                .unwrap(),
                &pods,
            );
            assert_eq!(
                (read.is_queued, read.started.map(Timestamp::as_second)),
                expected
            );
        }
    }

    fn observe(status: &Value) -> guestcluster_planner::model::observed::Vmi {
        let object = json!({ "metadata": {}, "spec": {}, "status": status });
        to_vmi(&serde_json::from_value(object).unwrap(), None)
    }

    #[test]
    fn reads_live_migratable_condition() {
        let with_status = |status| {
            let condition = json!({ "type": "LiveMigratable", "status": status, "message": "m" });
            observe(&json!({ "phase": "Running", "conditions": [condition] })).migratable
        };
        assert_eq!(with_status("True"), Migratable::Yes);
        assert_eq!(with_status("False"), Migratable::No("m".to_owned()));
        assert_eq!(with_status("Unknown"), Migratable::Unknown);
        assert_eq!(observe(&json!({})).migratable, Migratable::Unknown);
    }

    #[test]
    fn the_address_follows_the_vm_into_its_target_pod() {
        let pods = [("source", "10.0.0.1"), ("target", "10.0.0.2")].map(|(name, ip)| {
            let pod = json!({ "metadata": { "name": name }, "status": { "podIP": ip } });
            Arc::new(serde_json::from_value(pod).unwrap())
        });
        let address = |binding: &str, ready: Option<&str>, failed: bool| {
            let state = json!({ "targetPod": "target", "targetNodeDomainReadyTimestamp": ready, "failed": failed });
            let spec = json!({ "domain": { "devices": { "interfaces": [{ binding: {} }] } } });
            let vmi =
                json!({ "metadata": {}, "spec": spec, "status": { "migrationState": state } });
            target_address(&serde_json::from_value(vmi).unwrap(), &pods)
        };
        let ready = Some("2026-05-04T03:02:01Z");
        assert_eq!(address("masquerade", ready, false).unwrap(), "10.0.0.2");
        assert_eq!(address("masquerade", None, false), None);
        assert_eq!(address("masquerade", ready, true), None);
        assert_eq!(address("bridge", ready, false), None);
    }

    #[test]
    fn reads_eviction_time() {
        let since = |time: Value| {
            let condition = json!({
                "type": "EvictionRequested", "status": "True", "lastTransitionTime": time,
            });
            observe(&json!({ "phase": "Running", "conditions": [condition] })).evicted_since
        };
        let time = "2026-05-04T03:02:01Z";
        assert_eq!(since(json!(time)), time.parse().ok());
        assert_eq!(since(Value::Null), None);
        assert_eq!(observe(&json!({})).evicted_since, None);
    }

    #[test]
    fn maps_migration_phases() {
        let progress = |status: Value| {
            let object =
                json!({ "metadata": {}, "spec": { "vmiName": "a-cp-1" }, "status": status });
            migration(&serde_json::from_value(object).unwrap(), &[]).progress
        };
        assert_eq!(progress(Value::Null), Progress::Running);
        assert_eq!(progress(json!({ "phase": "Running" })), Progress::Running);
        assert_eq!(
            progress(json!({ "phase": "Succeeded" })),
            Progress::Succeeded
        );
        assert_eq!(progress(json!({ "phase": "Failed" })), Progress::Failed);
    }
}
