//! Checks whether a machine needs eviction and can survive one.

use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::serve::condition::find;
use crate::serve::observed::{Infra, Machine, Observed};
use crate::serve::readiness::{fails_only_our_probe, is_ready, is_started, was_ready};
use crate::serve::{address, diagnosis, disk, join, quorum};

/// Condition type that reports the eviction.
pub(in crate::serve) const HOST_LEFT: &str = "HostLeft";
/// Cluster API's default for a MachineHealthCheck's `nodeStartupTimeoutSeconds`.
pub(super) const JOIN_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// Run strategies under which KubeVirt does not recreate a deleted VMI.
const NO_RESTART_STRATEGIES: [&str; 3] = ["RerunOnFailure", "Manual", "Halted"];

/// Returns whether an eviction is requested and the VMI is not yet terminating.
pub(in crate::serve) fn needs_eviction(observed: &Observed, machine: &Machine) -> bool {
    let Some(vmi) = &machine.vmi else {
        return false;
    };
    let local_host = machine
        .host()
        .filter(|_| machine.infra_cluster == Infra::Here);
    let in_maintenance = local_host.is_some_and(|host| observed.draining_hosts.contains_key(host));
    let is_live = vmi.metadata.deletion_timestamp.is_none();
    is_live && (machine.is_evicted() || in_maintenance)
}

pub(in crate::serve) fn is_eviction_reported(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| find(&status.conditions, HOST_LEFT).is_some())
}

/// Returns whether the first boot is over. The provider ID is not enough: without a bootstrap check
/// it is set immediately, and a Node registers before kubeadm finishes.
///
/// A Node that was never seen may exist under an unknown name, with Pods that would not be evicted.
/// A deleted Node has no Pods left.
pub(super) fn has_joined(observed: &Observed, machine: &Machine, now: Timestamp) -> bool {
    let joined = join::recorded_join(machine).map(|join| join.vmi);
    let is_booting = machine.vmi.as_ref().is_some_and(|vmi| {
        let uid = vmi.metadata.uid.as_deref();
        let is_first = joined.is_none_or(|joined| Some(joined) == uid);
        is_first && within_join_timeout(vmi, now)
    });
    let node = observed.node(machine);
    let was_seen = node.is_some() || joined.is_some() || machine.node_ref().is_some();
    let is_up = node.is_some_and(|node| node.ready);
    let is_known = was_seen || observed.guest.known().is_none();
    machine.object.spec.provider_id.is_some() && is_known && (is_up || !is_booting)
}

pub(super) fn within_join_timeout(vmi: &VirtualMachineInstance, now: Timestamp) -> bool {
    let created = vmi.metadata.creation_timestamp.as_ref();
    created.is_none_or(|created| now.duration_since(created.0) < JOIN_TIMEOUT)
}

/// Returns whether KubeVirt handles evictions of this VMI by live migration.
pub(super) fn live_migrates(machine: &Machine, vmi: &VirtualMachineInstance) -> bool {
    let strategy = machine.eviction_strategy().unwrap_or_default();
    strategy.starts_with("LiveMigrate") && diagnosis::migratable(vmi).fault.is_none()
}

/// Returns whether the machine is running and ready. A failed machine counts until it is replaced.
pub(super) fn is_available(observed: &Observed, machine: &Machine) -> bool {
    let is_live = |vmi: &&VirtualMachineInstance| vmi.metadata.deletion_timestamp.is_none();
    let live = machine.vmi.as_ref().filter(is_live);
    let is_running = |vmi| {
        let uses_other_port =
            fails_only_our_probe(machine, vmi) && quorum::is_listed(observed, machine);
        is_started(machine, vmi) && (is_ready(vmi) || uses_other_port)
    };
    (was_ready(machine) || machine.has_failed()) && live.is_some_and(is_running)
}

/// Returns why the machine would not survive a restart, if so.
pub(in crate::serve) fn restart_blocker(machine: &Machine) -> Option<&'static str> {
    if disk::is_ephemeral(machine) {
        return Some("restart with an empty disk and an expired token");
    }
    let vm = machine.vm.as_ref();
    let strategy = vm.and_then(|vm| vm.spec.run_strategy.as_deref());
    if strategy.is_some_and(|strategy| NO_RESTART_STRATEGIES.contains(&strategy)) {
        return Some("stay stopped because its runStrategy is not Always");
    }
    address::changes_on_restart(machine)
        .then_some("restart with another address, which breaks its etcd member")
}
