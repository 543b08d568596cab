//! Serves a guest's API through a shared Gateway, which routes by the TLS server name.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use serde_json::json;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::manifests;
use crate::model::action::{Action, Blocker, Kind};
use crate::model::address;
use crate::model::gateway::{hostname, offered, offered_hostname, problem};

/// Maintains the route. Until the first machine, the endpoint can be corrected, so neither the
/// kubeconfig nor the acceptance of an earlier route lets the plan go on.
pub(crate) fn sync_route(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    if !(context.previous.awaits_first_machine() && context.machines.is_empty()) {
        apply_route(context, plan, hostname(desired, observed));
        return Flow::Next;
    }
    let (name, reason) = (
        names::endpoint_service(&desired.identity.name),
        "the endpoint changed",
    );
    let (planned, hostname) = (plan.inner.actions.len(), offered_hostname(desired));
    if let (Some(route), None) = (&observed.route, &hostname) {
        plan.delete(Kind::TlsRoute, &name, &route.meta, reason);
    }
    if desired.endpoint().gateway.is_none() {
        return Flow::Next;
    }
    let kubeconfig = names::secrets::kubeconfig(&desired.identity.name);
    if let Some(secret) = observed.secrets.get(&kubeconfig)
        && address::in_kubeconfig(desired, observed).map(|(host, _)| host) != hostname
    {
        plan.delete(Kind::Secret, &kubeconfig, &secret.meta, reason);
    }
    apply_route(context, plan, hostname);
    let updating = (plan.inner.actions.len() > planned).then(|| {
        Blocker::wait(
            Reason::RouteNotAccepted,
            format!("Updating TLSRoute {name}"),
        )
    });
    let Some(blocker) = problem(desired, observed).or(updating) else {
        return Flow::Next;
    };
    plan.block_once(blocker);
    Flow::Stop
}

fn apply_route(context: &Context<'_>, plan: &mut PlanBuilder, hostname: Option<String>) {
    let (desired, observed) = (context.desired, context.observed);
    let (Some(gateway), Some(hostname)) = (offered(desired), hostname) else {
        return;
    };
    let (name, port) = (
        names::endpoint_service(&desired.identity.name),
        desired.endpoint().port,
    );
    let spec = json!({
        "parentRefs": [{ "namespace": gateway.namespace, "name": gateway.name, "port": port }],
        "hostnames": [hostname],
        "rules": [{ "backendRefs": [{ "name": name, "port": port }] }],
    });
    let metadata = manifests::metadata(desired, &name, &manifests::cluster_labels(desired));
    let route = manifests::object(Kind::TlsRoute, &metadata, &spec).with_digest();
    if observed
        .route
        .as_ref()
        .and_then(|live| live.manifest_digest.as_deref())
        != route.digest()
    {
        plan.push(Action::Apply(route));
    }
}
