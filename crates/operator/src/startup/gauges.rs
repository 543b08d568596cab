//! Gauges computed from the stores at scrape time.

use std::collections::BTreeMap;

use guestcluster_api::spec::Profile;
use guestcluster_api::{ConditionType, GuestCluster, labels};
use guestcluster_planner::inventory::{self, Objects};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::metrics::{Metrics, Sink};
use guestcluster_shell::queue::Queue;
use kube::ResourceExt;

use crate::cache::stores::Stores;
use crate::n_plus_one::Analyzer;

/// Registers the gauges.
pub fn register_gauges(
    metrics: &Metrics,
    stores: &Stores,
    queue: &Queue<NamespacedName>,
    analyzer: &Analyzer,
) {
    let maintenances = stores.maintenances.clone();
    metrics.collect(move |sink| {
        maintenances.fold((), |(), maintenance| {
            let machines = maintenance
                .status
                .iter()
                .flat_map(|status| &status.machines);
            let left = machines
                .filter(|machine| machine.state.is_on_host())
                .count();
            let left = u32::try_from(left).unwrap_or(u32::MAX);
            sink.gauge(
                "maintenance_machines_left",
                "Guest machines remaining on a host under maintenance",
                &[
                    ("host", &maintenance.spec.node_name),
                    ("name", &maintenance.name_any()),
                ],
                f64::from(left),
            );
        });
    });
    let (clusters, queue) = (stores.clusters.clone(), queue.clone());
    let analyzer = analyzer.clone();
    let stores = stores.clone();
    metrics.collect(move |sink| {
        let totals = clusters.fold(Totals::default(), |totals, cluster| totals.with(cluster));
        for ready_status in ["True", "False", "Unknown"] {
            let count = totals
                .clusters
                .get(ready_status)
                .copied()
                .unwrap_or_default();
            let help = "Guest clusters by status of the Ready condition";
            sink.gauge(
                "clusters",
                help,
                &[("ready", ready_status)],
                f64::from(count),
            );
        }
        for (cluster, expiry) in &totals.certificates {
            sink.gauge(
                "certificates_expire_seconds",
                "Earliest expiry of a guest's control-plane certificates, in Unix seconds",
                &[("namespace", &cluster.namespace), ("name", &cluster.name)],
                *expiry,
            );
        }
        for (phase, count) in &totals.machines {
            sink.gauge(
                "machines",
                "Machines by phase",
                &[("phase", phase)],
                f64::from(*count),
            );
        }
        placement(sink, &totals, &analyzer);
        machines(sink, &stores);
        let waiting = u32::try_from(queue.len()).unwrap_or(u32::MAX);
        sink.gauge(
            "queue_length",
            "GuestClusters waiting to be reconciled",
            &[],
            f64::from(waiting),
        );
    });
}

/// Emits one info series per VM, like kube-state-metrics, for joins with Pod and host metrics.
fn machines(sink: &mut Sink<'_>, stores: &Stores) {
    let (vms, vmis) = (stores.vms.all(), stores.instances.all());
    let launchers = stores.launchers.all();
    let zones = stores.hosts.fold(BTreeMap::new(), |mut zones, host| {
        let zone = host.labels().get(labels::ZONE);
        zones.extend(zone.map(|zone| (host.name_any(), zone.clone())));
        zones
    });
    let links = inventory::links(&Objects {
        vms: vms.iter().map(AsRef::as_ref).collect(),
        instances: vmis.iter().map(AsRef::as_ref).collect(),
        launchers: launchers.iter().map(AsRef::as_ref).collect(),
    });
    for link in links {
        let host = link.host.as_deref().unwrap_or_default();
        let labels = [
            ("tenant", link.tenant.as_str()),
            ("namespace", &link.namespace),
            ("cluster", &link.cluster),
            ("machine", &link.machine),
            ("role", &link.role),
            ("pool", &link.pool),
            ("vm", link.vm.as_deref().unwrap_or_default()),
            ("pod", link.pod.as_deref().unwrap_or_default()),
            ("host", host),
            ("zone", zones.get(host).map_or("", String::as_str)),
        ];
        let help = "VM, launcher Pod, host and zone of a machine";
        sink.gauge("machine_info", help, &labels, 1.0);
    }
}

/// Emits the N+1 and colocation gauges.
fn placement(sink: &mut Sink<'_>, totals: &Totals, analyzer: &Analyzer) {
    for (cluster, survives) in &totals.survives {
        sink.gauge(
            "survives_host_loss",
            "Whether a guest's machines can be rescheduled after any one host fails (1 or 0); \
             absent if unknown",
            &[("namespace", &cluster.namespace), ("name", &cluster.name)],
            f64::from(u8::from(*survives)),
        );
    }
    for (cluster, survives) in &totals.survives_zone {
        sink.gauge(
            "survives_zone_loss",
            "Whether a guest's machines can be rescheduled after any one zone fails (1 or 0); \
             absent if unknown or not checked",
            &[("namespace", &cluster.namespace), ("name", &cluster.name)],
            f64::from(u8::from(*survives)),
        );
    }
    for (cluster, count) in &totals.colocated {
        sink.gauge(
            "colocated_control_planes",
            "Control-plane machines of a guest that share a host in violation of anti-affinity",
            &[("namespace", &cluster.namespace), ("name", &cluster.name)],
            f64::from(*count),
        );
    }
    for (cluster, count) in &totals.sharing_storage {
        sink.gauge(
            "etcd_disks_sharing_storage",
            "etcd disks of a guest that share a storage host, or a zone whose failure loses \
             quorum; absent if unknown",
            &[("namespace", &cluster.namespace), ("name", &cluster.name)],
            f64::from(*count),
        );
    }
    if let Some(failing) = analyzer.failing_hosts() {
        sink.gauge(
            "hosts_not_survived",
            "Hosts that fail the N+1 check",
            &[],
            f64::from(u32::try_from(failing).unwrap_or(u32::MAX)),
        );
    }
}

/// Counts the control-plane machines that share a host.
fn colocated(cluster: &GuestCluster) -> u32 {
    let status = cluster.status.iter();
    let machines = status.flat_map(|status| &status.control_plane.machines);
    let mut hosts = BTreeMap::<&String, u32>::new();
    for host in machines.filter_map(|machine| machine.host.as_ref()) {
        *hosts.entry(host).or_default() += 1;
    }
    let is_lab = cluster.spec.profile == Profile::Lab;
    let shared = hosts.values().filter(|count| **count > 1 && !is_lab);
    shared.sum()
}

#[derive(Default)]
struct Totals {
    clusters: BTreeMap<String, u32>,
    machines: BTreeMap<String, u32>,
    certificates: BTreeMap<NamespacedName, f64>,
    survives: BTreeMap<NamespacedName, bool>,
    survives_zone: BTreeMap<NamespacedName, bool>,
    colocated: BTreeMap<NamespacedName, u32>,
    sharing_storage: BTreeMap<NamespacedName, i32>,
}

impl Totals {
    fn with(mut self, cluster: &GuestCluster) -> Self {
        let status = cluster.status.clone().unwrap_or_default();
        let ready = ConditionType::Ready.as_str();
        let ready_status = status
            .conditions
            .iter()
            .find(|condition| condition.type_ == ready);
        let ready_status = ready_status.map_or("Unknown", |condition| &condition.status);
        *self.clusters.entry(ready_status.to_owned()).or_default() += 1;
        if let Some(expiry) = &status.control_plane.certificates_expire {
            let expiry = expiry.0.as_duration().as_secs_f64();
            self.certificates
                .insert(NamespacedName::of(cluster), expiry);
        }
        let name = NamespacedName::of(cluster);
        self.colocated.insert(name.clone(), colocated(cluster));
        if let Some(count) = status.control_plane.disks_sharing_storage {
            self.sharing_storage.insert(name.clone(), count);
        }
        if let Some(survives) = status.capacity.survives_host_loss {
            self.survives.insert(name.clone(), survives);
        }
        if let Some(survives) = status.capacity.survives_zone_loss {
            self.survives_zone.insert(name, survives);
        }
        let workers = status.workers.iter().flat_map(|pool| &pool.machines);
        for machine in status.control_plane.machines.iter().chain(workers) {
            *self.machines.entry(machine.phase.clone()).or_default() += 1;
        }
        self
    }
}
