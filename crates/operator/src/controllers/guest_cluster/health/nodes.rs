//! Describes the infrastructure under each NotReady guest Node, for the GuestNodeNotReady alert.

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_external_apis::core::HostNode;
use guestcluster_external_apis::kubevirt::MigrationState;
use guestcluster_planner::facts::machines::{Phase, recorded};
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::metrics::Sink;
use guestcluster_runtime::store::NamespacedName;

use crate::cache::stores::Stores;

const MAX_WARNING_CHARS: usize = 200;
/// Node conditions that are abnormal when True.
const HOST_PROBLEMS: [&str; 4] = [
    "NetworkUnavailable",
    "MemoryPressure",
    "DiskPressure",
    "PIDPressure",
];

/// A field is empty if there is no such object.
#[derive(Debug)]
pub(super) struct NotReadyNode {
    machine: String,
    vmi_phase: String,
    host: String,
    host_state: String,
    pvcs: String,
    last_migration: String,
    warning: String,
}

/// Returns the machines whose Node is no longer Ready, unless they are stopped or being removed.
pub(super) fn not_ready<'a>(
    observed: &'a Observed,
    status: &'a GuestClusterStatus,
) -> impl Iterator<Item = &'a str> {
    let in_service = [Phase::Ready, Phase::Unhealthy].map(Phase::as_str);
    let is_dormant = guestcluster_planner::facts::mode::is_dormant(status);
    recorded(status)
        .filter(move |_| !is_dormant)
        .filter_map(move |machine| {
            let node = observed.guest.known()?.nodes.get(&machine.name);
            let is_down =
                in_service.contains(&&*machine.phase) && node.is_none_or(|node| !node.ready);
            is_down.then_some(&*machine.name)
        })
}

impl NotReadyNode {
    pub(super) fn new(
        stores: &Stores,
        observed: &Observed,
        cluster: &NamespacedName,
        machine: &str,
    ) -> Self {
        let vmi = observed.vmis.get(machine).cloned().unwrap_or_default();
        let object = stores
            .vmis
            .get(&NamespacedName::new(&cluster.namespace, machine));
        let migration = object
            .as_ref()
            .and_then(|vmi| vmi.status.as_ref()?.migration_state.as_deref());
        let state = |host| host_state(stores.hosts.get(&NamespacedName::new("", host)).as_deref());
        let host_state = vmi.host.as_deref().map_or_default(state);
        let warning = vmi
            .failure
            .or(vmi.unschedulable)
            .or(vmi.warning)
            .unwrap_or_default();
        Self {
            machine: machine.to_owned(),
            vmi_phase: vmi.phase,
            host: vmi.host.unwrap_or_default(),
            host_state,
            pvcs: pvcs(observed, machine),
            last_migration: migration.map_or_default(describe_migration),
            warning: warning.chars().take(MAX_WARNING_CHARS).collect(),
        }
    }

    pub(super) fn gauge(&self, sink: &mut Sink<'_>, cluster: &NamespacedName) {
        let labels = [
            ("namespace", &*cluster.namespace),
            ("cluster", &cluster.name),
            ("machine", &self.machine),
            ("vmi_phase", &self.vmi_phase),
            ("host", &self.host),
            ("host_state", &self.host_state),
            ("pvcs", &self.pvcs),
            ("last_migration", &self.last_migration),
            ("warning", &self.warning),
        ];
        let help = "A guest Node that is no longer Ready, with the state of its infrastructure";
        sink.gauge("node_not_ready", help, &labels, 1.0);
    }
}

fn host_state(host: Option<&HostNode>) -> String {
    let Some(host) = host else {
        return "Deleted".to_owned();
    };
    let mut states = vec![if host.is_ready() { "Ready" } else { "NotReady" }];
    states.extend(host.spec.unschedulable.then_some("SchedulingDisabled"));
    let active = host.status.conditions.iter().filter(|c| c.status == "True");
    states.extend(
        active
            .map(|c| &*c.type_)
            .filter(|name| HOST_PROBLEMS.contains(name)),
    );
    states.join(",")
}

fn pvcs(observed: &Observed, machine: &str) -> String {
    let disks = observed
        .disks
        .iter()
        .filter(|(_, disk)| disk.meta.machine.as_deref() == Some(machine));
    let described = disks.map(|(name, _)| {
        if observed.claims.get(name).is_some_and(|pvc| pvc.deleting) {
            return format!("{name} (Terminating)");
        }
        match observed.volumes.as_ref().map(|volumes| volumes.get(name)) {
            Some(Some(volume)) => format!("{name} (PV {})", volume.name),
            Some(None) => format!("{name} (no PV)"),
            None => name.clone(),
        }
    });
    described.collect::<Vec<_>>().join(", ")
}

fn describe_migration(state: &MigrationState) -> String {
    let result = match (state.failed, state.completed) {
        (true, _) => "failed",
        (false, true) => "succeeded",
        (false, false) => "in progress",
    };
    let ended = state
        .end_timestamp
        .as_ref()
        .map(|time| format!(" at {:.0}", time.0));
    format!(
        "{} to {}, {result}{}",
        state.source_node,
        state.target_node,
        ended.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{Guest, Probe, Volume};
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn reports_only_nodes_that_should_be_ready() {
        let (mut status, mut guest) = (GuestClusterStatus::default(), Guest::default());
        for phase in ["Ready", "Unhealthy", "Joined", "Stopped", "Leaving"] {
            let machine = from_value(json!({ "name": phase, "phase": phase })).unwrap();
            status.control_plane.machines.push(machine);
            guest.nodes.entry(phase.to_owned()).or_default().ready = phase == "Ready";
        }
        let mut observed = Observed::default();
        assert_eq!(not_ready(&observed, &status).count(), 0, "not probed");
        observed.guest = Probe::Known(guest);
        assert_eq!(
            not_ready(&observed, &status).collect::<Vec<_>>(),
            ["Unhealthy"]
        );
    }

    #[test]
    fn describes_hosts() {
        let host = json!({ "metadata": {}, "spec": { "unschedulable": true }, "status": { "conditions": [
            { "type": "Ready", "status": "Unknown" },
            { "type": "DiskPressure", "status": "False" },
            { "type": "NetworkUnavailable", "status": "True" },
        ] } });
        let host: HostNode = from_value(host).unwrap();
        assert_eq!(
            host_state(Some(&host)),
            "NotReady,SchedulingDisabled,NetworkUnavailable"
        );
        assert_eq!(host_state(None), "Deleted");
    }

    #[test]
    fn describes_pvcs() {
        let mut observed = Observed::default();
        for (disk, machine) in [("a", "m"), ("b", "m"), ("c", "m"), ("d", "other")] {
            observed
                .disks
                .entry(disk.to_owned())
                .or_default()
                .meta
                .machine = Some(machine.to_owned());
        }
        assert_eq!(pvcs(&observed, "m"), "a, b, c", "PVs cannot be listed");
        let volume = Volume {
            name: "pv-1".to_owned(),
            affinity: None,
        };
        observed.volumes = Some([("a".to_owned(), volume)].into());
        observed.claims.entry("c".to_owned()).or_default().deleting = true;
        assert_eq!(
            pvcs(&observed, "m"),
            "a (PV pv-1), b (no PV), c (Terminating)"
        );
    }

    #[test]
    fn describes_migrations() {
        let mut state = json!({ "sourceNode": "a", "targetNode": "b" });
        let text =
            |state: &serde_json::Value| describe_migration(&from_value(state.clone()).unwrap());
        assert_eq!(text(&state), "a to b, in progress");
        state["completed"] = json!(true);
        state["endTimestamp"] = json!("2026-05-04T03:02:01Z");
        assert_eq!(text(&state), "a to b, succeeded at 2026-05-04T03:02:01Z");
        state["failed"] = json!(true);
        assert_eq!(text(&state), "a to b, failed at 2026-05-04T03:02:01Z");
    }
}
