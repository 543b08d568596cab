//! Boots the new control plane's first machine while the old one still serves.
//!
//! Invariants:
//! 1. The machine runs `kubeadm init` only after the server's Service has the gate port, which it
//!    gets in phase `Restoring`.
//! 2. Until the old control plane stops, the other steps do not see the machine.
//! 3. A restore never waits for it. It takes only spare capacity, and any trouble discards it.

use guestcluster_api::names;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::RestoreStatus;

use super::Restore;
use crate::facts::machines::Phase;
use crate::facts::{Context, restore, standby};
use crate::features::restore::{early_machines, server};
use crate::lifecycle::{Flow, PlanBuilder, cleanup, provision};
use crate::manifests::spread;
use crate::model::action::{Action, Kind};
use crate::model::observed::Observed;

/// Keeps a paused guest from holding a host with a machine that the forced drain cannot see.
pub(crate) fn leave_forced_hosts(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (observed, restore) = (context.unfiltered, context.previous.restore.iter());
    for name in restore.flat_map(early_machines) {
        if let Some(vmi) = observed.vmis.get(name)
            && !context.runs(Activity::Restore)
            && !vmi.meta.deleting
            && (vmi.host.as_ref()).is_some_and(|host| observed.infra.forced.contains(host))
        {
            plan.delete(Kind::Vmi, name, &vmi.meta, "forced host drain");
            return Flow::Stop;
        }
    }
    Flow::Next
}

/// Returns the discarded machines that still have objects.
pub(super) fn undeleted(observed: &Observed, status: &RestoreStatus) -> Vec<String> {
    let exists = |name: &&String| {
        observed.vms.contains_key(*name)
            || observed.vmis.contains_key(*name)
            || !cleanup::leftovers(observed, name).is_empty()
    };
    let machines = status.discarded_machines.iter();
    machines.filter(exists).cloned().collect()
}

impl Restore<'_> {
    /// Names, creates or discards the machine. `after` sees it instead of the old machines.
    pub(super) fn prepare_first_machine(&mut self, after: &Context<'_>) -> Flow {
        if self.status.first_machine.is_some() {
            self.create_first_machine(after);
            return Flow::Next;
        }
        if !self.may_boot_early() {
            return Flow::Next;
        }
        let pool = names::CONTROL_PLANE_POOL;
        let ordinal = self.context.ordinals().last(pool) + 1;
        let name = names::machine(&self.context.desired.identity.name, pool, ordinal);
        self.record(RestoreStatus {
            first_machine: Some(name),
            ..self.status.clone()
        })
    }

    fn may_boot_early(&self) -> bool {
        let (context, request) = (self.context, &self.status.request);
        let Some(pool) = context.desired.pool(names::CONTROL_PLANE_POOL) else {
            return false;
        };
        // A member's snapshot may be served by an earlier request's Service, whose gate is open.
        request.location.is_some()
            && !request.volumes
            && self.status.discarded_machines.is_empty()
            && context.initialised
            && !self.has_pending_edit()
            && !(context.machines.values()).any(|m| standby::must_move(context, m))
            && spread::required_key(pool).is_none()
            && standby::has_spare_room(context, pool)
    }

    pub(super) fn create_first_machine(&mut self, after: &Context<'_>) {
        let service = after.observed.services.get(&self.server_name());
        if let Some(name) = &self.status.first_machine
            && let Some(pool) = after.desired.pool(names::CONTROL_PLANE_POOL)
            && service.is_some_and(|service| service.cluster_ip.is_some())
        {
            provision::create_machine(after, self.plan, pool, name);
        }
    }

    /// The other members' disks fill while the old machines shut down, but never ahead of the first machine's.
    pub(super) fn prepare_other_members(&mut self) {
        let (context, first) = (self.context, self.status.first_machine.as_ref());
        if first
            .and_then(|name| context.machines.get(name))
            .is_some_and(|m| m.is_filling_disk() || m.host().is_some())
            && let Some(pool) = context.desired.pool(names::CONTROL_PLANE_POOL)
        {
            provision::prepare_disks(context, self.plan, pool);
        }
    }

    /// Otherwise the old control plane would stop for a machine that cannot take over.
    pub(super) fn discard_unfit_machine(&mut self, after: &Context<'_>) -> Option<Flow> {
        let machine = after.machines.get(self.status.first_machine.as_ref()?)?;
        let service = after.observed.services.get(&self.server_name());
        let is_unfit = !matches!(machine.phase(), Phase::Creating | Phase::Booting)
            || restore::is_lost_to(machine, service)
            || standby::must_move(after, machine)
            || after.is_outdated(machine);
        let mut status = self.status.clone();
        status
            .discarded_machines
            .extend(status.first_machine.take());
        is_unfit.then(|| self.record(status))
    }

    pub(super) fn delete_discarded_machines(&mut self) -> Flow {
        let machines = &self.status.discarded_machines;
        let are_gone = self.delete_machines(machines, "the restore does not need it");
        // Until then, the entry keeps the request from booting another.
        if are_gone && !machines.is_empty() && self.status.phase.is_finished() {
            return self.record(RestoreStatus {
                discarded_machines: Vec::new(),
                ..self.status.clone()
            });
        }
        if self.plan.has_disruption() {
            Flow::Stop
        } else {
            Flow::Next
        }
    }

    /// The old control plane must be off.
    pub(super) fn open_gate(&mut self) {
        let (context, name) = (self.context, self.server_name());
        let service = context.observed.services.get(&name);
        if self.status.first_machine.is_some()
            && service.is_some_and(|service| !server::has_gate(service))
        {
            let service = server::service_with_gate(context.desired, &name);
            self.plan.push(Action::Apply(service));
        }
    }
}
