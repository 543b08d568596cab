//! Input of the N+1 analysis: the machines of all guests that need a host.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::{CapacityPolicy, CapacityScope, Profile};
use guestcluster_api::status::MachineStatus;
use guestcluster_capacity::{Allocation, Requests};
use guestcluster_placement::Requirements;

use crate::desired::{Desired, Pool};
use crate::machines::Phase;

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
    /// Scheduling requirements.
    pub requirements: Requirements,
    /// Anti-affinity group. No two of its machines share a host.
    pub apart: Option<String>,
    /// Tenant.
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
    pub zones_asked_by: BTreeSet<String>,
}

impl Fleet {
    /// Adds a guest's machines. The lowest `maxPerHost` of a tenant applies.
    pub fn add(&mut self, desired: &Desired, status: &GuestClusterStatus, holdings: &[Allocation]) {
        self.machines.extend(machines(desired, status, holdings));
        let checks_zones = desired.capacity_policy != CapacityPolicy::Ignore
            && desired.capacity_scope == CapacityScope::Zone;
        self.zones_asked_by
            .extend(checks_zones.then(|| guest_name(desired)));
        let caps = desired.pools.iter().filter_map(|pool| pool.max_per_host);
        if let Some(cap) = caps.min() {
            let lowest = self.caps.entry(desired.tenant.clone()).or_insert(cap);
            *lowest = cap.min(*lowest);
        }
    }
}

/// Returns the machines in a guest's status, except those that are stopped or being removed.
pub fn machines(
    desired: &Desired,
    status: &GuestClusterStatus,
    holdings: &[Allocation],
) -> Vec<FleetMachine> {
    let control_plane = status.control_plane.machines.iter();
    let control_plane = control_plane.map(|machine| (names::CONTROL_PLANE_POOL, machine));
    let workers = status.workers.iter();
    let workers = workers.flat_map(|pool| pool.machines.iter().map(|m| (&*pool.name, m)));
    let machine = |(pool, machine): (&str, &MachineStatus)| {
        let excluded = [Phase::Leaving, Phase::Stopped].map(Phase::as_str);
        let pool = desired.pool(pool)?;
        (!excluded.contains(&&*machine.phase))
            .then(|| existing_machine(desired, pool, &machine.name, holdings))
    };
    control_plane.chain(workers).filter_map(machine).collect()
}

fn existing_machine(
    desired: &Desired,
    pool: &Pool,
    name: &str,
    holdings: &[Allocation],
) -> FleetMachine {
    let own = || holdings.iter().filter(|holding| holding.machine == name);
    let base = unscheduled_machine(desired, pool, name);
    FleetMachine {
        hosts: own().map(|holding| holding.host.clone()).collect(),
        requests: own()
            .next()
            .map_or(base.requests, |holding| holding.requests.clone()),
        ..base
    }
}

/// Returns the guest's `namespace/name`.
pub(crate) fn guest_name(desired: &Desired) -> String {
    format!("{}/{}", desired.identity.namespace, desired.identity.name)
}

/// Builds a machine of `pool` that has no host yet.
pub fn unscheduled_machine(desired: &Desired, pool: &Pool, name: &str) -> FleetMachine {
    let identity = &desired.identity;
    let guest = guest_name(desired);
    let has_anti_affinity =
        pool.role == Role::ControlPlane && desired.profile == Profile::Production;
    FleetMachine {
        name: format!("{}/{name}", identity.namespace),
        hosts: Vec::new(),
        requests: pool.requests(),
        requirements: pool.requirements.clone(),
        apart: has_anti_affinity.then(|| guest.clone()),
        tenant: desired.tenant.clone(),
        guest,
    }
}
