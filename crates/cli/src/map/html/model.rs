//! Groups machines by zone, host and guest, and counts what each guest would keep without a host.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::{self, Role};
use guestcluster_external_apis::core::HostNode;
use kube::ResourceExt;
use serde::Serialize;

use super::capacity::{Capacity, HostCapacity};
use crate::map::rows::Row;

const KUBEVIRT_SCHEDULABLE: &str = "kubevirt.io/schedulable";

/// The input of the template.
#[derive(Serialize)]
pub struct Map<'a> {
    guests: Vec<Guest<'a>>,
    pub hosts: Vec<Host<'a>>,
    zones: BTreeSet<&'a str>,
    capacity_known: bool,
}

#[derive(Serialize)]
struct Guest<'a> {
    name: String,
    rows: Vec<&'a Row>,
}

#[derive(Serialize)]
pub struct Host<'a> {
    name: &'a str,
    zone: &'a str,
    /// Why no VM can start here.
    state: Option<&'static str>,
    pub capacity: HostCapacity<'a>,
    pub impacts: Vec<Impact<'a>>,
    /// Machines of other namespaces or of Cluster API.
    pub hidden_machines: usize,
    pub at_risk: bool,
}

/// What losing one host does to one guest.
#[derive(Serialize)]
pub struct Impact<'a> {
    /// Index into [`Map::guests`].
    guest: usize,
    pub machines: Vec<Machine<'a>>,
    control_plane: Survivors,
    workers: Survivors,
    pub loses_quorum: bool,
}

#[derive(Serialize)]
pub struct Machine<'a> {
    row: &'a Row,
    pub fits_elsewhere: Option<bool>,
}

#[derive(Serialize)]
struct Survivors {
    left: usize,
    total: usize,
}

/// Nodes by name. `None` if listing them is forbidden.
type Nodes<'a> = Option<BTreeMap<&'a str, &'a HostNode>>;

impl<'a> Map<'a> {
    pub fn new(
        rows: &'a [Row],
        nodes: Option<&'a [HostNode]>,
        capacity: Option<&'a Capacity>,
    ) -> Self {
        let by_name = |node: &'a HostNode| Some((node.metadata.name.as_deref()?, node));
        let nodes: Nodes<'a> = nodes.map(|nodes| nodes.iter().filter_map(by_name).collect());
        let mut guests = BTreeMap::<_, Vec<_>>::new();
        for row in rows {
            guests
                .entry(format!("{}/{}", row.namespace, row.guest))
                .or_default()
                .push(row);
        }
        let guests: Vec<_> = guests
            .into_iter()
            .map(|(name, rows)| Guest { name, rows })
            .collect();
        let mut names: Vec<_> = rows.iter().filter_map(|row| row.host.as_deref()).collect();
        names.extend(nodes.iter().flat_map(BTreeMap::keys).copied());
        // Sorts host-9 before host-10.
        names.sort_by_key(|&name| (name.trim_end_matches(char::is_numeric), name.len(), name));
        names.dedup();
        let hosts: Vec<_> = names
            .into_iter()
            .map(|name| Host::new(name, &nodes, &guests, capacity))
            .collect();
        Self {
            zones: hosts.iter().map(|host| host.zone).collect(),
            guests,
            hosts,
            capacity_known: capacity.is_some(),
        }
    }
}

impl<'a> Host<'a> {
    fn new(
        name: &'a str,
        nodes: &Nodes<'a>,
        guests: &[Guest<'a>],
        capacity: Option<&'a Capacity>,
    ) -> Self {
        let capacity = capacity
            .and_then(|capacity| capacity.of(name))
            .unwrap_or_default();
        let (mut impacts, mut hidden) = (Vec::new(), capacity.machines.clone());
        for (index, guest) in guests.iter().enumerate() {
            let mut machines = Vec::new();
            for &row in guest
                .rows
                .iter()
                .filter(|row| row.host.as_deref() == Some(name))
            {
                let id = format!("{}/{}", row.namespace, row.machine);
                hidden.remove(id.as_str());
                machines.push(Machine {
                    row,
                    fits_elsewhere: capacity.fits_elsewhere(&id),
                });
            }
            if machines.is_empty() {
                continue;
            }
            let control_plane = guest.survivors(Role::ControlPlane, name, nodes);
            let has_member = machines
                .iter()
                .any(|machine| machine.row.role == Role::ControlPlane.as_str());
            impacts.push(Impact {
                guest: index,
                machines,
                loses_quorum: has_member && control_plane.left * 2 <= control_plane.total,
                control_plane,
                workers: guest.survivors(Role::Worker, name, nodes),
            });
        }
        let node = nodes.as_ref().and_then(|nodes| nodes.get(name).copied());
        Self {
            name,
            zone: node.map_or("Unknown zone", |node| {
                node.labels()
                    .get(labels::ZONE)
                    .map_or("No zone", String::as_str)
            }),
            state: nodes.as_ref().and_then(|_| state(node)),
            at_risk: capacity.fits == Some(false)
                || impacts.iter().any(|impact| impact.loses_quorum),
            hidden_machines: hidden.len(),
            capacity,
            impacts,
        }
    }
}

fn state(node: Option<&HostNode>) -> Option<&'static str> {
    match node {
        None => Some("deleted"),
        Some(node) if !node.is_ready() => Some("NotReady"),
        Some(node) if node.spec.unschedulable => Some("cordoned"),
        Some(node) => {
            let label = node.labels().get(KUBEVIRT_SCHEDULABLE);
            label
                .is_none_or(|value| value != "true")
                .then_some("takes no VMs")
        }
    }
}

impl Guest<'_> {
    /// Machines that are already down do not count as survivors.
    fn survivors(&self, role: Role, lost: &str, nodes: &Nodes<'_>) -> Survivors {
        let is_ready = |host: &str| {
            nodes
                .as_ref()
                .is_none_or(|nodes| nodes.get(host).is_some_and(|node| node.is_ready()))
        };
        let all = self.rows.iter().filter(|row| row.role == role.as_str());
        let running = all
            .clone()
            .filter(|row| row.instance.as_deref() == Some("Running"));
        Survivors {
            left: running
                .filter_map(|row| row.host.as_deref())
                .filter(|host| *host != lost && is_ready(host))
                .count(),
            total: all.count(),
        }
    }
}
