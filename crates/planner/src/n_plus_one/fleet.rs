//! Input of the N+1 analysis: the machines of all guests that need a host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::{CapacityPolicy, CapacityScope, Profile};
use guestcluster_capacity::{Allocation, Requests};
use guestcluster_placement::Requirements;

use crate::desired::{Desired, Pool};
use crate::machines::Phase;
use crate::spread;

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
    pub zones_asked_by: BTreeSet<String>,
    /// The host label of their zones, by guest. Default: the standard one.
    pub zone_keys: BTreeMap<String, String>,
}

impl Fleet {
    /// Adds a guest's machines. The lowest `maxPerHost` of its tenant and namespace applies.
    pub fn add(&mut self, desired: &Desired, status: &GuestClusterStatus, holdings: &[Allocation]) {
        self.machines
            .extend(recorded_machines(desired, status, holdings));
        let checks_zones = desired.capacity_policy != CapacityPolicy::Ignore
            && desired.capacity_scope == CapacityScope::Zone;
        self.zones_asked_by
            .extend(checks_zones.then(|| guest_name(desired)));
        let key = || (guest_name(desired), spread::zone_key(desired).to_owned());
        self.zone_keys.extend(checks_zones.then(key));
        let caps = desired.pools.iter().filter_map(|pool| pool.max_per_host);
        if let Some(cap) = caps.min() {
            let lowest = self.caps.entry(tenant(desired)).or_insert(cap);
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
    let machines = recorded_machines(desired, status, holdings);
    machines.into_iter().map(with_own_requirements).collect()
}

fn recorded_machines(
    desired: &Desired,
    status: &GuestClusterStatus,
    holdings: &[Allocation],
) -> Vec<FleetMachine> {
    let control_plane = (names::CONTROL_PLANE_POOL, &status.control_plane.machines);
    let workers = status
        .workers
        .iter()
        .map(|pool| (&*pool.name, &pool.machines));
    let excluded = [Phase::Leaving, Phase::Stopped].map(Phase::as_str);
    let mut all = Vec::new();
    for (pool, recorded) in std::iter::once(control_plane).chain(workers) {
        let Some(pool) = desired.pool(pool) else {
            continue;
        };
        let build = machine_builder(desired, pool);
        for entry in recorded
            .iter()
            .filter(|entry| !excluded.contains(&&*entry.phase))
        {
            let own = || {
                holdings
                    .iter()
                    .filter(|holding| holding.machine == entry.name)
            };
            let mut base = build(&entry.name);
            if let (Some(domain), Some(shared)) =
                (&entry.failure_domain, &mut base.pool_requirements)
            {
                spread::confine(Arc::make_mut(shared), Some(domain));
            }
            all.push(FleetMachine {
                hosts: own().map(|holding| holding.host.clone()).collect(),
                requests: own()
                    .next()
                    .map_or(base.requests, |holding| holding.requests.clone()),
                ..base
            });
        }
    }
    all
}

pub(super) fn with_own_requirements(mut machine: FleetMachine) -> FleetMachine {
    if let Some(shared) = machine.pool_requirements.take() {
        machine.requirements = Arc::unwrap_or_clone(shared);
    }
    machine
}

/// Anyone can claim any `spec.tenant`, so it counts only within the namespace.
pub(crate) fn tenant(desired: &Desired) -> String {
    let (tenant, namespace) = (&desired.tenant, &desired.identity.namespace);
    if tenant == namespace {
        tenant.clone()
    } else {
        format!("{tenant} in namespace {namespace}")
    }
}

/// Returns the guest's `namespace/name`.
pub(crate) fn guest_name(desired: &Desired) -> String {
    format!("{}/{}", desired.identity.namespace, desired.identity.name)
}

/// Builds a machine of `pool` that has no host yet.
pub fn unscheduled_machine(desired: &Desired, pool: &Pool, name: &str) -> FleetMachine {
    with_own_requirements(machine_builder(desired, pool)(name))
}

/// Returns a function that builds unscheduled machines with shared requirements.
pub(crate) fn machine_builder(desired: &Desired, pool: &Pool) -> impl Fn(&str) -> FleetMachine {
    let requirements = Arc::new(pool.requirements.clone());
    let identity = &desired.identity;
    let guest = guest_name(desired);
    let has_anti_affinity =
        pool.role == Role::ControlPlane && desired.profile == Profile::Production;
    move |name| FleetMachine {
        name: format!("{}/{name}", identity.namespace),
        hosts: Vec::new(),
        requests: pool.requests(),
        requirements: Requirements::default(),
        pool_requirements: Some(Arc::clone(&requirements)),
        apart: has_anti_affinity.then(|| guest.clone()),
        tenant: tenant(desired),
        guest: guest.clone(),
    }
}
