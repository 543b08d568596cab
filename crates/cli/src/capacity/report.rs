//! The result of `capacity`.

use std::fmt;
use std::ops::Sub;

use guestcluster_api::labels;
use guestcluster_capacity::resource::{CPU, HUGEPAGES, MEMORY};
use guestcluster_capacity::{Quantity, Requests, Rounding, amount};
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::fleet::headroom;
use guestcluster_planner::fleet::headroom::Headroom;
use guestcluster_planner::manifests::allocatable::allocatable;
use guestcluster_planner::model::desired::{self, Desired};
use guestcluster_planner::model::n_plus_one::Feasibility;
use serde::Serialize;

use crate::columns::align;
use crate::output::section;

#[derive(Default, Serialize)]
pub struct Report {
    /// `None` if they are not readable.
    pub hosts: Option<Vec<Host>>,
    pub guests: Vec<Guest>,
    pub notes: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Host {
    name: String,
    zone: Option<String>,
    state: &'static str,
    machines: usize,
    allocatable: Resources,
    other_pods: Resources,
    launchers: Resources,
    free: Resources,
    /// Whether all machines fit without this host.
    n_plus_one: Option<bool>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Guest {
    namespace: String,
    name: String,
    pools: Vec<Pool>,
    headroom: Option<Headroom>,
    n_plus_one_headroom: Option<Headroom>,
}

/// Amounts are per machine.
#[derive(Serialize)]
struct Pool {
    name: String,
    replicas: u32,
    launcher: Resources,
    overhead: Resources,
    vm: Resources,
    reserved: Resources,
    allocatable: Resources,
}

/// Memory includes huge pages.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
struct Resources {
    cpu_millis: i128,
    memory_bytes: i128,
}

impl Resources {
    const fn new(cpu: Quantity, memory: Quantity) -> Self {
        Self {
            cpu_millis: cpu.milli(),
            memory_bytes: memory.ceil(),
        }
    }

    fn of(requests: &Requests) -> Self {
        let pages = requests
            .iter()
            .filter(|(name, _)| name.starts_with(HUGEPAGES));
        Self::new(
            requests.of(CPU),
            pages.fold(requests.of(MEMORY), |sum, (_, bytes)| sum + bytes),
        )
    }
}

impl Sub for Resources {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            cpu_millis: self.cpu_millis - other.cpu_millis,
            memory_bytes: self.memory_bytes - other.memory_bytes,
        }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |name, milli| amount(name, Quantity::from_milli(milli), Rounding::Down);
        write!(
            f,
            "{}/{}",
            text(CPU, self.cpu_millis),
            text(MEMORY, self.memory_bytes * 1000)
        )
    }
}

pub fn hosts(snapshot: &Snapshot) -> Vec<Host> {
    let analysis = n_plus_one::analyze(&snapshot.fleet, &snapshot.hosts, &snapshot.usage);
    let row = |host: &guestcluster_capacity::Host| {
        let machines = snapshot
            .fleet
            .machines
            .iter()
            .filter(|machine| machine.hosts.contains(&host.name));
        let launchers = Resources::of(
            &machines
                .clone()
                .flat_map(|machine| machine.requests.iter())
                .collect(),
        );
        let allocatable = Resources::of(&host.allocatable.clone().into_iter().collect());
        let free = Resources::of(&snapshot.usage.free(host));
        Host {
            name: host.name.clone(),
            zone: host.labels.get(labels::ZONE).cloned(),
            state: match (host.ready, host.unschedulable) {
                (false, _) => "NotReady",
                (true, true) => "Cordoned",
                (true, false) => "Ready",
            },
            machines: machines.count(),
            allocatable,
            other_pods: allocatable - launchers - free,
            launchers,
            free,
            n_plus_one: analysis
                .hosts
                .get(&host.name)
                .and_then(|result| match result {
                    Feasibility::Fits => Some(true),
                    Feasibility::Short { .. } => Some(false),
                    Feasibility::Inconclusive | Feasibility::NotAnalyzed => None,
                }),
        }
    };
    snapshot.hosts.iter().map(row).collect()
}

impl Guest {
    pub fn new(desired: &Desired, snapshot: Option<&Snapshot>) -> Self {
        let headroom = |failure| {
            snapshot.map(|s| headroom::headroom(&s.fleet, desired, failure, &s.hosts, &s.usage))
        };
        Self {
            namespace: desired.identity.namespace.clone(),
            name: desired.identity.name.clone(),
            pools: desired
                .pools
                .iter()
                .map(|pool| Pool::new(desired, pool))
                .collect(),
            headroom: headroom(None),
            n_plus_one_headroom: headroom(Some(desired.capacity_scope)),
        }
    }

    fn headroom_text(&self) -> String {
        let results = [
            (&self.n_plus_one_headroom, "with N+1"),
            (&self.headroom, "without N+1"),
        ];
        let lines = results.into_iter().filter_map(|(headroom, mode)| {
            let Headroom { guests, limited_by } = headroom.as_ref()?;
            Some(match limited_by {
                Some(cause) => format!("{guests} {mode}\nLimit: {cause}"),
                None => format!("at least {guests} {mode}"),
            })
        });
        section(
            &format!(
                "Additional guests like {}/{} that fit",
                self.namespace, self.name
            ),
            &lines.collect::<Vec<_>>(),
        )
    }
}

impl Pool {
    fn new(desired: &Desired, pool: &desired::Pool) -> Self {
        let cpus = Quantity::units(pool.size().cpus.into());
        let (launcher, vm) = (
            Resources::of(&pool.requests()),
            Resources::new(cpus, pool.memory()),
        );
        let allocatable = Resources::of(&allocatable(desired, pool));
        Self {
            name: pool.name.clone(),
            replicas: pool.replicas,
            launcher,
            overhead: launcher
                - Resources::new(pool.overcommitted_cpu().unwrap_or(cpus), pool.memory()),
            vm,
            reserved: vm - allocatable,
            allocatable,
        }
    }
}

impl Report {
    pub fn text(&self) -> String {
        let hosts = self.hosts.iter().flatten().map(|h| {
            let result = h
                .n_plus_one
                .map_or("?", |passes| if passes { "passes" } else { "FAILS" });
            let zone = h.zone.as_deref().unwrap_or("-");
            cells(&[
                &h.name,
                &zone,
                &h.state,
                &h.machines,
                &h.allocatable,
                &h.other_pods,
                &h.launchers,
                &h.free,
                &result,
            ])
        });
        let pools = self.guests.iter().flat_map(|guest| {
            let name = format!("{}/{}", guest.namespace, guest.name);
            guest.pools.iter().map(move |p| {
                cells(&[
                    &name,
                    &p.name,
                    &p.replicas,
                    &p.launcher,
                    &p.overhead,
                    &p.vm,
                    &p.reserved,
                    &p.allocatable,
                ])
            })
        });
        let parts = [
            table(
                "Hosts",
                "HOST ZONE STATE MACHINES ALLOCATABLE OTHER-PODS LAUNCHERS FREE N+1",
                hosts.collect(),
            ),
            table(
                "Each machine",
                "GUEST POOL REPLICAS LAUNCHER OVERHEAD VM RESERVED ALLOCATABLE",
                pools.collect(),
            ),
            self.guests.iter().map(Guest::headroom_text).collect(),
            section("Notes", &self.notes),
        ];
        parts.concat().trim_start().to_owned()
    }
}

fn cells(values: &[&dyn fmt::Display]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

fn table(title: &str, header: &str, mut rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    rows.insert(0, header.split(' ').map(str::to_owned).collect());
    format!("\n{title} (CPUs/memory):\n{}", align(&rows))
}
