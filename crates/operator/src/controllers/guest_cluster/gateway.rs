//! Observes a guest's TLSRoute.

use guestcluster_foreign::gateway::RouteStatus;
use guestcluster_planner::gateway::Route;
use guestcluster_planner::render;
use kube::ResourceExt;

use super::observe::convert;
use super::scope::Scope;
use crate::cache::stores::{Stores, of_cluster};

pub(super) fn route(stores: &Stores, scope: &Scope<'_>) -> Option<Route> {
    let live = of_cluster(&stores.routes, scope.key, &scope.desired.identity.uid).pop()?;
    // A verdict on an earlier port or Gateway can stay in status.
    let conditions = || {
        let all = live.status.iter().flat_map(RouteStatus::conditions);
        all.filter(|c| {
            c.observed_generation.is_none() || c.observed_generation >= live.metadata.generation
        })
    };
    let refusal = conditions()
        .find(|c| c.status == "False" && ["Accepted", "ResolvedRefs"].contains(&&*c.type_));
    let mut route = Route::default();
    route.meta = convert::meta(live.as_ref());
    route.render = live.annotations().get(render::RENDER).cloned();
    route.is_accepted = conditions().any(|c| c.type_ == "Accepted" && c.status == "True");
    route.refusal = refusal.map(|c| format!("{} {}", c.reason, c.message).trim().to_owned());
    Some(route)
}
