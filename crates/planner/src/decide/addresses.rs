//! Keeps each machine's address Service pointed at its VMI, and recreates it if deleted.
//!
//! Certificates, static Pods and etcd peers all refer to the Service's ClusterIP, so it must never
//! change. It can be recovered from the etcd member's peer URL.

use guestcluster_api::Reason;
use guestcluster_api::labels::Role;

use super::{Flow, PlanBuilder, disruption};
use crate::action::Action;
use crate::context::Context;
use crate::machines::{MachineView, Phase};
use crate::render;

/// Updates EndpointSlices after a restart or live migration. A stopped machine gets an empty slice,
/// so that connections fail fast instead of timing out.
pub(super) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let needs_slice = |m: &&MachineView<'_>| {
        let is_removed = m.is_leaving() && m.vm.is_none() && m.instance.is_none();
        let has_service = m.service.is_some_and(|service| !service.meta.deleting);
        has_service && !is_removed
    };
    for machine in context.machines.values().filter(needs_slice) {
        let target = address(machine);
        let current = context.observed.slices.get(&machine.name);
        let is_current = match (current, target) {
            (None, None) => true,
            (None, Some(_)) => false,
            (Some(slice), target) => slice.addresses.iter().map(String::as_str).eq(target),
        };
        if let (false, Some(pool)) = (is_current, context.desired.pool(&machine.pool)) {
            let slice = render::address_slice(context.desired, pool, &machine.name, target);
            plan.push(Action::Apply(slice));
        }
    }
    restore_services(context, plan);
    Flow::Next
}

fn address<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    let vmi = machine.instance.filter(|vmi| vmi.phase == "Running")?;
    vmi.address.as_deref()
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
        if let (Some(address), Some(pool)) =
            (machine.peer_address(), context.desired.pool(&machine.pool))
        {
            let service = render::former_address_service(context.desired, pool, name, address);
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

/// Returns whether a joined machine has lost its Service but still has its disk.
pub(super) fn is_service_missing(machine: &MachineView<'_>) -> bool {
    let has_disk = machine.root_disk.is_some_and(|disk| !disk.meta.deleting);
    let is_native = machine.role == Role::ControlPlane && !machine.adopted;
    is_native && machine.service.is_none() && machine.joined_before() && has_disk
}
