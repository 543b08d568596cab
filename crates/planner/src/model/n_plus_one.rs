//! The input and results of the N+1 analysis.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_capacity::Requests;
use guestcluster_placement::Requirements;

/// Whether all machines still fit without a given host or zone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Feasibility {
    /// All machines fit.
    Fits,
    /// Some machines fit nowhere.
    Short {
        /// Those machines as `namespace/name`, sorted.
        unplaced: Vec<String>,
        /// Why the remaining hosts reject them.
        why: String,
        /// Suggested remedy, if there is a simple one.
        recommendation: Option<String>,
    },
    /// The bounded search was inconclusive.
    Inconclusive,
    /// Not analysed yet, or the host is unknown.
    #[default]
    NotAnalyzed,
}

/// N+1 results for a fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Analysis {
    /// Results by failed host.
    pub hosts: BTreeMap<String, Feasibility>,
    /// Results of [`Drains::analyze`](crate::fleet::drains::Drains::analyze).
    pub drains: BTreeMap<String, Feasibility>,
    /// Results by failed zone. Empty unless a guest asks for them.
    pub zones: BTreeMap<String, Feasibility>,
    /// Results by guest (`namespace/name`), for every guest with a machine that needs a host.
    pub guests: BTreeMap<String, GuestAnalysis>,
}

/// N+1 results for one guest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GuestAnalysis {
    /// Host failures that would leave one of its machines unplaced, by host.
    pub losses: BTreeMap<String, Loss>,
    /// Hosts of the guest for which the analysis was inconclusive, sorted.
    pub inconclusive: Vec<String>,
    /// Hosts of the guest that exceed the tenant's `maxPerHost`, sorted.
    pub cap_violations: Vec<TenantCapViolation>,
    /// Zone results, if the guest asks for them.
    pub zones: Option<Zones>,
}

/// Zone failure results for one guest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    /// Number of zones.
    pub count: usize,
    /// Zone failures that would leave one of its machines unplaced, by zone.
    pub losses: BTreeMap<String, Loss>,
    /// Zones for which the analysis was inconclusive, sorted.
    pub inconclusive: Vec<String>,
}

/// A host or zone failure that leaves machines of a guest unplaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The unplaced machines as `namespace/name`, sorted.
    pub unplaced: Vec<String>,
    /// Why the first of them fits nowhere.
    pub why: String,
    /// Suggested remedy.
    pub recommendation: Option<String>,
}

/// A host that runs more of a tenant's machines than `maxPerHost` allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantCapViolation {
    /// The host.
    pub host: String,
    /// Number of the tenant's machines on it.
    pub carried: usize,
    /// The limit.
    pub cap: usize,
}

/// The latest analysis, as passed to one guest's reconcile.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetView {
    /// This guest's results. `None` if none of its machines needs a host.
    pub analysis: Option<GuestAnalysis>,
    /// The analysed fleet, including this guest.
    pub fleet: Arc<Fleet>,
}

/// Formats `If host-3 fails, no host fits tenant-a/prod-cp-2: …`, followed by the remedy.
pub fn shortfall_message(
    lost: &str,
    unplaced: &[String],
    reason: &str,
    remedy: Option<&str>,
) -> String {
    let names = unplaced.iter().take(3).cloned().collect::<Vec<_>>();
    let names = names.join(", ");
    let more = match unplaced.len().saturating_sub(3) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let remedy = remedy.map(|remedy| format!(". To fix this, you need {remedy}"));
    let remedy = remedy.unwrap_or_default();
    format!("If {lost} fails, no host fits {names}{more}: {reason}{remedy}")
}

/// Returns whether two `namespace/name`s share the namespace. A tenant sees no names from another.
pub fn same_namespace(one: &str, other: &str) -> bool {
    let [one, other] =
        [one, other].map(|name| name.split_once('/').map(|(namespace, _)| namespace));
    one == other
}

/// Formats a zone for messages.
pub(crate) fn zone_label(name: &str) -> String {
    // The domains of another topology key are named `key=value`.
    if name.contains('=') {
        name.to_owned()
    } else {
        format!("zone {name}")
    }
}

impl GuestAnalysis {
    /// Returns the host failure that leaves the most machines unplaced. Ties go to the first name.
    pub fn worst(&self) -> Option<(&String, &Loss)> {
        worst(&self.losses)
    }
}

impl Zones {
    /// Returns the zone failure that leaves the most machines unplaced.
    pub fn worst(&self) -> Option<(&String, &Loss)> {
        worst(&self.losses)
    }
}

fn worst(losses: &BTreeMap<String, Loss>) -> Option<(&String, &Loss)> {
    let losses = losses.iter().rev();
    losses.max_by_key(|(_, loss)| loss.unplaced.len())
}

impl Analysis {
    /// Counts the hosts that fail the N+1 check.
    pub fn failing_hosts(&self) -> usize {
        let short = |result: &&Feasibility| matches!(result, Feasibility::Short { .. });
        self.hosts.values().filter(short).count()
    }

    /// Keeps the previous messages while the same machines are unplaced. Messages quote free
    /// capacity, which changes constantly and would cause status writes.
    #[must_use]
    pub fn with_stable_messages(mut self, previous: &Self) -> Self {
        keep_messages(&mut self.hosts, &previous.hosts);
        keep_messages(&mut self.drains, &previous.drains);
        keep_messages(&mut self.zones, &previous.zones);
        for (guest, analysis) in &mut self.guests {
            let Some(before) = previous.guests.get(guest) else {
                continue;
            };
            keep_loss_messages(&mut analysis.losses, &before.losses);
            if let (Some(zones), Some(before)) = (&mut analysis.zones, &before.zones) {
                keep_loss_messages(&mut zones.losses, &before.losses);
            }
        }
        self
    }
}

fn keep_messages(
    results: &mut BTreeMap<String, Feasibility>,
    previous: &BTreeMap<String, Feasibility>,
) {
    for (lost, result) in results {
        if let Some(old @ Feasibility::Short { unplaced, .. }) = previous.get(lost)
            && matches!(&*result, Feasibility::Short { unplaced: new, .. } if new == unplaced)
        {
            *result = old.clone();
        }
    }
}

fn keep_loss_messages(losses: &mut BTreeMap<String, Loss>, previous: &BTreeMap<String, Loss>) {
    for (lost, loss) in losses {
        let before = previous.get(lost);
        if let Some(before) = before.filter(|before| before.unplaced == loss.unplaced) {
            *loss = before.clone();
        }
    }
}

/// A machine that needs a host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetMachine {
    /// `namespace/name`.
    pub name: String,
    /// Its guest, `namespace/name`.
    pub guest: String,
    /// Hosts of its launcher Pods: two while migrating, none while unscheduled.
    pub hosts: Vec<String>,
    /// Resource requests of its launcher Pod.
    pub requests: Requests,
    /// Scheduling requirements, unless `pool_requirements` is set.
    pub requirements: Requirements,
    /// Scheduling requirements that a pool's machines share, to save memory.
    pub pool_requirements: Option<Arc<Requirements>>,
    /// Anti-affinity group. No two of its machines share a host.
    pub apart: Option<String>,
    /// Its key in [`Fleet::caps`].
    pub tenant: String,
}

/// The machines of all guests, and the per-host limits of their tenants.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fleet {
    /// The machines, in any order.
    pub machines: Vec<FleetMachine>,
    /// `maxPerHost` by tenant. Other tenants are unlimited.
    pub caps: BTreeMap<String, usize>,
    /// Guests with `capacityScope: Zone`, as `namespace/name`.
    pub zones_required_by: BTreeSet<String>,
    /// The host label of their zones, by guest. Default: the standard one.
    pub zone_keys: BTreeMap<String, String>,
}
