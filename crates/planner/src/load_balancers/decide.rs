//! Maintains mirrors, their backends and the status of the guest's LoadBalancer Services.

use guestcluster_api::Reason;
use guestcluster_api::operations::Activity;
use k8s_openapi::jiff::SignedDuration;

use crate::action::{Action, Kind, LoadBalancerAction};
use crate::context::{Context, eviction};
use crate::decide::{Flow, PlanBuilder, Wait};
use crate::load_balancers::{GuestService, ServiceStatus, admit, backends, is_applied, mirrors};
use crate::machines::MachineView;
use crate::render;
use crate::time::after;

/// Only the guest limits the number of refused Services, so their status is written in batches.
const BATCH: usize = 5;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    for (machine, labels) in backends::changes(context, &plan.withdrawn) {
        plan.push(Action::LoadBalancer(LoadBalancerAction::SetBackend {
            machine,
            labels,
        }));
    }
    if !context.observed.warming_up.is_empty() {
        plan.requeue_at(context.in_seconds(1), "backend probe");
    }
    if !context.desired.load_balancers.enabled {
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
            None => plan.push(Action::Apply(render::with_ipv4(mirror))),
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

/// Time for a mirror to stop using a backend, and for requests in flight.
const BACKEND_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(5);

/// Waits until the guest's load balancers avoid the machine, unless no other can take over.
pub(crate) fn withdraw(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let pod = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
    let Some(pod) = pod.filter(|_| context.desired.load_balancers.enabled) else {
        return Ok(());
    };
    plan.withdrawn.insert(machine.name.clone());
    if eviction::is_forced(context, machine) {
        return Ok(());
    }
    let is_backend = !pod.backend_labels.is_empty();
    let mut changes = backends::changes(context, &plan.withdrawn).into_iter();
    let is_changing = changes.any(|(machine, labels)| {
        let action = Action::LoadBalancer(LoadBalancerAction::SetBackend { machine, labels });
        !context.observed.rejections.contains_key(&action.id())
    });
    let deadline = pod
        .backend_removed
        .map(|since| after(since, BACKEND_GRACE_PERIOD));
    if (is_backend && is_changing) || deadline.is_some_and(|deadline| context.now < deadline) {
        return Err(Wait::For(
            "load balancer traffic to move to other machines".to_owned(),
        ));
    }
    match context.observed.warming_up.first() {
        Some(other) if is_backend => Err(Wait::For(format!(
            "the node ports of {other} to accept connections"
        ))),
        _ => Ok(()),
    }
}
