//! Builds the rows of `map`.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::facts::inventory::{Link, State};
use kube::ResourceExt;
use serde::Serialize;

use super::SortBy;

/// One machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub tenant: String,
    pub namespace: String,
    pub guest: String,
    pub machine: String,
    pub role: String,
    pub pool: String,
    pub vm: Option<String>,
    /// Phase of the VMI.
    pub instance: Option<String>,
    pub pod: Option<String>,
    pub host: Option<String>,
    pub zone: Option<String>,
    /// Whether Nodes were readable. If so, a missing `zone` means that the host has none.
    pub zone_known: bool,
    pub notes: Vec<String>,
}

/// Builds one row per machine. `hosts` is `None` if listing Nodes is forbidden.
pub fn rows(links: &[Link], hosts: Option<&[HostNode]>, by: SortBy) -> Vec<Row> {
    let hosts: Option<BTreeMap<_, _>> =
        hosts.map(|hosts| hosts.iter().map(|host| (host.name_any(), host)).collect());
    let mut rows: Vec<Row> = links
        .iter()
        .map(|link| row(link, notes(link, links, hosts.as_ref()), hosts.as_ref()))
        .collect();
    rows.sort_by_cached_key(|row| {
        // Comparing length first sorts a pool's names by ordinal.
        let guest = [
            &row.tenant,
            &row.namespace,
            &row.guest,
            &row.role,
            &row.pool,
        ]
        .map(String::clone);
        let machine = (row.machine.len(), row.machine.clone());
        let host = (by == SortBy::Host).then(|| (row.host.is_none(), row.host.clone()));
        (host, guest, machine)
    });
    rows
}

fn row(link: &Link, notes: Vec<String>, hosts: Option<&BTreeMap<String, &HostNode>>) -> Row {
    let host = hosts.zip(link.host.as_ref());
    let host = host.and_then(|(hosts, name)| hosts.get(name));
    Row {
        tenant: link.tenant.clone(),
        namespace: link.namespace.clone(),
        guest: link.cluster.clone(),
        machine: link.machine.clone(),
        role: link.role.clone(),
        pool: link.pool.clone(),
        vm: link.vm.clone(),
        instance: link.vmi.clone(),
        pod: link.pod.clone(),
        host: link.host.clone(),
        zone: host.and_then(|host| host.labels().get(labels::ZONE).cloned()),
        zone_known: hosts.is_some(),
        notes,
    }
}

/// Lists anomalies of a machine and its host.
fn notes(link: &Link, all: &[Link], hosts: Option<&BTreeMap<String, &HostNode>>) -> Vec<String> {
    let mut notes = Vec::new();
    match &link.state {
        State::Off => notes.push("off".to_owned()),
        State::Pending => notes.push("no host".to_owned()),
        State::MigratingTo(host) => notes.push(format!("migrates to {host}")),
        State::Running => {}
    }
    if link.vm.is_none() {
        notes.push("its VM is gone".to_owned());
    }
    let colocated: Vec<&str> = all
        .iter()
        .filter(|other| shares_host(link, other))
        .map(|other| other.machine.as_str())
        .collect();
    if !colocated.is_empty() {
        notes.push(format!("shares its host with {}", colocated.join(", ")));
    }
    if let (Some(host), Some(hosts)) = (&link.host, hosts) {
        notes.extend(host_notes(hosts.get(host).copied()).map(str::to_owned));
    }
    notes
}

/// Returns true for two control-plane machines of one guest on the same host.
fn shares_host(link: &Link, other: &Link) -> bool {
    let is_control_plane = |link: &Link| link.role == Role::ControlPlane.as_str();
    link.machine != other.machine
        && link.host.is_some()
        && link.host == other.host
        && (&link.namespace, &link.cluster) == (&other.namespace, &other.cluster)
        && is_control_plane(link)
        && is_control_plane(other)
}

fn host_notes(host: Option<&HostNode>) -> impl Iterator<Item = &'static str> {
    [
        host.is_none().then_some("its host is gone"),
        host.is_some_and(|host| host.spec.unschedulable)
            .then_some("host is cordoned"),
        host.is_some_and(|host| !host.is_ready())
            .then_some("host is NotReady"),
    ]
    .into_iter()
    .flatten()
}
