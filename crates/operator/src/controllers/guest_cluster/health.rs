//! Keeps what each reconcile learns about service levels, and exports it as gauges.

mod control_plane;
mod nodes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::labels::Role;
use guestcluster_api::names::CONTROL_PLANE_POOL;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::mode::is_dormant;
use guestcluster_planner::model::observed::{Observed, Pause, Probe};
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::metrics::Sink;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::scope::Reconcile;
use super::state::ClusterState;
use crate::cache::stores::Stores;
use crate::mutex::lock;
use control_plane::ControlPlane;
use nodes::NotReadyNode;

/// Guests are probed about once a minute. Results older than this are unknown.
const PROBE_TTL: Duration = Duration::from_mins(5);
/// Longer than the resync period and the longest backoff.
const RECONCILE_OVERDUE_AFTER: Duration = Duration::from_mins(15);
/// virt-controller normally sets the status of a new VM within seconds.
const VM_STATUS_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Why the management plane cannot act on a guest. Quotas and invalid specs are not outages.
#[derive(Clone, Copy, Debug)]
enum Outage {
    WritesFailing,
    KubeVirtUnresponsive,
    ReconcileOverdue,
}

impl Outage {
    const fn as_str(self) -> &'static str {
        match self {
            Self::WritesFailing => "WritesFailing",
            Self::KubeVirtUnresponsive => "KubeVirtUnresponsive",
            Self::ReconcileOverdue => "ReconcileOverdue",
        }
    }
}

#[derive(Debug)]
struct Report {
    at: Instant,
    api_up: Option<bool>,
    control_plane: ControlPlane,
    outage: Option<Outage>,
    nodes: Vec<NotReadyNode>,
    /// Each paused VM by name, with the event that names its volume.
    paused: Vec<(String, Pause, String)>,
    stopped: Vec<(String, Role)>,
}

/// The latest report of each guest. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports(Arc<Mutex<BTreeMap<NamespacedName, Report>>>);

impl Reports {
    pub(super) fn record(&self, stores: &Stores, run: &Reconcile<'_>, state: &ClusterState) {
        let key = run.scope.key;
        let outage = if state.failed_writes.has_outage() {
            Some(Outage::WritesFailing)
        } else {
            has_ignored_vm(run.observed, run.now).then_some(Outage::KubeVirtUnresponsive)
        };
        let report = Report {
            at: monotonic(),
            api_up: api_up(run.observed, run.status)
                .filter(|_| !run.scope.desired.identity.deleting),
            control_plane: ControlPlane::new(run.observed, state.probes.readyz),
            outage,
            nodes: nodes::not_ready(run.observed, run.status)
                .map(|name| NotReadyNode::new(stores, run.observed, key, name))
                .collect(),
            stopped: stopped(run.observed),
            paused: (run.observed.vmis.iter())
                .filter_map(|(name, vmi)| {
                    Some((
                        name.clone(),
                        vmi.pause?,
                        vmi.warning.clone().unwrap_or_default(),
                    ))
                })
                .collect(),
        };
        lock(&self.0).insert(key.clone(), report);
    }

    pub(crate) fn forget(&self, cluster: &NamespacedName) {
        lock(&self.0).remove(cluster);
    }

    pub(crate) fn gauges(&self, sink: &mut Sink<'_>, now: Instant) {
        for (key, report) in &*lock(&self.0) {
            let (namespace, name) = (("namespace", &*key.namespace), ("name", &*key.name));
            let age = now.saturating_duration_since(report.at);
            let overdue = (age > RECONCILE_OVERDUE_AFTER).then_some(Outage::ReconcileOverdue);
            if let Some(outage) = overdue.or(report.outage) {
                let help = "A guest that the management plane cannot act on";
                sink.gauge(
                    "management_outage",
                    help,
                    &[namespace, name, ("cause", outage.as_str())],
                    1.0,
                );
            }
            if age > PROBE_TTL {
                continue;
            }
            if let Some(up) = report.api_up {
                let help = "Whether a guest's API answered the last probe (1 or 0)";
                sink.gauge("guest_api_up", help, &[namespace, name], up.into());
            }
            report.control_plane.gauges(sink, key);
            for node in &report.nodes {
                node.gauge(sink, key);
            }
            for (machine, role) in &report.stopped {
                let (cluster, role) = (("cluster", &*key.name), ("role", role.as_str()));
                let labels = [namespace, cluster, ("machine", machine), role];
                let help = "A machine whose VM a user or the platform has halted";
                sink.gauge("machine_stopped", help, &labels, 1.0);
            }
            for (machine, pause, warning) in &report.paused {
                let cause = if *pause == Pause::User {
                    "User"
                } else {
                    "StorageError"
                };
                let labels = [
                    namespace,
                    ("cluster", &key.name),
                    ("machine", machine),
                    ("cause", cause),
                    ("warning", warning),
                ];
                sink.gauge(
                    "machine_paused",
                    "A machine whose VM is paused",
                    &labels,
                    1.0,
                );
            }
        }
    }
}

/// Returns `None` if the state is unknown or the guest is hibernated or has never been up.
fn api_up(observed: &Observed, status: &GuestClusterStatus) -> Option<bool> {
    // A restore resets `initialised`, but its downtime counts.
    if (!status.initialised && status.restore.is_none()) || is_dormant(status) {
        return None;
    }
    // With an alarm, etcd serves reads and rejects writes.
    let has_alarm = observed
        .etcd
        .known()
        .is_some_and(|etcd| !etcd.alarms.is_empty());
    match observed.guest {
        Probe::Known(_) => Some(!has_alarm && !observed.is_endpoint_down()),
        Probe::Unreachable(_) => Some(false),
        Probe::NotProbed => observed.serving.is_empty().then_some(false),
    }
}

/// Returns the halted VMs, except those that a hibernation or a restore has halted.
fn stopped(observed: &Observed) -> Vec<(String, Role)> {
    let halted = observed.vms.iter().filter(|(_, vm)| {
        vm.run_strategy.as_deref() == Some("Halted")
            && !(vm.hibernated_at.is_some() || vm.halted_by_restore || vm.meta.deleting)
    });
    halted
        .map(|(name, vm)| match vm.meta.pool.as_deref() {
            Some(CONTROL_PLANE_POOL) => (name.clone(), Role::ControlPlane),
            _ => (name.clone(), Role::Worker),
        })
        .collect()
}

fn has_ignored_vm(observed: &Observed, now: Timestamp) -> bool {
    let is_old = |created| now.duration_since(created) > VM_STATUS_TIMEOUT;
    observed
        .vms
        .values()
        .any(|vm| vm.printable_status.is_none() && vm.meta.created.is_some_and(is_old))
}

#[cfg(test)]
mod tests {
    use guestcluster_api::restore::RestoreStatus;
    use guestcluster_planner::model::observed::{AlarmKind, Etcd, EtcdAlarm, Guest};
    use guestcluster_runtime::metrics::Metrics;

    use super::*;

    #[test]
    fn only_a_foreign_halt_counts_as_stopped() {
        let mut observed = Observed::default();
        for name in ["platform", "hibernation", "restore", "running"] {
            let vm = observed.vms.entry(name.to_owned()).or_default();
            vm.meta.pool = Some(CONTROL_PLANE_POOL.to_owned());
            vm.run_strategy = (name != "running").then(|| "Halted".to_owned());
            vm.hibernated_at = (name == "hibernation").then_some(Timestamp::UNIX_EPOCH);
            vm.halted_by_restore = name == "restore";
        }
        assert_eq!(
            stopped(&observed),
            [("platform".to_owned(), Role::ControlPlane)]
        );
    }

    #[test]
    fn measures_the_api_once_it_has_been_up() {
        let (mut observed, mut status) = (Observed::default(), GuestClusterStatus::default());
        assert_eq!(api_up(&observed, &status), None, "being created");
        status.restore = Some(RestoreStatus::default());
        assert_eq!(api_up(&observed, &status), Some(false), "being restored");
        (status.initialised, status.restore) = (true, None);
        observed.serving.insert("192.0.2.1".to_owned());
        assert_eq!(api_up(&observed, &status), None, "not probed");
        observed.guest = Probe::Unreachable(String::new());
        assert_eq!(api_up(&observed, &status), Some(false));
        observed.guest = Probe::Known(Guest::default());
        assert_eq!(api_up(&observed, &status), Some(true));
        observed.endpoint = Probe::Unreachable(String::new());
        assert_eq!(api_up(&observed, &status), Some(false), "endpoint down");
        observed.endpoint = Probe::Known(());
        observed.etcd = Probe::Known(Etcd {
            alarms: vec![EtcdAlarm {
                member: 1,
                kind: AlarmKind::NoSpace,
            }],
            ..Etcd::default()
        });
        assert_eq!(api_up(&observed, &status), Some(false), "etcd full");
    }

    #[test]
    fn detects_a_vm_that_never_gets_a_status() {
        let (mut observed, created) = (Observed::default(), Timestamp::UNIX_EPOCH);
        let later = created + VM_STATUS_TIMEOUT * 2;
        observed.vms.entry("m".to_owned()).or_default().meta.created = Some(created);
        assert!(!has_ignored_vm(&observed, created));
        assert!(has_ignored_vm(&observed, later));
        observed.vms.get_mut("m").unwrap().printable_status = Some("ErrorUnschedulable".to_owned());
        assert!(!has_ignored_vm(&observed, later));
    }

    #[test]
    fn old_reports_become_unknown_then_an_outage() {
        let (reports, key, at) = (
            Reports::default(),
            NamespacedName::new("n", "a"),
            monotonic(),
        );
        let report = Report {
            at,
            api_up: Some(true),
            control_plane: ControlPlane::default(),
            outage: None,
            nodes: Vec::new(),
            stopped: Vec::new(),
            paused: Vec::new(),
        };
        lock(&reports.0).insert(key.clone(), report);
        let after = |minutes: u64| {
            let (metrics, reports) = (Metrics::new("t"), reports.clone());
            metrics
                .collect(move |sink| reports.gauges(sink, at + Duration::from_secs(minutes * 60)));
            let text = metrics.encode().unwrap();
            text.lines()
                .filter(|line| line.starts_with("t_"))
                .collect::<String>()
        };
        assert_eq!(after(1), r#"t_guest_api_up{namespace="n",name="a"} 1.0"#);
        assert_eq!(after(6), "");
        assert_eq!(
            after(16),
            r#"t_management_outage{namespace="n",name="a",cause="ReconcileOverdue"} 1.0"#
        );
        reports.forget(&key);
        assert_eq!(after(16), "");
    }
}
