//! Gauges computed from the stores at scrape time.

mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::labels;
use guestcluster_api::spec::Profile;
use guestcluster_planner::facts::inventory::{self, Objects};
use guestcluster_planner::fleet::size::Size;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::metrics::{Metrics, Sink};
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;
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
    let (stores, queue, analyzer) = (stores.clone(), queue.clone(), analyzer.clone());
    metrics.collect(move |sink| {
        let clusters = stores.clusters.all();
        maintenances(sink, &stores);
        totals(sink, &clusters);
        cluster_health(sink, &clusters);
        sizes(sink, &clusters);
        machines(sink, &stores);
        upkeep::gauges(sink, &stores, &clusters);
        crate::controllers::backup::gauges::gauges(sink, &stores);
        if let Some(failing) = analyzer.failing_hosts() {
            let help = "Hosts that fail the N+1 check";
            sink.gauge("hosts_not_survived", help, &[], to_f64(failing));
        }
        let help = "GuestClusters waiting to be reconciled";
        sink.gauge("queue_length", help, &[], to_f64(queue.len()));
    });
}

fn to_f64(count: usize) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

fn maintenances(sink: &mut Sink<'_>, stores: &Stores) {
    for object in stores.maintenances.all() {
        let machines = object.status.iter().flat_map(|status| &status.machines);
        let left = machines.filter(|machine| machine.state.is_on_host());
        sink.gauge(
            "maintenance_machines_left",
            "Guest machines remaining on a host under maintenance",
            &[
                ("host", &object.spec.node_name),
                ("name", &object.name_any()),
            ],
            to_f64(left.count()),
        );
    }
}

fn totals(sink: &mut Sink<'_>, clusters: &[Arc<ResolvedGuest>]) {
    let (mut by_ready, mut by_phase) = (BTreeMap::new(), BTreeMap::new());
    for cluster in clusters {
        let ready = cluster.condition(ConditionType::Ready);
        let reason = ready.map_or("", |condition| &condition.reason);
        let ready = ready.map_or("Unknown", |condition| &condition.status);
        *by_ready.entry(ready).or_insert(0.0) += 1.0;
        let Some(status) = &cluster.status else {
            continue;
        };
        let key = NamespacedName::of(cluster.as_ref());
        let labels = [
            ("namespace", &*key.namespace),
            ("name", &key.name),
            ("version", status.version.as_deref().unwrap_or_default()),
            ("ready", ready),
            ("reason", reason),
        ];
        sink.gauge(
            "cluster_info",
            "Version and Ready condition of a guest",
            &labels,
            1.0,
        );
        let workers = status.workers.iter().flat_map(|pool| &pool.machines);
        for machine in status.control_plane.machines.iter().chain(workers) {
            *by_phase.entry(machine.phase.as_str()).or_insert(0.0) += 1.0;
        }
    }
    for ready in ["True", "False", "Unknown"] {
        let count = by_ready.get(ready).copied().unwrap_or_default();
        let help = "Guest clusters by status of the Ready condition";
        sink.gauge("clusters", help, &[("ready", ready)], count);
    }
    for (phase, count) in by_phase {
        sink.gauge("machines", "Machines by phase", &[("phase", phase)], count);
    }
}

fn cluster_health(sink: &mut Sink<'_>, clusters: &[Arc<ResolvedGuest>]) {
    let mut per_cluster = |name, help, read: fn(&ResolvedGuest) -> Option<f64>| {
        for cluster in clusters {
            if let Some(value) = read(cluster) {
                let key = NamespacedName::of(cluster.as_ref());
                let labels = [("namespace", &*key.namespace), ("name", &*key.name)];
                sink.gauge(name, help, &labels, value);
            }
        }
    };
    per_cluster(
        "certificates_expire_seconds",
        "Earliest expiry of a guest's control-plane certificates, in Unix seconds",
        |cluster| {
            let status = cluster.status.as_ref()?;
            let expiry = status.control_plane.certificates_expire.as_ref()?;
            Some(expiry.0.as_duration().as_secs_f64())
        },
    );
    per_cluster(
        "resume_by_seconds",
        "When a hibernated guest must run again, in Unix seconds; absent for other guests",
        |cluster| {
            let time = cluster.status.as_ref()?.resume_by.as_ref()?;
            Some(time.0.as_duration().as_secs_f64())
        },
    );
    per_cluster(
        "survives_host_loss",
        "Whether a guest's machines can be rescheduled after any one host fails (1 or 0); \
         absent if unknown",
        |cluster| Some(cluster.status.as_ref()?.capacity.survives_host_loss?.into()),
    );
    per_cluster(
        "survives_zone_loss",
        "Whether a guest's machines can be rescheduled after any one zone fails (1 or 0); \
         absent if unknown or not checked",
        |cluster| Some(cluster.status.as_ref()?.capacity.survives_zone_loss?.into()),
    );
    per_cluster(
        "colocated_control_planes",
        "Control-plane machines of a guest that share a host in violation of anti-affinity",
        |cluster| Some(colocated(cluster).into()),
    );
    let help = "1 if a running guest cannot create or replace a machine for lack of a node image; otherwise absent";
    per_cluster("node_image_missing", help, lacks_image);
    per_cluster(
        "etcd_disks_sharing_storage",
        "etcd disks of a guest that share a storage host, or a zone whose failure loses \
         quorum; absent if unknown",
        |cluster| {
            let status = cluster.status.as_ref()?;
            status.control_plane.disks_sharing_storage.map(f64::from)
        },
    );
}

#[allow(clippy::cast_precision_loss, reason = "exact up to 8 PiB")]
fn sizes(sink: &mut Sink<'_>, clusters: &[Arc<ResolvedGuest>]) {
    let mut gauge = |name, help, read: fn(Size) -> u64| {
        for cluster in clusters {
            let key = NamespacedName::of(cluster.as_ref());
            let labels = [
                ("tenant", cluster.tenant()),
                ("namespace", &*key.namespace),
                ("name", &*key.name),
            ];
            sink.gauge(name, help, &labels, read(Size::of(cluster)) as f64);
        }
    };
    gauge(
        "cluster_machines",
        "Machines that a guest should have",
        |size| size.machines,
    );
    gauge("cluster_cpus", "vCPUs of a guest's machines", |size| {
        size.cpus
    });
    gauge(
        "cluster_memory_bytes",
        "Memory of a guest's machines",
        |size| size.memory_bytes,
    );
    gauge(
        "cluster_disk_bytes",
        "Disks of a guest's machines",
        |size| size.disk_bytes,
    );
}

/// A hibernated guest bakes nothing, and resumes without an image.
fn lacks_image(cluster: &ResolvedGuest) -> Option<f64> {
    let status = cluster.status.as_ref()?;
    let type_ = ConditionType::NodeImageAvailable.as_str();
    let is_missing = status
        .conditions
        .iter()
        .any(|c| c.type_ == type_ && c.status == "False");
    (is_missing && status.initialised && !cluster.running.hibernated).then_some(1.0)
}

/// Emits one info series per VM, like kube-state-metrics, for joins with Pod and host metrics.
fn machines(sink: &mut Sink<'_>, stores: &Stores) {
    let zones = stores.hosts.fold(BTreeMap::new(), |mut zones, host| {
        let zone = host.labels().get(labels::ZONE);
        zones.extend(zone.map(|zone| (host.name_any(), zone.clone())));
        zones
    });
    // A namespace at a time, because reading these stores copies their objects.
    let links = stores.namespaces.all().into_iter().flat_map(|namespace| {
        let namespace = &namespace.name_any();
        let mut vms = stores.vms.in_namespace(namespace);
        // Alerts take a machine without a host for one that is down.
        vms.retain(|vm| !vm.annotations().contains_key(labels::HIBERNATED_AT));
        let vmis = stores.vmis.in_namespace(namespace);
        let launchers = stores.launchers.in_namespace(namespace);
        inventory::links(&Objects {
            vms: vms.iter().map(AsRef::as_ref).collect(),
            vmis: vmis.iter().map(AsRef::as_ref).collect(),
            launchers: launchers.iter().map(AsRef::as_ref).collect(),
        })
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

/// Counts the control-plane machines that share a host.
fn colocated(cluster: &ResolvedGuest) -> u32 {
    let status = cluster.status.iter();
    let machines = status.flat_map(|status| &status.control_plane.machines);
    let mut hosts = BTreeMap::<&String, u32>::new();
    for host in machines.filter_map(|machine| machine.host.as_ref()) {
        *hosts.entry(host).or_default() += 1;
    }
    let is_lab = cluster.running.profile == Profile::Lab;
    let shared = hosts.values().filter(|count| **count > 1 && !is_lab);
    shared.sum()
}

#[cfg(test)]
mod tests {
    use guestcluster_api::spec::GuestCluster;
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn reports_status_and_omits_unknown_values() {
        let spec = json!({ "version": "v1.36.3", "image": { "pvc": { "name": "image" } } });
        let mut cluster = GuestCluster::new("a", from_value(spec).unwrap());
        cluster.metadata.namespace = Some("n".to_owned());
        let machine = json!({ "name": "m", "phase": "Ready", "host": "host-1" });
        let status = cluster.status.get_or_insert_default();
        status.control_plane.machines = from_value(json!([machine, machine])).unwrap();
        status.capacity.survives_host_loss = Some(true);
        let no_image = json!({ "type": "NodeImageAvailable", "status": "False", "lastTransitionTime": "2026-01-01T00:00:00Z" });
        (status.initialised, status.conditions) = (true, vec![from_value(no_image).unwrap()]);
        let (metrics, clusters) = (Metrics::new("t"), [Arc::new(cluster.into())]);
        metrics.collect(move |sink| {
            totals(sink, &clusters);
            cluster_health(sink, &clusters);
            sizes(sink, &clusters);
        });
        let text = metrics.encode().unwrap();
        for series in [
            r#"t_clusters{ready="True"} 0"#,
            r#"t_clusters{ready="Unknown"} 1"#,
            r#"t_cluster_info{namespace="n",name="a",version="",ready="Unknown",reason=""} 1"#,
            r#"t_node_image_missing{namespace="n",name="a"} 1"#,
            r#"t_machines{phase="Ready"} 2"#,
            r#"t_cluster_cpus{tenant="n",namespace="n",name="a"} 12"#,
            r#"t_survives_host_loss{namespace="n",name="a"} 1"#,
            r#"t_colocated_control_planes{namespace="n",name="a"} 2"#,
        ] {
            assert!(text.contains(series), "{series} is missing from {text}");
        }
        assert!(!text.contains("survives_zone_loss"), "{text}");
    }
}
