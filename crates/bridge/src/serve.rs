//! Serving Cluster API as its infrastructure provider, on the kinds of its provider for KubeVirt
//! (CAPK): what to do for one Cluster, and what to say of it.
//!
//! A Cluster is planned for as a whole, so that its machines wait for each other where they must.
//!
//! # Guarantees
//! - A paused Cluster, and a paused object, is not written to but for the condition that says so.
//! - An object is held by its finalizer until what was made for it is gone.
//! - What clusterctl takes elsewhere goes without what was made for it.
//! - A virtual machine is written once. One that carries no label of its KubevirtMachine is nobody's of
//!   ours.
//! - At most one machine of a Cluster leaves its host at a time, and no member of etcd without which the
//!   others are no quorum.

pub mod action;
mod address;
pub mod capacity;
mod cluster;
pub mod condition;
mod disk;
mod endpoint;
mod eviction;
mod extras;
mod home;
mod machine;
mod quorum;
mod readiness;
mod report;
mod room;
mod secret;
pub mod seen;
mod trouble;
pub mod user_data;
pub mod virtual_machine;

use guestcluster_foreign::capk::KubevirtCluster;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};

pub use action::{Action, Owner, Plan, Target};
pub use endpoint::service_namespace;
pub use eviction::word;
pub use extras::ExtraKind;
pub use home::{placement, shares_cpus, stands_apart};
pub use machine::REFUSED;
pub use report::is_progress;
pub use seen::{Dialect, Guest, Infra, Machine, Refusal, Seen, UserData, infra_secret};
pub use trouble::{DISK_POLL, pending_disks};

/// What to do for a Cluster and what to say of it.
pub fn plan(seen: &Seen, now: Timestamp) -> Plan {
    let mut plan = Plan::default();
    cluster::plan(seen, now, &mut plan);
    for one in seen.machines.values() {
        machine::plan(seen, one, now, &mut plan);
    }
    plan
}

/// Whether a plan depends on what the guest says: a machine boots, or leaves its host, or came back
/// from that, or under another address, or stays after all. A guest in which nothing is on its way is not asked.
pub fn asks_guest(seen: &Seen) -> bool {
    seen.machines.values().any(|one| {
        let status = one.object.status.as_ref();
        let is_linked = status.is_some_and(|status| status.nodeupdated);
        let instance = one.instance.as_ref();
        let runs = instance.is_some_and(|instance| readiness::is_on(one, instance));
        let leaves = eviction::must_leave(seen, one);
        let boots = !is_linked || !readiness::was_ready(one);
        let is_lost = address::changed(one).is_some();
        !one.is_deleting() && (leaves || runs && (boots || is_lost || eviction::is_told(one)))
    })
}

/// Whether a plan depends on what else hangs on the Cluster: all that was made for it is gone.
pub fn asks_extras(seen: &Seen) -> bool {
    let goes = |infra: &KubevirtCluster| infra.metadata.deletion_timestamp.is_some();
    let goes = seen.infra.as_ref().is_some_and(goes);
    goes && !seen.is_paused() && seen.machines.is_empty() && cluster::own_service(seen).is_none()
}

/// Whether an object is deleted here alone, since clusterctl has taken it elsewhere: its machine runs on.
/// The Cluster's pause does not say so for long enough, as its own end may be seen before that of its
/// objects, which then look like those of a Cluster that is gone. While there is a Cluster the mark says
/// nothing: a move that was broken off and begun again takes it along.
fn is_moved<K: Resource>(seen: &Seen, object: &K) -> bool {
    seen.cluster.is_none() && object.annotations().contains_key(crate::capi::MOVED)
}
