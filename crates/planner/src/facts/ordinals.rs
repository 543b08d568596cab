//! Allocates machine names without reusing one that the guest knows of.
//!
//! A name is reserved in status, in phase `Wanted`, before the machine's first object is created.
//! The phase advances as soon as an object is observed, and a machine is removed only after that.
//! Status also keeps each pool's highest ordinal, which never decreases.

use std::collections::BTreeMap;

use guestcluster_api::names;
use guestcluster_api::status::GuestClusterStatus;

use super::machines::{MachineView, Phase, recorded};
use crate::model::observed::Observed;

/// Guest administrators can name Nodes and etcd members freely. Higher ordinals are ignored, as
/// they could overflow the counter or the name length.
const MAX_ORDINAL: u32 = 99_999;

/// The sources of used machine names.
#[derive(Clone, Copy, Debug)]
pub struct Ordinals<'a> {
    /// Name of the cluster.
    pub cluster: &'a str,
    /// The snapshot.
    pub observed: &'a Observed,
    /// The last status.
    pub previous: &'a GuestClusterStatus,
    /// The machines in the snapshot.
    pub machines: &'a BTreeMap<String, MachineView<'a>>,
}

impl Ordinals<'_> {
    /// Returns the highest ordinal that `pool` has used or reserved.
    pub fn last(&self, pool: &str) -> u32 {
        let ordinal = |name: &String| names::ordinal(self.cluster, pool, name);
        let recorded = last_recorded(self.previous, pool);
        let machines = self.machines.keys().chain(recorded_names(self.previous));
        // A retained PVC would conflict with a new disk of the same name.
        let replaced = self.previous.restore.iter().flat_map(|restore| {
            (restore.replaced_machines.iter())
                .chain(&restore.first_machine)
                .chain(&restore.discarded_machines)
        });
        let used = machines
            .chain(&self.observed.retained)
            .chain(replaced)
            .filter_map(ordinal);
        let in_guest = self.in_guest().filter_map(ordinal);
        let in_guest = in_guest.filter(|ordinal| *ordinal <= MAX_ORDINAL);
        used.chain(in_guest)
            .chain([recorded])
            .chain(
                self.previous
                    .restore
                    .as_ref()
                    .map(|restore| restore.request.last_ordinal),
            )
            .max()
            .unwrap_or_default()
    }

    /// Returns the reserved but unused names of `pool`, in order.
    pub fn reserved(&self, pool: &str) -> Vec<String> {
        let is_unused = |name: &&String| {
            !self.machines.contains_key(*name) && !self.in_guest().any(|used| used == *name)
        };
        let reserved = recorded(self.previous)
            .filter(|machine| machine.phase == Phase::Wanted.as_str())
            .map(|machine| &machine.name)
            .filter(is_unused);
        let mut names: Vec<(u32, &String)> = reserved
            .filter_map(|name| Some((names::ordinal(self.cluster, pool, name)?, name)))
            .collect();
        names.sort_unstable();
        names.into_iter().map(|(_, name)| name.clone()).collect()
    }

    fn in_guest(&self) -> impl Iterator<Item = &String> {
        let guest = self.observed.guest.known().into_iter();
        let etcd = self.observed.etcd.known().into_iter();
        let members = etcd
            .flat_map(|etcd| &etcd.members)
            .map(|member| &member.name);
        guest.flat_map(|guest| guest.nodes.keys()).chain(members)
    }
}

fn recorded_names(previous: &GuestClusterStatus) -> impl Iterator<Item = &String> {
    recorded(previous).map(|machine| &machine.name)
}

fn last_recorded(status: &GuestClusterStatus, pool: &str) -> u32 {
    if pool == names::CONTROL_PLANE_POOL {
        return status.control_plane.last_ordinal;
    }
    let pool = status.workers.iter().find(|p| p.name == pool);
    pool.map_or(0, |p| p.last_ordinal)
}
