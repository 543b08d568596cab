//! Reports the N+1 check and `maxPerHost` violations.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::CapacityPolicy;
use guestcluster_api::status::{CapacityStatus, GuestClusterStatus};

use crate::facts::spread;
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, pluralize, unknown, yes};
use crate::model::desired::Desired;
use crate::model::n_plus_one::{GuestAnalysis, Loss, shortfall_message, zone_label};
use crate::model::observed::Observed;

fn analysis(observed: &Observed) -> Option<&GuestAnalysis> {
    observed.fleet.as_ref()?.analysis.as_ref()
}

/// Returns `status.capacity`. The previous value is kept until the first analysis.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> CapacityStatus {
    let is_enabled = desired.capacity_policy != CapacityPolicy::Ignore;
    if is_enabled && observed.fleet.is_none() {
        return previous.capacity.clone();
    }
    let Some(analysis) = analysis(observed).filter(|_| is_enabled) else {
        return CapacityStatus::default();
    };
    let worst = analysis.worst().map(|(host, _)| host.clone());
    let is_known = worst.is_some() || analysis.inconclusive.is_empty();
    let zones = analysis.zones.as_ref().filter(|zones| zones.count > 0);
    let worst_zone = zones.and_then(|zones| Some(zones.worst()?.0.clone()));
    let zones = zones.filter(|zones| worst_zone.is_some() || zones.inconclusive.is_empty());
    CapacityStatus {
        survives_host_loss: is_known.then_some(worst.is_none()),
        worst_host: worst,
        survives_zone_loss: zones.map(|_| worst_zone.is_none()),
        worst_zone,
    }
}

pub(super) fn available(facts: &Facts<'_>) -> Verdict {
    if facts.desired.capacity_policy == CapacityPolicy::Ignore {
        return unknown(
            Reason::CapacityIgnored,
            "The N+1 check is disabled because spec.capacityPolicy is Ignore",
        );
    }
    let refused = [Reason::HostLossNotSurvived, Reason::ZoneLossNotSurvived];
    if let Some(verdict) = blocked_by(facts, &refused) {
        return verdict;
    }
    if let Some((_, reason, message)) = blocked_by(facts, &[Reason::CapacityUnknown]) {
        return unknown(reason, message);
    }
    if facts.observed.fleet.is_none() {
        return unknown(Reason::CapacityUnknown, "N+1 analysis has not run yet");
    }
    let Some(analysis) = analysis(facts.observed) else {
        return unknown(Reason::CapacityUnknown, "No VMs to analyse yet");
    };
    if let Some((host, loss)) = analysis.worst() {
        let message = failure_message(host, loss, &analysis.losses, str::to_owned);
        return no(Reason::HostLossNotSurvived, message);
    }
    let zones = analysis.zones.as_ref();
    if let Some((zones, (name, loss))) = zones.and_then(|zones| Some((zones, zones.worst()?))) {
        let message = failure_message(name, loss, &zones.losses, zone_label);
        return no(Reason::ZoneLossNotSurvived, message);
    }
    let zones_not_known = zones.iter().flat_map(|zones| &zones.inconclusive);
    let hosts_not_known = analysis.inconclusive.iter().cloned();
    let inconclusive: Vec<String> = hosts_not_known
        .chain(zones_not_known.map(|name| zone_label(name)))
        .collect();
    if !inconclusive.is_empty() {
        return unknown(
            Reason::CapacityUnknown,
            format!(
                "N+1 analysis reached its search limit without a result for {}",
                inconclusive.join(", ")
            ),
        );
    }
    match zones {
        None => yes(
            Reason::SurvivesHostLoss,
            "N+1 check passes: all machines still fit if any one host fails",
        ),
        Some(zones) if zones.count == 0 => unknown(
            Reason::CapacityUnknown,
            format!(
                "spec.capacityScope is Zone, but no host has the label {}",
                spread::zone_key(facts.desired)
            ),
        ),
        Some(_) => yes(
            Reason::SurvivesHostLoss,
            "N+1 check passes: all machines still fit if any one host or zone fails",
        ),
    }
}

/// Names all failing hosts or zones, and explains the worst one.
fn failure_message(
    name: &str,
    loss: &Loss,
    all: &BTreeMap<String, Loss>,
    label: fn(&str) -> String,
) -> String {
    let remedy = loss.recommendation.as_deref();
    let worst = shortfall_message(&label(name), &loss.unplaced, &loss.why, remedy);
    let others = all.keys().filter(|other| *other != name);
    let others: Vec<String> = others.map(|other| label(other)).collect();
    if others.is_empty() {
        return format!("N+1 check fails. {worst}");
    }
    let others = others.join(", ");
    format!("N+1 check fails. {worst}. The check also fails for {others}")
}

/// Reports hosts that exceed the tenant's `maxPerHost`.
pub(super) fn tenant_cap_exceeded(facts: &Facts<'_>) -> Option<Verdict> {
    let violations = &analysis(facts.observed)?.cap_violations;
    let first = violations.first()?;
    let all = violations
        .iter()
        .map(|violation| format!("{} runs {}", violation.host, violation.carried));
    let all = all.collect::<Vec<_>>().join(", ");
    Some(no(
        Reason::TenantCapExceeded,
        format!(
            "maxPerHost allows {} of tenant {} per host, but {all}: raise maxPerHost, or ask an \
             administrator to add hosts and move machines with `kubectl delete vmi`",
            pluralize(first.cap, "machine"),
            facts.desired.tenant
        ),
    ))
}
