//! The StorageSpread condition: whether several etcd disks share a host or zone.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{labels, names};
use guestcluster_capacity::Host;
use guestcluster_placement::{Domain, EtcdDisk, SharedDomain, Spread, disk_spread};

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::model::desired::Desired;
use crate::model::observed::{Meta, Observed};

/// Set on every KubeVirt host. The value is ignored, as it is `false` during temporary outages.
const SCHEDULABLE_LABEL: &str = "kubevirt.io/schedulable";

pub(super) fn spread(facts: &Facts<'_>) -> Verdict {
    let (desired, observed) = (facts.desired, facts.observed);
    let disks = disks(observed);
    if observed.volumes.is_none() {
        let message = "Cannot check the spread of etcd disks: PersistentVolumes have not been listed. If \
             this persists, check the operator's RBAC";
        return unknown(Reason::StorageUnknown, message);
    }
    match (disks.len(), members(desired, &disks)) {
        (0, _) => return unknown(Reason::Pending, "No etcd disk is bound yet"),
        (1, 1) => {
            let message = "etcd has only one disk";
            return yes(Reason::DisksSpread, message);
        }
        _ => {}
    }
    match evaluate(desired, observed, &disks) {
        Spread::Apart => yes(
            Reason::DisksSpread,
            "etcd disks are spread as far as hosts and zones allow",
        ),
        Spread::Unknown => unknown(
            Reason::StorageUnknown,
            "Cannot check the spread of etcd disks: not every PersistentVolume has a node affinity",
        ),
        Spread::Shared(groups) => {
            let host = groups.iter().any(|f| matches!(f.domain, Domain::Host(_)));
            let reason = if host {
                Reason::StorageHostShared
            } else {
                Reason::StorageZoneShared
            };
            no(reason, shared_message(&groups))
        }
    }
}

/// Counts the disks that share a failure domain. Keeps the previous value until volumes are listed.
pub(crate) fn sharing(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<i32> {
    if observed.volumes.is_none() {
        return previous.control_plane.disks_sharing_storage;
    }
    let disks = disks(observed);
    let count = match evaluate(desired, observed, &disks) {
        Spread::Unknown => return None,
        Spread::Apart => 0,
        Spread::Shared(groups) => groups.iter().map(|group| group.disks.len()).sum(),
    };
    (!disks.is_empty()).then(|| i32::try_from(count).unwrap_or(i32::MAX))
}

fn evaluate<'a>(desired: &Desired, observed: &'a Observed, disks: &[EtcdDisk<'a>]) -> Spread<'a> {
    let hosts = &*observed.infra.hosts;
    let pool = desired.pool(names::CONTROL_PLANE_POOL);
    let may_run = |host: &&Host| {
        let mut selector = pool.iter().flat_map(|p| &p.requirements.node_selector);
        host.labels.contains_key(SCHEDULABLE_LABEL)
            && selector.all(|(k, v)| host.labels.get(k) == Some(v))
    };
    let eligible = hosts.iter().filter(may_run);
    let zones: BTreeSet<&str> = eligible
        .filter_map(|host| Some(host.labels.get(labels::ZONE)?.as_str()))
        .collect();
    let members = members(desired, disks);
    disk_spread(disks, members, &zones, hosts, labels::ZONE)
}

/// Returns the eventual number of etcd members.
fn members(desired: &Desired, disks: &[EtcdDisk<'_>]) -> usize {
    let size = usize::try_from(desired.control_plane_size()).unwrap_or(usize::MAX);
    size.max(disks.len())
}

/// Returns the bound disks that hold etcd data.
fn disks(observed: &Observed) -> Vec<EtcdDisk<'_>> {
    let holds_etcd = |name: &str, meta: &Meta| {
        let of_control_plane = meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL);
        let machine = meta.machine.as_deref().filter(|_| of_control_plane);
        machine.is_some_and(|machine| name == etcd_pvc(observed, machine))
    };
    // Match PVCs by name: they are named after their DataVolume, but may lack its labels.
    let disks = observed.disks.iter();
    let disks = disks.filter(|(name, disk)| !disk.meta.deleting && holds_etcd(name, &disk.meta));
    disks
        .filter_map(|(pvc, _)| {
            let volume = observed.volumes.as_ref()?.get(pvc)?;
            Some(EtcdDisk {
                claim: pvc,
                volume: &volume.name,
                affinity: volume.affinity.as_ref(),
            })
        })
        .collect()
}

/// Returns the machine's etcd disk if it has one, and otherwise its root disk.
fn etcd_pvc(observed: &Observed, machine: &str) -> String {
    let own = names::etcd_disk(machine);
    if observed.disks.contains_key(&own) || observed.claims.contains_key(&own) {
        own
    } else {
        names::root_disk(machine)
    }
}

fn shared_message(groups: &[SharedDomain<'_>]) -> String {
    let parts = groups.iter().map(|group| {
        let disks = group.disks.iter();
        let disks = disks.map(|disk| format!("{} (volume {})", disk.claim, disk.volume));
        let (domain, loss) = match group.domain {
            Domain::Host(host) => (format!("host {host}"), "all of them"),
            Domain::Zone(zone) => (format!("zone {zone}"), "etcd quorum"),
        };
        format!(
            "PVCs {} are accessible only from {domain}, whose failure would lose {loss}",
            disks.collect::<Vec<_>>().join(" and ")
        )
    });
    format!(
        "{}. Set spec.controlPlane.machine.etcdDisk.storageClassName to a StorageClass that \
         spreads or replicates volumes, which rolls out the control plane. Do not delete disks \
         manually",
        parts.collect::<Vec<_>>().join("; ")
    )
}
