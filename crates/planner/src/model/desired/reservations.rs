//! Checks kubelet reservations against the machine's size. The kubelet exits if they exceed it.

use guestcluster_api::spec::{GuestClusterSpec, Kubelet, Machine, Topology};
use guestcluster_bootstrap::{KubeletOptions, Size};
use guestcluster_capacity::Quantity;

pub(super) fn check(spec: &GuestClusterSpec, errors: &mut Vec<String>) {
    let mut check_pool = |path: &str, machine: &Machine, own: &Kubelet, runs_workloads: bool| {
        let excess = excess(machine, [&spec.node.kubelet, own], runs_workloads);
        errors.extend(excess.map(|excess| {
            format!(
                "{path}: {excess}: lower the reservations in node.kubelet, or use a larger machine"
            )
        }));
    };
    let control_plane = &spec.control_plane;
    let is_converged = spec.topology == Topology::Converged;
    check_pool(
        "spec.controlPlane",
        &control_plane.machine,
        &control_plane.node.kubelet,
        is_converged,
    );
    for pool in &spec.workers {
        let path = format!("spec.workers[{}]", pool.name);
        check_pool(&path, &pool.machine, &pool.node.kubelet, true);
    }
}

/// Describes the first resource that is used up. Percentages are not counted.
fn excess(machine: &Machine, layers: [&Kubelet; 2], runs_workloads: bool) -> Option<String> {
    let memory: Quantity = machine.memory.parse().ok()?;
    let size = Size {
        cpus: u32::try_from(machine.cpu).ok()?,
        memory: u64::try_from(memory.ceil()).ok()?,
    };
    let mut options = KubeletOptions {
        reserve_for: runs_workloads.then_some(size),
        ..KubeletOptions::default()
    };
    let defaults = options.patch();
    for layer in layers {
        options.kube_reserved.extend(layer.kube_reserved.clone());
        options
            .system_reserved
            .extend(layer.system_reserved.clone());
        options.eviction_hard.extend(layer.eviction_hard.clone());
    }
    let patch = options.patch();
    // A stored spec without these settings must stay valid.
    if patch == defaults {
        return None;
    }
    let resources = [
        ("cpu", Quantity::units(size.cpus.into())),
        ("memory", memory),
    ];
    resources.into_iter().find_map(|(name, capacity)| {
        let amounts = [
            &patch["kubeReserved"][name],
            &patch["systemReserved"][name],
            &patch["evictionHard"][format!("{name}.available")],
        ];
        let total = amounts
            .into_iter()
            .filter_map(|amount| amount.as_str()?.parse().ok())
            .map(Quantity::milli)
            .fold(0, i128::saturating_add);
        let total = Quantity::from_milli(total);
        (total >= capacity).then(|| format!("the kubelet reserves {total} of {capacity} {name}"))
    })
}
