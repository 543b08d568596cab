//! The LoadBalancersReady condition.

use guestcluster_api::conditions::Reason;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::mirrors::admit;
use crate::model::observed::Probe;

pub(crate) fn ready(facts: &Facts<'_>) -> Verdict {
    if !facts.desired.load_balancers.is_enabled() {
        return unknown(
            Reason::LoadBalancersDisabled,
            "LoadBalancer Services are not mirrored: set spec.loadBalancers.enabled",
        );
    }
    match &facts.observed.guest_services {
        Probe::Known(_) => summary(facts),
        Probe::NotProbed => unknown(Reason::Pending, "Waiting for the guest API"),
        Probe::Unreachable(error) => unknown(
            Reason::GuestUnreachable,
            format!(
                "Cannot list the guest's Services, so its load balancers stay unchanged: {error}"
            ),
        ),
    }
}

fn summary(facts: &Facts<'_>) -> Verdict {
    let all = admit(facts.desired, facts.observed);
    let statuses = all
        .iter()
        .map(|admission| (&admission.service.id, admission.status(facts.observed)));
    let problems: Vec<_> = statuses
        .filter(|(_, (reason, _))| *reason != Reason::Available)
        .collect();
    let count = format!(
        "{} of {} load balancers are ready",
        all.len() - problems.len(),
        all.len()
    );
    match problems.first() {
        Some((id, (reason, status))) => no(
            *reason,
            format!("{count}. Service {id}: {}", status.message),
        ),
        None => yes(Reason::Available, count),
    }
}
