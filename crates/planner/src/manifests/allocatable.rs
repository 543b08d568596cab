//! Estimates what a pool's guest Nodes offer to Pods.

use guestcluster_api::spec::Topology;
use guestcluster_capacity::resource::{CPU, MEMORY};
use guestcluster_capacity::{Kubelet, Quantity, Requests, Threshold, guest_memory};

use super::node;
use crate::model::desired::{Desired, Pool};

/// Returns a low estimate of the allocatable CPU and memory of one of the pool's Nodes.
pub fn allocatable(desired: &Desired, pool: &Pool) -> Requests {
    let mut options = node::bootstrap_options(desired, pool, None).kubelet;
    if desired.topology == Topology::Converged {
        options.reserve_for = Some(pool.size());
    }
    let config = options.patch();
    let reserved = |field: &str| -> Requests {
        let amount = |name| Some((name, config[field][name].as_str()?.parse().ok()?));
        [CPU, MEMORY].into_iter().filter_map(amount).collect()
    };
    let mut kubelet = Kubelet {
        kube_reserved: reserved("kubeReserved"),
        system_reserved: reserved("systemReserved"),
        ..Kubelet::default()
    };
    if let Some(threshold) = config["evictionHard"]["memory.available"].as_str() {
        kubelet.memory_available = match threshold.strip_suffix('%') {
            // The kubelet reads 100% as no threshold.
            Some("100") => None,
            Some(percent) => percent.parse().ok().map(Threshold::Percent),
            None => threshold.parse().ok().map(Threshold::Amount),
        };
    }
    let capacity = [
        (CPU.to_owned(), Quantity::units(pool.size().cpus.into())),
        (MEMORY.to_owned(), *guest_memory(pool.memory()).start()),
    ];
    kubelet.allocatable(&capacity.into()).into_iter().collect()
}
