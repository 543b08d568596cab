//! Input of the N+1 analysis: the machines of all guests that need a host.

use std::sync::Arc;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::{CapacityPolicy, CapacityScope, Profile};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_capacity::Allocation;
use guestcluster_placement::Requirements;

use crate::facts::machines::Phase;
use crate::facts::spread;
use crate::model::desired::{Desired, Pool};
use crate::model::n_plus_one::{Fleet, FleetMachine};

/// Adds a guest's machines. The lowest `maxPerHost` of its tenant and namespace applies.
pub fn add_guest(
    fleet: &mut Fleet,
    desired: &Desired,
    status: &GuestClusterStatus,
    allocations: &[Allocation],
) {
    fleet
        .machines
        .extend(recorded_machines(desired, status, allocations));
    let checks_zones = desired.capacity_policy != CapacityPolicy::Ignore
        && desired.capacity_scope == CapacityScope::Zone;
    fleet
        .zones_required_by
        .extend(checks_zones.then(|| guest_name(desired)));
    let key = || (guest_name(desired), spread::zone_key(desired).to_owned());
    fleet.zone_keys.extend(checks_zones.then(key));
    let caps = desired.pools.iter().filter_map(|pool| pool.max_per_host);
    if let Some(cap) = caps.min() {
        let lowest = fleet.caps.entry(tenant(desired)).or_insert(cap);
        *lowest = cap.min(*lowest);
    }
}

/// Returns the machines in a guest's status, except those that are stopped or being removed.
pub fn machines(
    desired: &Desired,
    status: &GuestClusterStatus,
    allocations: &[Allocation],
) -> Vec<FleetMachine> {
    let machines = recorded_machines(desired, status, allocations);
    machines.into_iter().map(with_own_requirements).collect()
}

fn recorded_machines(
    desired: &Desired,
    status: &GuestClusterStatus,
    allocations: &[Allocation],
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
                allocations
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

pub(crate) fn with_own_requirements(mut machine: FleetMachine) -> FleetMachine {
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
