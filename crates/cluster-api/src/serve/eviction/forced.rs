//! Evicts machines once a HostMaintenance's `forceAfterSeconds` has elapsed, without a Node drain
//! and even if they are paused.

use guestcluster_api::labels;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::BLOCKED_POLL;
use super::checks::{live_migrates, needs_eviction, restart_blocker};
use crate::serve::action::{Action, Plan};
use crate::serve::host_capacity::{self, HostCapacity};
use crate::serve::machine::owns_vm;
use crate::serve::observed::{Infra, Machine, Observed, Target};
use crate::serve::quorum;

/// Stops at most one machine, and none if `plan` already stops one.
pub(in crate::serve) fn plan(observed: &Observed, now: Timestamp, plan: &mut Plan) {
    for machine in observed.machines.values() {
        let Some(vmi) = forced_vmi(observed, machine) else {
            continue;
        };
        plan.requeue_at(now + BLOCKED_POLL);
        if !is_any_stopping(observed, plan)
            && host_capacity::check(observed, machine) == HostCapacity::Sufficient
            && is_safe_for_etcd(observed, machine, plan, now)
            && !plan.back_off(machine.refused.as_ref(), now)
        {
            // First, so that a write that the guest refuses cannot delay it.
            plan.actions
                .insert(0, Action::DeleteInstance(Target::of(vmi)));
        }
    }
}

fn forced_vmi<'a>(observed: &Observed, machine: &'a Machine) -> Option<&'a VirtualMachineInstance> {
    let (vm, vmi) = (machine.vm.as_ref()?, machine.vmi.as_ref()?);
    let is_forced =
        machine.infra_cluster == Infra::Here && observed.forced.contains(machine.host()?);
    let is_ours = owns_vm(machine, vm)
        && !vm.labels().contains_key(labels::ADOPTED)
        && !observed.is_moved(&machine.object);
    let must_stop = needs_eviction(observed, machine) && !live_migrates(machine, vmi);
    (is_forced && is_ours && must_stop).then_some(vmi)
}

fn is_any_stopping(observed: &Observed, plan: &Plan) -> bool {
    let stops = |action: &Action| matches!(action, Action::DeleteInstance(_) | Action::DeleteVm(_));
    let mut vmis = observed.machines.values().filter_map(|m| m.vmi.as_ref());
    plan.actions.iter().any(stops) || vmis.any(|vmi| vmi.metadata.deletion_timestamp.is_some())
}

fn is_safe_for_etcd(observed: &Observed, machine: &Machine, plan: &Plan, now: Timestamp) -> bool {
    if !machine.is_control_plane() {
        return true;
    }
    // A member that cannot restart is stopped only once KubeadmControlPlane is deleting it.
    let is_dispensable =
        quorum::is_being_removed(machine) && quorum::is_only_member(observed, machine) == Ok(false);
    // KubeadmControlPlane may remove a failed member at any moment.
    let has_failed = |peer: &Machine| {
        let planned = plan.machines.get(peer.name());
        peer.has_failed() || planned.is_some_and(|status| status.failure_message.is_some())
    };
    let members = observed.machines.values().filter(|m| m.is_control_plane());
    let mut peers = members.filter(|peer| peer.name() != machine.name());
    (restart_blocker(machine).is_none() || is_dispensable)
        && !peers.any(has_failed)
        && quorum::keeps_quorum_without(observed, machine, now).is_ok()
}
