//! Removes machines that failed to bootstrap, and the leftovers of any removed machine.
//!
//! Invariants:
//! 1. A machine that has joined is cleaned up only after `disruption` removed it. Nothing is
//!    removed while the guest is unreachable.
//! 2. Status records a failure before anything is deleted, so the decision survives a crash.
//! 3. A control-plane machine is deleted only once etcd confirms that it is not a member. A learner
//!    is removed at once, as it blocks later joins. A voter may recover while its token is valid,
//!    and is then removed if quorum holds.
//! 4. The Service and disks are deleted last, after etcd is checked again, because the Service IP
//!    identifies the member.
//! 5. Machines are replaced one at a time, with exponential backoff.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;

use super::disruption::{backoff_elapsed, ensure_drained, ensure_withdrawn};
use super::{Flow, PlanBuilder, turns};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::preflight::version_mismatch;
use crate::facts::removal::{self, Grounds};
use crate::facts::{Context, quorum};
use crate::model::action::{Action, Kind};
use crate::model::observed::{EtcdMember, GuestNode, Meta, Observed};

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    for machine in context.machines.values().filter(|m| !m.is_unmanaged()) {
        match machine.phase() {
            Phase::Leaving => delete_leftovers(context, plan, machine),
            Phase::Failed => remove_failed(context, plan, machine),
            Phase::Wanted
            | Phase::Creating
            | Phase::Booting
            | Phase::Joined
            | Phase::Ready
            | Phase::Unhealthy
            | Phase::Stopped => {}
        }
    }
    remove_orphans(context, plan);
    Flow::Next
}

fn remove_failed(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    // Only another attempt with the same spec is delayed.
    let is_current =
        removal::is_retried(context, machine) && turns::unwanted(context, machine).is_none();
    if is_current && let Some(message) = image_mismatch(context, machine) {
        plan.block_on_user(Reason::ImageVersionMismatch, message);
        return;
    }
    let problem = machine.problem();
    let cause = problem.as_deref().unwrap_or("it was interrupted");
    plan.block(
        Reason::BootstrapFailed,
        format!("Bootstrap of {} failed: {cause}", machine.name),
    );
    let is_recorded = machine.is_marked_failed();
    if !is_recorded || plan.has_disruption() || !ensure_out_of_guest(context, plan, machine) {
        return;
    }
    // Until the guest exists, the pool's attempts are kept for the machine that runs `kubeadm init`.
    let can_stay = machine.is_waiting() && !context.initialised;
    if is_current && (can_stay || !backoff_elapsed(context, plan, machine)) {
        return;
    }
    if let Some(vm) = machine.vm {
        // The console is deleted with the VM, so only the event keeps the cause.
        let reason = format!("bootstrap of {} failed: {cause}", machine.name);
        plan.destroy(
            context,
            Grounds::FailedBootstrap,
            (Kind::VirtualMachine, &machine.name, &vm.meta),
            &reason,
        );
    }
}

/// Detects a failure caused by the image's version, which a replacement would repeat.
fn image_mismatch(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    if machine.console.is_empty() {
        // After a restart, the operator has not read the console yet.
        let mut conditions = context.previous.conditions.iter();
        let stalled = conditions.find(|c| {
            c.type_ == ConditionType::Stalled.as_str()
                && c.reason == Reason::ImageVersionMismatch.as_str()
        });
        return stalled.map(|condition| condition.message.clone());
    }
    Some(version_mismatch(
        context.desired,
        &machine.pool,
        &machine.name,
        machine.boot().mismatched_version()?,
    ))
}

/// Deletes the remaining objects of a removed machine once it has stopped.
fn delete_leftovers(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    if machine.vm.is_some() || !ensure_out_of_guest(context, plan, machine) {
        return;
    }
    // The VM was deleted with `--cascade=orphan`, so nothing else deletes the VMI.
    if let Some(vmi) = machine.vmi {
        if !plan.has_disruption() && ensure_drained(context, plan, machine) {
            let reason = format!("the VM of {} was deleted", machine.name);
            plan.delete(Kind::Vmi, &machine.name, &vmi.meta, &reason);
        }
        return;
    }
    if let Some(node) = machine.node {
        plan.push(Action::DeleteNode {
            node: machine.name.clone(),
            uid: node.uid.clone(),
        });
        return;
    }
    // Only a probe of etcd has released it. If the next one fails, it would be provisioned again.
    if machine.role == Role::ControlPlane && !machine.was_in(&[Phase::Leaving]) {
        return;
    }
    let reason = format!("machine {} was removed", machine.name);
    for (kind, name, meta) in leftovers(context.observed, &machine.name) {
        plan.destroy(context, Grounds::Leftover, (kind, name, meta), &reason);
    }
}

/// Returns whether the machine is certainly not part of the guest. Plans the removal of its etcd
/// member.
fn ensure_out_of_guest(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    if !context.initialised {
        return true;
    }
    if !machine.is_membership_known {
        plan.block(
            Reason::BootstrapFailed,
            format!(
                "Cannot remove {} until the guest API and etcd are reachable and confirm that it \
                 is not a member",
                machine.name
            ),
        );
        return false;
    }
    if let (Role::ControlPlane, Some(member), Some(etcd)) =
        (machine.role, machine.member, context.observed.etcd.known())
    {
        if !machine.votes() {
            remove_member(plan, member, &machine.name);
        // The replacement is not counted: it joins as a learner, and only once all members are
        // healthy. Otherwise the failed member of a two-member etcd could never be removed.
        } else if may_still_register(context, machine)
            || !quorum::holds_without(etcd, member, false)
        {
            plan.block(
                Reason::BootstrapFailed,
                format!(
                    "The join of {} was interrupted, but it is already an etcd voter (member \
                     {:x}): waiting for it to recover",
                    machine.name, member.id
                ),
            );
        } else if ensure_withdrawn(context, plan, machine) {
            remove_member(plan, member, &machine.name);
        }
        return false;
    }
    // Wait until the token is revoked, or the kubelet could register at the last moment.
    !may_still_register(context, machine)
}

/// Returns whether the kubelet still has a valid bootstrap token.
fn may_still_register(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let token = machine.user_data.and_then(|data| data.token_id.as_ref());
    let guest = context.observed.guest.known();
    let is_valid =
        matches!((token, guest), (Some(id), Some(guest)) if guest.tokens.contains_key(id));
    machine.vm.is_some() && is_valid
}

/// Removes etcd members and Nodes without a machine, for example after a user deleted all of a
/// machine's objects.
///
/// Learners are always removed, as they block later joins. A voter is removed if quorum holds and
/// it is named after a machine or never started. Other voters were added on purpose.
fn remove_orphans(context: &Context<'_>, plan: &mut PlanBuilder) {
    let etcd = context.observed.etcd.known();
    let Some(etcd) = etcd.filter(|_| context.initialised) else {
        return;
    };
    let nodes = context.observed.guest.known().map(|guest| &guest.nodes);
    let was_adopted = |name: &String| {
        let node = nodes.and_then(|nodes| nodes.get(name));
        node.is_some_and(|node| node.labels.contains_key(labels::ADOPTED))
    };
    let has_machine = |member: &EtcdMember| {
        let mut members = context.machines.values().filter_map(|m| m.member);
        members.any(|own| own.id == member.id)
    };
    let is_orphaned_member = |member: &&EtcdMember| {
        let named = names::ordinal(
            &context.desired.identity.name,
            names::CONTROL_PLANE_POOL,
            &member.name,
        );
        let is_managed = named.is_some() || member.name.is_empty() || was_adopted(&member.name);
        let is_removable =
            member.learner || (is_managed && quorum::holds_without(etcd, member, true));
        is_removable && !has_machine(member)
    };
    if let Some(member) = etcd.members.iter().find(is_orphaned_member) {
        // Include the peer URLs so that events about different members are not merged.
        let owner = if member.name.is_empty() {
            format!("an unknown machine ({})", member.peer_urls.join(", "))
        } else {
            member.name.clone()
        };
        remove_member(plan, member, &owner);
        return;
    }
    let is_orphan = |(name, node): &(&String, &GuestNode)| {
        let pool = node.labels.get(labels::NODE_POOL);
        let named = pool
            .and_then(|pool| names::ordinal(&context.desired.identity.name, pool, name))
            .is_some()
            || was_adopted(name);
        let votes = etcd.members.iter().any(|member| member.name == **name);
        named && !votes && !context.machines.contains_key(*name)
    };
    if let Some((name, node)) = nodes.into_iter().flatten().find(is_orphan) {
        plan.push(Action::DeleteNode {
            node: name.clone(),
            uid: node.uid.clone(),
        });
    }
}

fn remove_member(plan: &mut PlanBuilder, member: &EtcdMember, machine: &str) {
    if !plan.has_disruption() {
        plan.push(Action::RemoveEtcdMember {
            id: member.id,
            machine: machine.to_owned(),
        });
    }
}

/// Returns a machine's remaining objects in deletion order, with the Service last.
pub(crate) fn leftovers<'a>(
    observed: &'a Observed,
    machine: &str,
) -> Vec<(Kind, &'a String, &'a Meta)> {
    let mut objects = Vec::new();
    for (name, disk) in &observed.disks {
        objects.push((Kind::DataVolume, name, &disk.meta));
    }
    for (name, secret) in &observed.secrets {
        objects.push((Kind::Secret, name, &secret.meta));
    }
    for (name, slice) in &observed.slices {
        objects.push((Kind::EndpointSlice, name, &slice.meta));
    }
    for (name, service) in &observed.services {
        objects.push((Kind::Service, name, &service.meta));
    }
    objects.retain(|(_, _, meta)| meta.machine.as_deref() == Some(machine));
    objects
}
