//! Serves a guest's API through a shared Gateway, which routes by the TLS server name.

use std::str::FromStr;

use guestcluster_api::{Reason, names};
use serde_json::json;

use crate::action::{Action, Blocker, Kind};
use crate::context::{Context, endpoint};
use crate::decide::{Flow, PlanBuilder};
use crate::desired::Desired;
use crate::observed::{Meta, Observed};
use crate::render;

/// A Gateway that the administrator offers to guests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gateway {
    namespace: String,
    name: String,
    domain: String,
}

impl FromStr for Gateway {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_name = |name: &str| {
            let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
            name.split('.')
                .all(|label| !label.is_empty() && label.bytes().all(is_allowed))
        };
        let parse = || {
            let (namespace, rest) = text.split_once('/')?;
            let (name, domain) = rest.split_once('=')?;
            [namespace, name, domain]
                .into_iter()
                .all(is_name)
                .then(|| Self {
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                    domain: domain.to_owned(),
                })
        };
        parse().ok_or(
            "expected NAMESPACE/NAME=DOMAIN in lowercase, such as edge/shared=k8s.example.com",
        )
    }
}

/// A guest's TLSRoute.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Route {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub render: Option<String>,
    /// The Gateway has accepted it.
    pub is_accepted: bool,
    /// Why the Gateway does not serve it.
    pub refusal: Option<String>,
}

fn offered(desired: &Desired) -> Option<&Gateway> {
    let name = desired.endpoint().gateway.as_ref()?;
    desired
        .settings
        .gateways
        .iter()
        .find(|gateway| gateway.name == *name)
}

/// The name and the namespace have no dots, so no other guest can have this hostname. A running guest
/// keeps its domain.
fn hostname(desired: &Desired, observed: &Observed) -> Option<String> {
    let prefix = format!("{}.{}.", desired.identity.name, desired.identity.namespace);
    let current = endpoint::in_kubeconfig(desired, observed).map(|(host, _)| host);
    let current = current.filter(|host| host.starts_with(&prefix));
    current.or_else(|| offered_hostname(desired))
}

fn offered_hostname(desired: &Desired) -> Option<String> {
    let (identity, domain) = (&desired.identity, &offered(desired)?.domain);
    Some(format!("{}.{}.{domain}", identity.name, identity.namespace))
}

/// Returns the endpoint's host. No machine is created for one that the Gateway has not accepted.
pub(crate) fn host(desired: &Desired, observed: &Observed) -> Option<String> {
    desired.endpoint().gateway.as_ref()?;
    let current = endpoint::in_kubeconfig(desired, observed).map(|(host, _)| host);
    let accepted = hostname(desired, observed).filter(|_| problem(desired, observed).is_none());
    accepted.or(current)
}

/// Returns why the Gateway does not serve the guest.
pub(crate) fn problem(desired: &Desired, observed: &Observed) -> Option<Blocker> {
    let gateway = desired.endpoint().gateway.as_ref()?;
    let route = names::endpoint_service(&desired.identity.name);
    let for_user = |message: String| Some(Blocker::for_user(Reason::RouteNotAccepted, message));
    match &observed.route {
        Some(Route {
            refusal: Some(cause),
            ..
        }) => for_user(format!(
            "Gateway {gateway} does not serve TLSRoute {route}: {cause}. It needs a listener for \
             this namespace on spec.controlPlane.endpoint.port, which is {}",
            desired.endpoint().port
        )),
        Some(Route {
            is_accepted: true, ..
        }) => None,
        _ if offered(desired).is_none() => {
            let known: Vec<_> = desired
                .settings
                .gateways
                .iter()
                .map(|known| &known.name)
                .collect();
            for_user(format!(
                "Gateway {gateway} is not offered: use one of {known:?}, or ask an administrator to \
                 extend the chart value gateways"
            ))
        }
        _ => Some(Blocker::wait(
            Reason::RouteNotAccepted,
            format!(
                "Waiting for Gateway {gateway} to accept TLSRoute {route}, which needs the Gateway API \
                 v1.5 or later and a running controller"
            ),
        )),
    }
}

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
        && endpoint::in_kubeconfig(desired, observed).map(|(host, _)| host) != hostname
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
    let metadata = render::metadata(desired, &name, &render::cluster_labels(desired));
    let route = render::object(Kind::TlsRoute, &metadata, &spec).with_digest();
    if observed
        .route
        .as_ref()
        .and_then(|live| live.render.as_deref())
        != route.digest()
    {
        plan.push(Action::Apply(route));
    }
}
