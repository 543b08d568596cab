//! Builds the starting state of a preview. Status stands in for what the caller cannot observe.

use std::collections::BTreeSet;

use guestcluster_api::names;
use guestcluster_api::spec::{CapacityPolicy, EndpointType};
use guestcluster_api::status::{GuestClusterStatus, MachineStatus};
use guestcluster_capacity::{Host, Requests};
use guestcluster_placement::Requirements;
use k8s_openapi::jiff::Timestamp;

use super::Change;
use super::state::State;
use crate::facts::machines::{Phase, recorded, recorded_pools};
use crate::manifests::spread;
use crate::model::action::CaKind;
use crate::model::desired::Desired;
use crate::model::observed::{Observed, Probe, Service};

const NEW_ADDRESS: &str = "<load-balancer>";

pub(super) fn start(change: &Change<'_>, now: Timestamp) -> (Desired, State) {
    let current = change.current.unwrap_or(change.desired);
    let mut desired = change.desired.clone();
    // The steps are those of the next maintenance window.
    desired.source.requests.open_until = Some(Timestamp::MAX.to_string());
    let mut state = State {
        observed: Observed {
            guest: Probe::NotProbed,
            etcd: Probe::NotProbed,
            local_volumes: Probe::NotProbed,
            ..change.observed.cloned().unwrap_or_default()
        },
        status: GuestClusterStatus {
            initialised: true,
            ..change.status.clone()
        },
        starting: Vec::new(),
    };
    if change.observed.is_none() {
        state.observed.infra.hosts = unlimited_hosts(&mut desired, change.status);
    }
    for ca in CaKind::required(&desired) {
        state
            .observed
            .secrets
            .entry(ca.secret(&desired.identity.name))
            .or_default();
    }
    let service = state
        .observed
        .services
        .entry(names::endpoint_service(&desired.identity.name));
    assign_address(service.or_default(), current, change.status);
    for (pool, machines) in recorded_pools(change.status) {
        for machine in machines {
            settle(&mut state, current, pool, machine, now);
        }
    }
    (desired, state)
}

/// Lets a machine finish leaving, and gives the others their objects.
fn settle(
    state: &mut State,
    current: &Desired,
    pool: &str,
    machine: &MachineStatus,
    now: Timestamp,
) {
    let name = &machine.name;
    let is = |phases: &[Phase]| phases.iter().any(|phase| machine.phase == phase.as_str());
    if is(&[Phase::Wanted]) {
        return;
    }
    if is(&[Phase::Leaving, Phase::Failed]) {
        return state.delete(current, pool, name);
    }
    if !state.observed.vms.contains_key(name) {
        let last_rollout = current.rollout_after.filter(|after| *after <= now);
        state.add_vm(
            current,
            pool,
            name,
            current.identity.created.max(last_rollout),
        );
    }
    if let Some(vm) = state
        .observed
        .vms
        .get_mut(name)
        .filter(|_| is(&[Phase::Stopped]))
    {
        vm.run_strategy = Some("Halted".to_owned());
    }
    state.add_credentials(current, name, state.status.endpoint.clone());
    let Some(host) = &machine.host else {
        return;
    };
    let is_starting = is(&[Phase::Creating, Phase::Booting, Phase::Joined]);
    if is_starting || !state.observed.vmis.contains_key(name) {
        state.run_on(name, host);
    }
    if is_starting {
        state.starting.push((pool.to_owned(), name.clone()));
    } else if is(&[Phase::Ready]) {
        state.set_ready(pool, name);
    }
}

/// Completes the endpoint Service, whose address decides which certificates are outdated.
fn assign_address(service: &mut Service, current: &Desired, status: &GuestClusterStatus) {
    let published = status
        .endpoint
        .as_ref()
        .and_then(|server| server.rsplit_once(':'));
    let assigned = published.filter(|_| current.endpoint().host.is_none());
    let address = assigned.map_or(NEW_ADDRESS, |(host, _)| host);
    let port = published.and_then(|(_, port)| port.parse().ok());
    service.node_port.get_or_insert(port.unwrap_or_default());
    service.cluster_ip.get_or_insert_with(|| address.to_owned());
    if service.load_balancer.is_empty() {
        let is_new = matches!(
            current.endpoint().type_,
            EndpointType::NodePort | EndpointType::ClusterIp
        );
        service
            .load_balancer
            .push(if is_new { NEW_ADDRESS } else { address }.to_owned());
    }
}

/// Lifts the scheduling constraints, and returns hosts on which every machine fits.
fn unlimited_hosts(desired: &mut Desired, status: &GuestClusterStatus) -> Vec<Host> {
    desired.capacity_policy = CapacityPolicy::Ignore;
    let mut largest = Requests::new();
    for pool in &mut desired.pools {
        pool.requirements = Requirements {
            shared_cpu: true,
            ..Requirements::default()
        };
        largest.raise(&pool.requests());
    }
    let with_surge = 2 * u64::from(desired.control_plane_size() + desired.worker_count());
    let has_cap = spread::enforced_cap(desired).is_some();
    let spare = desired.control_plane_size()
        + if has_cap {
            2 * desired.worker_count()
        } else {
            0
        };
    let spreads = desired
        .pools
        .iter()
        .filter_map(|pool| pool.placement.spread.as_ref());
    let labels = spreads
        .map(|spread| &*spread.topology_key)
        .chain(["kubevirt.io/schedulable"]);
    let spare = (0..=spare).map(|number| format!("<spare {number}>"));
    let names: BTreeSet<_> = recorded(status)
        .filter_map(|m| m.host.clone())
        .chain(spare)
        .collect();
    let host = |name| Host {
        name,
        ready: true,
        labels: labels
            .clone()
            .map(|key| (key.to_owned(), "true".to_owned()))
            .collect(),
        allocatable: largest
            .iter()
            .map(|(resource, amount)| (resource.to_owned(), amount * with_surge))
            .collect(),
        ..Host::default()
    };
    names.into_iter().map(host).collect()
}
