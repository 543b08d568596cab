//! Free capacity and N+1 results by host. Both cover all namespaces.

use std::collections::BTreeSet;

use guestcluster_capacity::{Host, Rounding, Usage, amount, resource};
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::model::n_plus_one::{Analysis, Feasibility, Fleet, shortfall_message};
use serde::Serialize;

pub struct Capacity {
    fleet: Fleet,
    hosts: Vec<Host>,
    usage: Usage,
    analysis: Analysis,
}

/// The default means unknown. Machines are named `namespace/name`.
#[derive(Default, Serialize)]
pub struct HostCapacity<'a> {
    bars: Vec<Bar>,
    /// Whether all machines fit without this host.
    pub fits: Option<bool>,
    shortfall: Option<String>,
    #[serde(skip)]
    pub machines: BTreeSet<&'a str>,
    unplaced: &'a [String],
}

#[derive(Serialize)]
struct Bar {
    label: &'static str,
    free: String,
    allocatable: String,
    percent_used: i128,
}

impl Capacity {
    pub fn new(fleet: Fleet, hosts: Vec<Host>, usage: Usage) -> Self {
        let analysis = n_plus_one::analyze(&fleet, &hosts, &usage);
        Self {
            fleet,
            hosts,
            usage,
            analysis,
        }
    }

    pub fn of(&self, name: &str) -> Option<HostCapacity<'_>> {
        let host = self.hosts.iter().find(|host| host.name == name)?;
        let machines = self
            .fleet
            .machines
            .iter()
            .filter(|machine| machine.hosts.contains(&host.name));
        let mut capacity = HostCapacity {
            bars: [("CPU", resource::CPU), ("Memory", resource::MEMORY)]
                .into_iter()
                .filter_map(|(label, resource)| self.bar(host, label, resource))
                .collect(),
            machines: machines.map(|machine| &*machine.name).collect(),
            ..HostCapacity::default()
        };
        match self.analysis.hosts.get(name)? {
            Feasibility::Fits => capacity.fits = Some(true),
            Feasibility::Short {
                unplaced,
                why,
                recommendation,
            } => {
                capacity.fits = Some(false);
                capacity.shortfall = Some(shortfall_message(
                    name,
                    unplaced,
                    why,
                    recommendation.as_deref(),
                ));
                capacity.unplaced = unplaced;
            }
            Feasibility::Inconclusive | Feasibility::NotAnalyzed => {}
        }
        Some(capacity)
    }

    fn bar(&self, host: &Host, label: &'static str, resource: &str) -> Option<Bar> {
        let allocatable = *host.allocatable.get(resource)?;
        let free = self.usage.free(host).of(resource);
        let percent_free = (free.milli() * 100).checked_div(allocatable.milli())?;
        Some(Bar {
            label,
            free: amount(resource, free, Rounding::Down),
            allocatable: amount(resource, allocatable, Rounding::Down),
            percent_used: (100 - percent_free).clamp(0, 100),
        })
    }
}

impl HostCapacity<'_> {
    /// Returns `None` if the analysis was inconclusive or skipped the machine.
    pub fn fits_elsewhere(&self, machine: &str) -> Option<bool> {
        let is_analyzed = self.fits.is_some() && self.machines.contains(machine);
        is_analyzed.then(|| self.unplaced.iter().all(|name| name != machine))
    }
}
