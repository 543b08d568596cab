//! Checks whether the namespace's ResourceQuotas admit the machines of a restore.

use guestcluster_api::names;
use guestcluster_capacity::{Quantity, Requests};

use crate::facts::quota::{ONE, charge, machine_usage, object_usage, pod_usage, shortfall};
use crate::facts::{Context, count};

const VMIS: &str = "count/virtualmachineinstances.kubevirt.io";

/// Describes the first limit that the restored guest exceeds. Until it is ready, the replaced
/// machines give back only their Pods and VMIs. `copies` is what the volumes' old data needs.
pub(crate) fn restore_shortfall(
    context: &Context<'_>,
    replaced: &[String],
    copies: &Requests,
) -> Option<String> {
    let (desired, mut infra) = (context.desired, context.observed.infra.clone());
    for held in &context.observed.infra.allocations {
        let machine = context.machines.get(&held.machine);
        let machine = machine.filter(|machine| replaced.contains(&machine.name));
        if let Some(pool) = machine.and_then(|machine| desired.pool(&machine.pool)) {
            let mut released = Requests::new();
            released.subtract(&pod_usage(pool, &held.requests).with(VMIS, ONE));
            charge(&mut infra, pool, &released);
        }
    }
    for pool in &desired.pools {
        let mut kept = context.active_machines(&pool.name);
        kept.retain(|machine| !replaced.contains(&machine.name));
        let mut needed = Requests::new();
        for _ in count(kept.len())..pool.replicas {
            needed.add(&machine_usage(desired, &infra, pool));
        }
        if pool.name == names::CONTROL_PLANE_POOL {
            needed.add(copies);
            // CDI fills each disk through a temporary PVC.
            let mut root_only = pool.clone();
            (root_only.machine.etcd_disk, root_only.machine.data_disks) = (None, Vec::new());
            let usage = object_usage(desired, &infra, &root_only);
            let is_pvc = |(key, _): &(&str, Quantity)| {
                key.ends_with("persistentvolumeclaims") || key.ends_with("requests.storage")
            };
            needed.add(&usage.iter().filter(is_pvc).collect());
        }
        if let Some(cause) = shortfall(&infra, pool, &needed) {
            return Some(cause);
        }
        charge(&mut infra, pool, &needed);
    }
    None
}
