//! Keeps each machine's address Service pointed at its VMI, and recreates it if deleted.
//!
//! Certificates, static Pods and etcd peers all refer to the Service's ClusterIP, so it must never
//! change. It is recorded on the user-data Secret, and is also in the etcd member's peer URL.

use std::borrow::Cow;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;

use super::{Flow, PlanBuilder, disruption, prerequisites};
use crate::facts::Context;
use crate::facts::machines::{MachineView, Phase};
use crate::manifests;
use crate::model::action::{Action, Kind};
use crate::model::desired::Pool;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let needs_route = |m: &&MachineView<'_>| {
        let is_removed = m.is_leaving() && m.vm.is_none() && m.vmi.is_none();
        let has_service = m.service.is_some_and(|service| !service.meta.deleting);
        has_service && !is_removed
    };
    for machine in context.machines.values().filter(needs_route) {
        route(context, plan, machine);
    }
    restore_services(context, plan);
    delete_wrong_services(context, plan)
}

/// Updates the operator's EndpointSlice after a restart or live migration, until a selector has
/// taken over. A stopped machine gets an empty slice, so that connections fail fast.
fn route(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    let (desired, name, target) = (context.desired, &machine.name, address(machine));
    let is_current = |addresses: &[String]| addresses.iter().map(String::as_str).eq(target);
    let slice = context.observed.slices.get(name);
    let may_switch = !desired.is_masqueraded() && !desired.identity.deleting;
    match (machine.service.and_then(|s| s.selected.as_ref()), slice) {
        (Some(_), None) => return,
        (Some(selected), Some(slice)) if may_switch && is_current(selected) => {
            let reason = "the Service selects the launcher Pod";
            return plan.delete(Kind::EndpointSlice, name, &slice.meta, reason);
        }
        (None, _) if may_switch => {
            if let Some(pool) = pool_of(context, machine) {
                plan.push(Action::Apply(manifests::address_service(
                    desired, &pool, name,
                )));
            }
        }
        _ => {}
    }
    if !is_current(slice.map_or(&[], |slice| &slice.addresses))
        && let Some(pool) = pool_of(context, machine)
    {
        plan.push(Action::Apply(manifests::address_slice(
            desired, &pool, name, target,
        )));
    }
}

/// A worker needs its address until it is drained, even if its pool was removed. The Service and its
/// slice depend only on the pool's name and role.
fn pool_of<'a>(context: &Context<'a>, machine: &MachineView<'_>) -> Option<Cow<'a, Pool>> {
    if let Some(pool) = context.desired.pool(&machine.pool) {
        return Some(Cow::Borrowed(pool));
    }
    Some(Cow::Owned(Pool {
        name: machine.pool.clone(),
        role: machine.role,
        ..context.desired.pools.first()?.clone()
    }))
}

fn address<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    let vmi = machine.vmi.filter(|vmi| vmi.phase == "Running")?;
    vmi.address.as_deref()
}

fn recorded_address<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    machine.user_data?.address.as_deref()
}

/// Deletes Services that came back with another ClusterIP, as they do from a backup. The field is
/// immutable, so a later plan recreates them.
fn delete_wrong_services(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let mut delete_unless_at = |name: &str, address: &str| {
        let service = context.observed.services.get(name);
        let wrong = service.filter(|service| service.cluster_ip.as_deref() != Some(address));
        if let Some(service) = wrong {
            let reason = format!("its ClusterIP must be {address}");
            plan.delete(Kind::Service, name, &service.meta, &reason);
        }
        wrong.is_some()
    };
    for machine in context
        .machines
        .values()
        .filter(|m| !m.is_unmanaged() && !m.is_leaving())
    {
        if let Some(address) = recorded_address(machine) {
            delete_unless_at(&machine.name, address);
        }
    }
    let identity = &context.desired.identity;
    if identity.taken_back_by.is_some()
        && let Some(address) = prerequisites::previous_cluster_ip(context)
        && delete_unless_at(&names::endpoint_service(&identity.name), &address)
    {
        // Later steps would take the wrong IP for a new endpoint and start a rollout.
        return Flow::Stop;
    }
    Flow::Next
}

/// Recreates deleted Services. The API server rejects this if the ClusterIP has been reassigned.
fn restore_services(context: &Context<'_>, plan: &mut PlanBuilder) {
    for machine in context.machines.values().filter(|m| is_service_missing(m)) {
        let name = &machine.name;
        let skip = machine.is_unmanaged()
            || machine.phase() == Phase::Leaving
            || disruption::will_replace(context, machine);
        if skip || plan.block_if_taken(context, name) {
            continue;
        }
        let Some(pool) = pool_of(context, machine) else {
            continue;
        };
        if let Some(address) = recorded_address(machine).or(machine.peer_address()) {
            let service = manifests::former_address_service(context.desired, &pool, name, address);
            plan.push(Action::Create(service));
        } else {
            plan.block_on_user(
                Reason::Degraded,
                format!(
                    "Service {name} was deleted and its IP cannot be recovered from etcd: \
                     recreate it with its previous clusterIP"
                ),
            );
        }
    }
}

/// Returns whether a machine has lost the Service it was bootstrapped with, but still has its disk.
pub(super) fn is_service_missing(machine: &MachineView<'_>) -> bool {
    let has_disk = machine.root_disk.is_some_and(|disk| !disk.meta.deleting);
    let is_native = machine.role == Role::ControlPlane && !machine.adopted;
    let needs_its_ip =
        recorded_address(machine).is_some() || (is_native && machine.joined_before());
    needs_its_ip && machine.service.is_none() && has_disk
}
