//! Decides whether etcd can lose a member, temporarily or permanently.

use guestcluster_api::labels::Role;

use super::machines::{MachineView, Phase};
use super::{Context, count};
use crate::model::disruption::{DisruptionReason, has_quorum};
use crate::model::observed::{Etcd, EtcdMember};

/// Returns whether the other healthy voters form a quorum.
///
/// With `keeps_size`, the member will return or be replaced, so it counts as an unhealthy voter.
pub(crate) fn holds_without(etcd: &Etcd, member: &EtcdMember, keeps_size: bool) -> bool {
    let others = || {
        let voters = etcd.members.iter().filter(|m| !m.learner);
        voters.filter(|m| m.id != member.id)
    };
    let healthy = others().filter(|m| m.healthy).count();
    let voters = others().count() + usize::from(keeps_size);
    etcd.leader.is_some() && has_quorum(healthy, voters)
}

/// Returns whether etcd is reachable and keeps quorum without the machine.
pub(crate) fn allows(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> bool {
    let Some(etcd) = context.observed.etcd.known() else {
        return false;
    };
    let keeps_size = keeps_cluster_size(context, machine, reason);
    machine
        .member
        .is_none_or(|member| holds_without(etcd, member, keeps_size))
}

/// Returns whether quorum holds while the machine moves. A single member may always move.
pub(crate) fn may_move(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_alone = context.observed.etcd.known().is_some_and(has_one_voter);
    machine.role == Role::Worker || is_alone || allows(context, machine, DisruptionReason::Evicted)
}

fn has_one_voter(etcd: &Etcd) -> bool {
    etcd.members.iter().filter(|m| !m.learner).count() == 1
}

/// Returns whether the machine will return or be replaced.
fn keeps_cluster_size(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> bool {
    let pool = context.desired.pool(&machine.pool);
    let replicas = pool.map_or(0, |pool| pool.replicas);
    let others = context.members(&machine.pool).into_iter();
    let remaining = others.filter(|m| m.name != machine.name).count();
    reason.is_temporary() || count(remaining) < replicas
}

/// Returns what the machine's disruption must wait for to keep the control plane available.
pub(crate) fn disruption_blocker(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Option<String> {
    if context.observed.guest.known().is_none() {
        return Some("the guest API to become reachable".to_owned());
    }
    if machine.role == Role::Worker {
        return None;
    }
    let Some(etcd) = context.observed.etcd.known() else {
        return Some("etcd to become reachable".to_owned());
    };
    // The member is already removed. Finish, or this machine would block the recovery of others.
    if machine.member.is_none() && machine.was_member() {
        return None;
    }
    if context.observed.etcd_maintenance.running {
        return Some("etcd maintenance to finish".to_owned());
    }
    if let Some(alarm) = etcd.alarms.first().filter(|_| !reason.is_temporary()) {
        return Some(format!("etcd's {} alarm to clear", alarm.kind.as_str()));
    }
    let is_own = |m: &EtcdMember| machine.member.is_some_and(|member| member.id == m.id);
    let mut others = etcd.members.iter().filter(|m| !is_own(m));
    if let Some(learner) = others.find(|m| m.learner) {
        return Some(format!("etcd learner {:x} to be promoted", learner.id));
    }
    let is_remediation = reason.is_remediation();
    if !is_remediation && let Some(other) = unready_peer(context, machine, reason) {
        return Some(other);
    }
    let member = machine.member.filter(|member| !member.learner)?;
    // With a single member, downtime is unavoidable.
    if has_one_voter(etcd) && reason.is_temporary() {
        return None;
    }
    let stranded = |m: &EtcdMember| {
        let mut machines = context.machines.values().filter(|m| is_stranded(m, reason));
        machines.any(|machine| machine.member.is_some_and(|member| member.id == m.id))
    };
    let mut others = etcd.members.iter().filter(|m| !is_own(m) && !stranded(m));
    let unhealthy = others.find(|m| !m.healthy);
    if let Some(unhealthy) = unhealthy.filter(|_| !is_remediation) {
        return Some(format!("etcd member {} to become healthy", unhealthy.name));
    }
    let keeps_size = keeps_cluster_size(context, machine, reason);
    // Keep a member that cannot be replaced: if its host recovers, it may restore a lost quorum.
    if machine.waits_for_host && keeps_size && !reason.is_temporary() {
        return Some("a host that fits its replacement".to_owned());
    }
    (!holds_without(etcd, member, keeps_size))
        .then(|| "enough healthy etcd members to keep quorum without it".to_owned())
}

/// Returns whether the machine is on a dead host and cannot be replaced. That can last for days,
/// and five members tolerate two failures, so moves do not wait for it.
fn is_stranded(machine: &MachineView<'_>, reason: DisruptionReason) -> bool {
    reason.is_temporary() && machine.host_is_dead && machine.waits_for_host
}

/// Returns whether the machine's API server and etcd member work, but its Node is not ready.
fn only_node_is_unready(machine: &MachineView<'_>) -> bool {
    machine.node.is_some_and(|node| !node.ready)
        && machine.live_vmi().is_some()
        && machine.vm.is_some_and(|vm| vm.ready)
        && machine.member.is_some_and(|member| member.healthy)
}

/// Describes another control-plane machine that is not ready. Moves do not wait for machines that
/// never joined.
pub(crate) fn unready_peer(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Option<String> {
    let mut others = context.machines.values().filter(|m| {
        let counts = (!reason.is_temporary() || m.joined_before())
            && !is_stranded(m, reason)
            && !context.standbys.contains_key(&m.name);
        m.role == Role::ControlPlane && m.name != machine.name && !m.is_leaving() && counts
    });
    // If the old spec keeps all Nodes from becoming ready, only replacing them helps.
    let is_broken = |m: &MachineView<'_>| context.is_outdated(m) && only_node_is_unready(m);
    let replaces_broken = !reason.is_temporary() && is_broken(machine);
    let peer = others.find(|m| !(m.phase() == Phase::Ready || replaces_broken && is_broken(m)))?;
    Some(format!("a ready control plane: {}", peer.state()))
}
