//! The AutoscalerReady condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::model::autoscaling::{is_enabled, pools, recorded};

pub(crate) fn ready(facts: &Facts<'_>) -> Verdict {
    let (desired, state) = (facts.desired, &facts.observed.autoscaler);
    let kept = desired
        .pools
        .iter()
        .filter(|pool| pool.autoscaling.is_none() && !pool.has_own_size);
    let kept = kept.map(|pool| {
        format!(
            "; pool {} keeps its {} machines until you change its replicas",
            pool.name, pool.replicas
        )
    });
    let kept = kept.collect::<Vec<_>>().concat();
    if !is_enabled(desired) {
        return unknown(
            Reason::AutoscalingDisabled,
            format!("No pool is autoscaled{kept}"),
        );
    }
    let name = names::autoscaler(&desired.identity.name);
    if let Some(owner) = facts.observed.name_conflicts.get(&name) {
        return no(
            Reason::NameTaken,
            format!("The name {name} is taken by {owner}: delete or rename that object"),
        );
    }
    if !state.available {
        let cause = match &state.failure {
            _ if !facts.status.initialised => "it waits for the control plane",
            Some(cause) => cause,
            None => "it is starting",
        };
        return no(
            Reason::AutoscalerUnavailable,
            format!("Deployment {name} is not available: {cause}"),
        );
    }
    let refusal = pools(desired).find_map(|(pool, _)| {
        let cause = recorded(facts.status, &pool.name)?.refusal.as_ref()?;
        Some(format!(
            "The last request to grow pool {} was refused. {cause}",
            pool.name
        ))
    });
    if let Some(message) = refusal {
        return yes(Reason::GrowthRefused, message);
    }
    let sizes = pools(desired).map(|(pool, range)| {
        format!(
            "{} has {} of {} to {}",
            pool.name, pool.replicas, range.min, range.max
        )
    });
    yes(
        Reason::Available,
        format!("Pool {}{kept}", sizes.collect::<Vec<_>>().join(", ")),
    )
}
