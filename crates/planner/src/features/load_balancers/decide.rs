//! Maintains mirrors, their backends and the status of the guest's LoadBalancer Services.

use guestcluster_api::conditions::Reason;
use guestcluster_api::operations::Activity;

use crate::facts::silence;
use crate::facts::{Context, backends};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests;
use crate::manifests::mirrors::{admit, is_applied, mirrors};
use crate::model::action::{Action, Kind, LoadBalancerAction};
use crate::model::load_balancers::guest_service::{GuestService, ServiceStatus};

/// Only the guest limits the number of refused Services, so their status is written in batches.
const BATCH: usize = 5;

/// Moves traffic between the machines that pass `is_selected`.
fn route(context: &Context<'_>, plan: &mut PlanBuilder, is_selected: impl Fn(&String) -> bool) {
    for (machine, labels) in backends::changes(context, &plan.withdrawn) {
        if is_selected(&machine) {
            let action = LoadBalancerAction::SetBackend { machine, labels };
            plan.push(Action::LoadBalancer(action));
        }
    }
    for (name, is_marked) in &context.observed.silent {
        if !is_marked && is_down(context, name) {
            let action = LoadBalancerAction::MarkPodsUnready(name.clone());
            plan.push(Action::LoadBalancer(action));
        }
    }
}

fn is_down(context: &Context<'_>, name: &String) -> bool {
    let machine = context.machines.get(name);
    machine.is_some_and(|machine| silence::is_down(context, machine))
}

/// The part of [`step`] that needs no list of the guest's Services.
pub(crate) fn avoid_dead(context: &Context<'_>, plan: &mut PlanBuilder) {
    route(context, plan, |name| is_down(context, name));
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    route(context, plan, |_| true);
    if !context.observed.warming_up.is_empty() {
        plan.requeue_at(context.in_seconds(1), "backend probe");
    }
    if !context.desired.load_balancers.is_enabled() {
        disable(context, plan);
    } else if context.observed.guest_services.known().is_some() {
        sync(context, plan);
    }
    Flow::Next
}

fn set_status(service: &GuestService, status: Option<ServiceStatus>) -> Action {
    Action::LoadBalancer(LoadBalancerAction::SetStatus {
        service: service.id.clone(),
        status,
    })
}

fn sync(context: &Context<'_>, plan: &mut PlanBuilder) {
    let observed = context.observed;
    let (mut needed, mut refusals) = (Vec::new(), Vec::new());
    for admission in admit(context.desired, observed) {
        let (service, (reason, status)) = (admission.service, admission.status(observed));
        let update =
            (service.status.as_ref() != Some(&status)).then(|| set_status(service, Some(status)));
        let Ok(mirror) = admission.mirror else {
            needed.extend(admission.kept.cloned());
            refusals.extend(update);
            continue;
        };
        needed.push(mirror.name.clone());
        let live = observed.services.get(&mirror.name);
        match live {
            None => plan.push(Action::Apply(manifests::with_ipv4(mirror))),
            Some(live) if live.meta.deleting || is_applied(&mirror, live) => {}
            Some(_) => plan.push(Action::Apply(mirror)),
        }
        // A new mirror often has its address by the next reconcile.
        if live.is_some() || reason != Reason::LoadBalancerPending {
            plan.inner.actions.extend(update);
        }
    }
    plan.inner.actions.extend(refusals.into_iter().take(BATCH));
    // Cancelling a restore brings back the Services that the snapshot lacks.
    if context.runs(Activity::Pruning) {
        for (name, mirror) in mirrors(observed).filter(|(name, _)| !needed.contains(name)) {
            plan.delete(
                Kind::Service,
                name,
                &mirror.meta,
                "no guest Service uses it",
            );
        }
    }
}

/// Clears the guest's statuses first, because the guest is not watched once the mirrors are gone.
fn disable(context: &Context<'_>, plan: &mut PlanBuilder) {
    let observed = context.observed;
    let services = observed.guest_services.known().into_iter().flatten();
    let updates = services
        .filter(|service| service.status.is_some())
        .map(|service| set_status(service, None));
    let updates: Vec<_> = updates
        .filter(|update| !observed.rejections.contains_key(&update.id()))
        .take(BATCH)
        .collect();
    if updates.is_empty() {
        for (name, mirror) in mirrors(observed) {
            plan.delete(
                Kind::Service,
                name,
                &mirror.meta,
                "spec.loadBalancers is disabled",
            );
        }
    }
    plan.inner.actions.extend(updates);
}
