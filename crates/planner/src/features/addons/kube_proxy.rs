//! Stops kube-proxy in a running guest. Its DaemonSet stays, because only `kubeadm init` creates one.

use guestcluster_api::conditions::Reason;
use guestcluster_api::status::{AddonPhase, GuestClusterStatus};

use super::{BUILT_IN, statuses};
use crate::facts::Context;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::Action;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, guest) = (context.desired, context.initialised_guest());
    if guest.and_then(|own| own.is_kube_proxy_stopped) != Some(desired.kube_proxy) {
        return Flow::Next;
    }
    // One of them may be its replacement.
    let addons = statuses(
        desired,
        context.observed,
        plan.inner.addons.as_ref(),
        context.previous,
    );
    let awaited = addons
        .iter()
        .find(|own| own.phase != AddonPhase::Ready && !own.name.starts_with(BUILT_IN));
    match awaited.filter(|_| !desired.kube_proxy) {
        Some(addon) => {
            let message = format!(
                "kube-proxy keeps running until the add-on {} is ready",
                addon.name
            );
            plan.block(Reason::AddonsOutdated, message);
        }
        None => plan.push(Action::StopKubeProxy(!desired.kube_proxy)),
    }
    Flow::Next
}

/// Returns `status.keepsKubeProxy`.
pub(crate) fn is_kept(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> bool {
    let guest = observed.guest.known();
    !desired.kube_proxy
        && guest.map_or(previous.keeps_kube_proxy, |own| {
            own.is_kube_proxy_stopped.is_some()
        })
}
