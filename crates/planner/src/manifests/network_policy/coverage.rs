//! Decides which directions a guest's NetworkPolicy restricts.

use guestcluster_api::spec::EndpointType;
use guestcluster_api::{labels, names};
use kube::core::SelectorExt;

use super::{requested, restricts_egress};
use crate::manifests::virtual_machine;
use crate::model::desired::Desired;
use crate::model::isolation::Direction;
use crate::model::observed::Observed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage<'a> {
    Restricted,
    /// The chart or the spec turns it off.
    Disabled,
    /// Policies add up, so ours would open this one of the site.
    LeftTo(&'a str),
    /// Running workers may reach their endpoint through a Pod or a host that no rule names yet.
    AwaitsProxy,
}

pub(crate) fn coverage<'a>(
    desired: &Desired,
    observed: &'a Observed,
    direction: Direction,
) -> Coverage<'a> {
    let (site, own) = (&desired.settings.isolation, &desired.network.isolation);
    let is_requested = match direction {
        Direction::Ingress => requested(desired).is_some(),
        Direction::Egress => restricts_egress(desired),
    };
    if is_requested {
        return Coverage::Restricted;
    }
    // A tenant may expose its own machines, but not the rest of the site.
    if !site.enabled || (direction == Direction::Ingress && own.is_some()) {
        return Coverage::Disabled;
    }
    let name = names::network_policy(&desired.identity.name);
    let live = observed.network_policies.get(&name);
    let is_in_force = live.is_some_and(|live| live.restricts(direction));
    if let Some(policy) = site_policy(desired, observed, direction, is_in_force) {
        return Coverage::LeftTo(policy);
    }
    let has_rules = !site.allow_to.is_empty() || own.iter().any(|own| !own.allow_to.is_empty());
    let may_cut_off = direction == Direction::Egress
        && desired.endpoint().type_ == EndpointType::External
        && !observed.vms.is_empty();
    if may_cut_off && !is_in_force && !has_rules {
        Coverage::AwaitsProxy
    } else {
        Coverage::Restricted
    }
}

/// Once our rules are in force, only a policy that allows nothing displaces them. One that allows
/// something, such as a scraper, was written to add to ours, and alone it would cost etcd its quorum.
fn site_policy<'a>(
    desired: &Desired,
    observed: &'a Observed,
    direction: Direction,
    is_in_force: bool,
) -> Option<&'a str> {
    let mut policies = observed.isolation.site_policies.iter();
    let (name, _) = policies.find(|(_, policy)| {
        let rules = policy.rules.get(&direction);
        rules.is_some_and(|count| *count == 0 || !is_in_force)
            && desired.pools.iter().any(|pool| {
                let mut vm = virtual_machine(desired, pool, &pool.name, None).body;
                let mut own = vm["spec"]["template"]["metadata"]["labels"].take();
                own[labels::KUBEVIRT_APP] = labels::KUBEVIRT_LAUNCHER.into();
                let own = serde_json::from_value(own).unwrap_or_default();
                policy.selector.matches(&own)
            })
    })?;
    Some(name)
}
