//! A Cluster API infrastructure provider that implements CAPK's CRDs.
//!
//! Each plan covers a whole Cluster, so that its machines can wait for each other.
//!
//! # Guarantees
//! - A paused Cluster or object gets no writes except the `Paused` condition and forced evictions.
//! - A finalizer stays until the resources created for its object are gone.
//! - `clusterctl move` deletes no VM or Service.
//! - A VM is written once. A VM without its KubevirtMachine's labels is never touched.
//! - At most one machine per Cluster is evicted at a time, and never an etcd member needed for
//!   quorum.

pub mod action;
mod address;
pub mod capacity;
mod cluster;
pub(crate) mod condition;
mod diagnosis;
mod disk;
mod endpoint;
mod eviction;
mod extras;
mod host_capacity;
mod join;
mod machine;
pub mod observed;
mod paused_vm;
mod quorum;
mod readiness;
mod rejections;
mod scheduling;
mod secret;
mod status;
pub mod user_data;
pub mod virtual_machine;

use guestcluster_external_apis::capk::KubevirtCluster;
use k8s_openapi::jiff::Timestamp;

use action::Plan;
pub use diagnosis::{DISK_POLL, pending_disks};
pub use endpoint::service_namespace;
pub use eviction::eviction_status;
use observed::Observed;
pub use scheduling::{kept_claims, placement, shares_cpus};
pub use status::is_progress;

/// Plans the actions and statuses for a Cluster.
pub fn plan(observed: &Observed, now: Timestamp) -> Plan {
    let mut plan = Plan::default();
    cluster::plan(observed, now, &mut plan);
    for machine in observed.machines.values() {
        machine::plan(observed, machine, now, &mut plan);
    }
    eviction::forced::plan(observed, now, &mut plan);
    rejections::report(observed, now, &mut plan);
    plan
}

/// Returns whether planning needs the guest's state: a machine is booting, has a new address, or
/// has an eviction in progress, finished or cancelled, or has just resumed. Idle guests are not probed.
pub fn needs_guest_probe(observed: &Observed) -> bool {
    observed.machines.values().any(|machine| {
        let vmi = machine.vmi.as_ref();
        let is_running = vmi.is_some_and(|vmi| readiness::is_started(machine, vmi));
        let is_evicting = eviction::needs_eviction(observed, machine);
        let is_booting = !machine.was_linked() || !readiness::was_ready(machine);
        let address_changed = address::changed(machine).is_some();
        let is_unsettled = is_booting
            || address_changed
            || eviction::is_eviction_reported(machine)
            || paused_vm::resumed_at(machine).is_some();
        !machine.is_deleting() && (is_evicting || is_running && is_unsettled)
    })
}

/// Returns whether planning needs the extra resources, which are deleted last.
pub fn needs_extras(observed: &Observed) -> bool {
    let is_deleting = |infra: &KubevirtCluster| infra.metadata.deletion_timestamp.is_some();
    let is_deleting = observed.infra.as_ref().is_some_and(is_deleting);
    is_deleting
        && !observed.is_paused()
        && observed.machines.is_empty()
        && cluster::own_service(observed).is_none()
}
