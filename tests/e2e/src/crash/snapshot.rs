//! Snapshots a cluster's infrastructure and guest state, independent of its name and of the
//! ordinals that earlier operations used.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::{labels, names};
use guestcluster_external_apis::kubevirt::MigrationPolicy;
use guestcluster_fake_guest::world::World;
use kube::api::ListParams;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, ResourceExt};
use serde_json::Value;

use crate::cluster::Cluster;

/// The kinds to list, and the fields to record for each.
const KINDS: [(&str, &str, &str, &[&str]); 9] = [
    ("kubevirt.io", "v1", "VirtualMachine", &["/status/ready"]),
    (
        "kubevirt.io",
        "v1",
        "VirtualMachineInstance",
        &["/status/phase"],
    ),
    (
        "cdi.kubevirt.io",
        "v1beta1",
        "DataVolume",
        &["/status/phase"],
    ),
    ("", "v1", "PersistentVolumeClaim", &["/status/phase"]),
    ("", "v1", "Secret", &[]),
    ("", "v1", "Service", &[]),
    ("", "v1", "Pod", &["/status/phase"]),
    ("discovery.k8s.io", "v1", "EndpointSlice", &[]),
    ("rbac.authorization.k8s.io", "v1", "Role", &[]),
];

/// Name prefix of golden images.
const GOLDEN: &str = "guest-image-";

/// One line per object. Duplicates are numbered.
pub type Snapshot = BTreeSet<String>;

/// Machine names by pool and ordinal.
pub type Machines = BTreeMap<String, BTreeMap<u32, String>>;

/// Takes a snapshot after an operation that began with the machines `before`.
pub async fn snapshot(
    cluster: &Cluster<'_>,
    world: &GuestState,
    before: &Machines,
) -> anyhow::Result<Snapshot> {
    let ranks = ranks(before, &machines(cluster).await?);
    let mut raw: Vec<String> = world.0.clone();
    for (group, version, kind, fields) in KINDS {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        let api = Api::<DynamicObject>::namespaced_with(
            cluster.env.client(),
            cluster.namespace,
            &resource,
        );
        let objects = api.list(&ListParams::default()).await?.items;
        let lines = objects
            .iter()
            .filter_map(|object| line(cluster.name, kind, object, fields));
        raw.extend(lines);
    }
    raw.extend(policy(cluster).await?);
    raw.extend(conditions(cluster).await?);
    let mut lines = Snapshot::new();
    for line in raw {
        let line = normalize(&line, cluster.name, &ranks);
        let copies = (1..).map(|n| {
            if n == 1 {
                line.clone()
            } else {
                format!("{line} (no. {n})")
            }
        });
        for copy in copies {
            if lines.insert(copy) {
                break;
            }
        }
    }
    Ok(lines)
}

/// Describes an object of the cluster. Matches by name, because an orphan may have lost its label.
fn line(cluster: &str, kind: &str, object: &DynamicObject, fields: &[&str]) -> Option<String> {
    let name = object.name_any();
    let is_slice_of_controller = kind == "EndpointSlice"
        && object.labels().get(labels::MACHINE) != object.metadata.name.as_ref();
    let name = match name.strip_prefix("virt-launcher-") {
        // Strip the random suffix.
        Some(launcher) => launcher.rsplit_once('-')?.0.to_owned(),
        None => name,
    };
    let is_ours = name.starts_with(&format!("{cluster}-")) || name.starts_with(GOLDEN);
    if !is_ours || is_slice_of_controller {
        return None;
    }
    let values = fields.iter().map(|field| {
        let value = object.data.pointer(field).unwrap_or(&Value::Null);
        format!(" {value}")
    });
    let scrubbed = object.annotations().get(labels::SCRUBBED);
    let markers = [
        scrubbed.map(|value| format!(" scrubbed={value}")),
        object
            .labels()
            .get(labels::ENDPOINT)
            .map(|value| format!(" endpoint={value}")),
        object
            .labels()
            .get(labels::TEMPLATE_HASH)
            .map(|hash| format!(" template={hash}")),
        object
            .metadata
            .deletion_timestamp
            .as_ref()
            .map(|_| " terminating".to_owned()),
    ];
    let words = values.chain(markers.into_iter().flatten());
    Some(
        [format!("{kind} {name}")]
            .into_iter()
            .chain(words)
            .collect(),
    )
}

/// Looks up the cluster-scoped MigrationPolicy.
async fn policy(cluster: &Cluster<'_>) -> anyhow::Result<Option<String>> {
    let api = Api::<MigrationPolicy>::all(cluster.env.client());
    let name = names::migration_policy(cluster.namespace, cluster.name);
    let policy = api.get_opt(&name).await?;
    Ok(policy.map(|_| "MigrationPolicy of the cluster".to_owned()))
}

async fn conditions(cluster: &Cluster<'_>) -> anyhow::Result<Vec<String>> {
    let api = Api::<guestcluster_api::spec::GuestCluster>::namespaced(
        cluster.env.client(),
        cluster.namespace,
    );
    let status = api
        .get_opt(cluster.name)
        .await?
        .and_then(|found| found.status);
    let conditions = status.unwrap_or_default().conditions;
    Ok(conditions
        .iter()
        .map(|c| format!("condition {}={}", c.type_, c.status))
        .collect())
}

/// Lists the machines that have a VM.
pub async fn machines(cluster: &Cluster<'_>) -> anyhow::Result<Machines> {
    let mut pools = Machines::new();
    for (name, vm) in cluster.vms().await? {
        let pool = vm.labels().get(labels::POOL).cloned().unwrap_or_default();
        if let Some(ordinal) = names::ordinal(cluster.name, &pool, &name) {
            pools.entry(pool).or_default().insert(ordinal, name);
        }
    }
    Ok(pools)
}

/// Renumbers the machines that a pool has kept from 1. A new one keeps its distance from the pool's
/// last ordinal, which shows every machine that was made on the way.
fn ranks(before: &Machines, after: &Machines) -> BTreeMap<String, String> {
    let mut ranks = BTreeMap::new();
    for (pool, machines) in after {
        let last = before.get(pool).and_then(|old| old.keys().next_back());
        for (index, (ordinal, name)) in machines.iter().enumerate() {
            let rank = match ordinal.saturating_sub(last.copied().unwrap_or_default()) {
                0 => format!("<{pool} {}>", index + 1),
                distance => format!("<new {pool} {distance}>"),
            };
            ranks.insert(name.clone(), rank);
        }
    }
    ranks
}

/// Replaces machine names with their ranks, and the cluster's name with a placeholder.
fn normalize(line: &str, cluster: &str, ranks: &BTreeMap<String, String>) -> String {
    let words = line.split(' ').map(|word| {
        for (name, rank) in ranks {
            let rest = word.strip_prefix(name.as_str());
            if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('-')) {
                return format!("{rank}{rest}");
            }
        }
        match word.strip_prefix(cluster) {
            Some(rest) if rest.starts_with('-') => format!("<cluster>{rest}"),
            _ => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// The etcd members and Nodes of a fake guest.
#[derive(Clone, Debug, Default)]
pub struct GuestState(Vec<String>);

impl GuestState {
    /// Reads the guest that a cluster's machines belong to.
    pub fn capture(world: &World, namespace: &str, cluster: &str) -> Self {
        let prefix = format!("{cluster}-");
        let own = |key: &&(String, String)| key.0 == namespace && key.1.starts_with(&prefix);
        let runs = world.running.iter().filter(|(key, _)| own(key));
        let guests: BTreeSet<u64> = runs
            .filter_map(|(_, run)| world.disks.get(&run.disk)?.guest)
            .collect();
        let mut lines = Vec::new();
        for guest in guests.iter().filter_map(|id| world.guests.get(id)) {
            lines.push(format!(
                "guest with a leader: {}",
                guest.etcd.leader.is_some()
            ));
            for member in &guest.etcd.members {
                lines.push(format!(
                    "member {} learner={}",
                    member.machine, member.learner
                ));
            }
            for name in guest.nodes() {
                let node = guest.objects.get(&format!("/api/v1/nodes/{name}"));
                let node = node.cloned().unwrap_or_default();
                let drained = &node["spec"]["unschedulable"] == true;
                let ready = &node["status"]["conditions"][0]["status"];
                lines.push(format!("Node {name} ready={ready} cordoned={drained}"));
            }
        }
        Self(lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is compared of an operation that began and ended with these ordinals.
    fn outcome(before: &[u32], after: &[u32]) -> Snapshot {
        let [before, after] = [before, after].map(|ordinals| {
            let names = ordinals.iter().map(|n| (*n, format!("c1-cp-{n}")));
            Machines::from([("cp".to_owned(), names.collect())])
        });
        let ranks = ranks(&before, &after);
        let names = after["cp"].values();
        names.map(|name| normalize(name, "c1", &ranks)).collect()
    }

    #[test]
    fn a_needless_replacement_differs_from_the_baseline() {
        let baseline = outcome(&[1, 2, 3], &[1, 2, 4]);
        assert_eq!(outcome(&[4, 7, 9], &[4, 9, 10]), baseline);
        assert_ne!(outcome(&[1, 2, 3], &[1, 4, 5]), baseline, "of a bystander");
        assert_ne!(
            outcome(&[1, 2, 3], &[1, 2, 5]),
            baseline,
            "of the replacement"
        );
        assert_ne!(
            outcome(&[], &[2]),
            outcome(&[], &[1]),
            "of the first machine"
        );
    }

    #[test]
    fn ranks_machines_but_not_orphans() {
        let ranks = BTreeMap::from([("c1-cp-4".to_owned(), "<cp 1>".to_owned())]);
        assert_eq!(
            normalize("Secret c1-cp-4-user-data", "c1", &ranks),
            "Secret <cp 1>-user-data"
        );
        assert_eq!(
            normalize("Secret c1-cp-40-user-data", "c1", &ranks),
            "Secret <cluster>-cp-40-user-data"
        );
        assert_eq!(
            normalize("Secret c1-ca", "c1", &ranks),
            "Secret <cluster>-ca"
        );
    }
}
