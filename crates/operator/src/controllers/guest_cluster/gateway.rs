//! Observes a guest's TLSRoute.

use guestcluster_external_apis::gateway::{RouteStatus, TlsRoute};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::gateway::Route;
use kube::ResourceExt;

use super::scope::Scope;
use crate::cache::convert;
use crate::cache::stores::{Stores, of_cluster};

pub(super) fn route(stores: &Stores, scope: &Scope<'_>) -> Option<Route> {
    let live = of_cluster(&stores.routes, scope.key, &scope.desired.identity.uid).pop()?;
    Some(convert_route(&live))
}

fn convert_route(live: &TlsRoute) -> Route {
    // A verdict on an earlier port or Gateway can stay in status.
    let conditions = || {
        let all = live.status.iter().flat_map(RouteStatus::conditions);
        all.filter(|c| {
            c.observed_generation.is_none() || c.observed_generation >= live.metadata.generation
        })
    };
    // Envoy Gateway calls a Service without ready endpoints unresolved, as it is before the first machine.
    let refusal = conditions()
        .filter(|c| c.reason != "EndpointsNotFound")
        .find(|c| c.status == "False" && ["Accepted", "ResolvedRefs"].contains(&&*c.type_));
    Route {
        meta: convert::meta(live),
        manifest_digest: live.annotations().get(RENDER).cloned(),
        is_accepted: conditions().any(|c| c.type_ == "Accepted" && c.status == "True"),
        refusal: refusal.map(|c| format!("{} {}", c.reason, c.message).trim().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_route_without_endpoints_is_not_refused() {
        let condition = |type_, status, reason| {
            json!({
                "type": type_, "status": status, "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        };
        for (accepted, unresolved, refusal) in [
            ("True", "EndpointsNotFound", None),
            ("False", "EndpointsNotFound", Some("Reason")),
            ("True", "BackendNotFound", Some("BackendNotFound")),
        ] {
            let conditions = [
                condition("ResolvedRefs", "False", unresolved),
                condition("Accepted", accepted, "Reason"),
            ];
            let live = json!({ "metadata": {}, "spec": {}, "status": { "parents": [{ "conditions": conditions }] } });
            let route = super::convert_route(&serde_json::from_value(live).unwrap());
            assert_eq!(
                (route.is_accepted, route.refusal.as_deref()),
                (accepted == "True", refusal)
            );
        }
    }
}
