//! The ControllersAvailable and ComponentsHealthy conditions.

use guestcluster_api::conditions::Reason;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};

pub(super) fn available(facts: &Facts<'_>) -> Verdict {
    let components = &facts.observed.components;
    if components.leaderless.is_none() {
        return unknown(Reason::Pending, "Waiting for the guest API");
    }
    let Some(missing) = components.missing_leases() else {
        return yes(
            Reason::Available,
            "The scheduler and the controller manager renew their Leases",
        );
    };
    let refusal = components.refusal.as_ref().map(|own| &own.message);
    let cause = refusal.or(facts.observed.component_failure.as_ref());
    let cause = cause.map_or("Look for a webhook on Leases, and read the log", |own| own);
    no(Reason::LeaseNotHeld, format!("{missing}. {cause}"))
}

pub(super) fn healthy(facts: &Facts<'_>) -> Verdict {
    match &facts.observed.components.essentials {
        None => unknown(Reason::Pending, "Waiting for the guest API"),
        Some(outages) if outages.is_empty() => yes(
            Reason::Available,
            "DNS, Services, sign-in, logs and exec pass their checks",
        ),
        Some(outages) => no(Reason::ComponentFailing, outages.join(". ")),
    }
}
