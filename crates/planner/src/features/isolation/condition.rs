//! The NetworkIsolated condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::network_policy::coverage::{Coverage, coverage};
use crate::manifests::network_policy::pod_cidrs;
use crate::model::cidr::Cidr;
use crate::model::isolation::Direction;
use crate::model::observed::Probe;

pub(crate) fn isolated(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = Direction::ALL.into_iter().find_map(|own| gap(facts, own)) {
        return verdict;
    }
    let policy = names::network_policy(&facts.desired.identity.name);
    match &facts.observed.isolation.is_enforced {
        Probe::NotProbed => unknown(
            Reason::Pending,
            format!("Waiting for NetworkPolicy {policy} and a Ready control-plane machine"),
        ),
        Probe::Unreachable(error) => unknown(Reason::GuestUnreachable, error),
        Probe::Known(false) => no(
            Reason::IsolationNotEnforced,
            format!(
                "The operator reaches a kubelet despite NetworkPolicy {policy}: use a CNI that enforces \
                 NetworkPolicies, and remove any rule that opens port 10250"
            ),
        ),
        Probe::Known(true) if has_unknown_address(facts) => unknown(
            Reason::IsolationIncomplete,
            "Machines have addresses outside the known pod CIDRs, so the policy cannot tell Pods from \
             other peers: set the chart value infra.podCIDRs",
        ),
        Probe::Known(true) => yes(
            Reason::IsolationEnforced,
            format!("The infrastructure enforces NetworkPolicy {policy}"),
        ),
    }
}

fn gap(facts: &Facts<'_>, direction: Direction) -> Option<Verdict> {
    let name = direction.as_str();
    Some(match coverage(facts.desired, facts.observed, direction) {
        Coverage::Restricted => return None,
        Coverage::Disabled if facts.desired.settings.isolation.enabled => unknown(
            Reason::IsolationDisabled,
            format!("{name} is not restricted, because spec.network.isolation.enabled is false"),
        ),
        Coverage::Disabled => unknown(
            Reason::IsolationDisabled,
            format!("{name} is not restricted, because the chart value isolation.enabled is false"),
        ),
        Coverage::LeftTo(policy) => unknown(
            Reason::IsolationIncomplete,
            format!("{name} is left to NetworkPolicy {policy}, which further rules would weaken"),
        ),
        Coverage::AwaitsProxy => no(
            Reason::IsolationIncomplete,
            "Egress is not restricted yet, because that could cut the workers off from their External \
             endpoint: list its proxy or Gateway in the chart value isolation.allowTo",
        ),
    })
}

fn has_unknown_address(facts: &Facts<'_>) -> bool {
    let pods = pod_cidrs(facts.desired, facts.observed);
    let vmis = facts.observed.vmis.values();
    vmis.filter_map(|vmi| format!("{}/32", vmi.address.as_ref()?).parse::<Cidr>().ok())
        .any(|address| !pods.iter().any(|pods| pods.overlaps(address)))
}
