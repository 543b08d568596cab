//! The shared Gateway, and a guest's host name and route on it.

use std::str::FromStr;

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;

use super::action::Blocker;
use super::address;
use super::desired::Desired;
use super::observed::{Meta, Observed};

/// A Gateway that the administrator offers to guests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gateway {
    pub(crate) namespace: String,
    pub(crate) name: String,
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
pub struct Route {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub manifest_digest: Option<String>,
    /// The Gateway has accepted it.
    pub is_accepted: bool,
    /// Why the Gateway does not serve it.
    pub refusal: Option<String>,
}

pub(crate) fn offered(desired: &Desired) -> Option<&Gateway> {
    let name = desired.endpoint().gateway.as_ref()?;
    desired
        .settings
        .gateways
        .iter()
        .find(|gateway| gateway.name == *name)
}

/// The name and the namespace have no dots, so no other guest can have this hostname. A running guest
/// keeps its domain.
pub(crate) fn hostname(desired: &Desired, observed: &Observed) -> Option<String> {
    let prefix = format!("{}.{}.", desired.identity.name, desired.identity.namespace);
    let current = address::in_kubeconfig(desired, observed).map(|(host, _)| host);
    let current = current.filter(|host| host.starts_with(&prefix));
    current.or_else(|| offered_hostname(desired))
}

pub(crate) fn offered_hostname(desired: &Desired) -> Option<String> {
    let (identity, domain) = (&desired.identity, &offered(desired)?.domain);
    Some(format!("{}.{}.{domain}", identity.name, identity.namespace))
}

/// Returns the endpoint's host. No machine is created for one that the Gateway has not accepted.
pub(crate) fn host(desired: &Desired, observed: &Observed) -> Option<String> {
    desired.endpoint().gateway.as_ref()?;
    let current = address::in_kubeconfig(desired, observed).map(|(host, _)| host);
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
