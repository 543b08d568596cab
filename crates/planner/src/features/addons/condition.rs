//! The AddonsReady condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::Cni;
use guestcluster_api::status::AddonPhase;

use crate::facts::verdict::{Facts, Verdict, no, pluralize, unknown, yes};
use crate::manifests::metrics_server;
use crate::model::observed::Probe;

pub(crate) fn ready(facts: &Facts<'_>) -> Verdict {
    let count = facts.status.addons.len();
    let lacks_certificates = metrics_server::lacks_certificates(facts.desired);
    if count == 0 && !lacks_certificates {
        yes(Reason::NoAddons, "The guest has no add-on manifests")
    } else if !facts.status.initialised {
        no(Reason::NotInitialised, "Waiting for the control plane")
    } else if matches!(facts.observed.guest, Probe::Unreachable(_)) {
        unknown(Reason::GuestUnreachable, "The guest API is unreachable")
    } else if let Some(message) = describe(facts, AddonPhase::Failed) {
        no(Reason::AddonFailed, message)
    } else if let Some(message) = describe(facts, AddonPhase::Progressing) {
        no(Reason::AddonProgressing, message)
    } else if lacks_certificates {
        unknown(
            Reason::AddonProgressing,
            "metrics-server starts once spec.security.kubeletCertificates is Signed in the running revision",
        )
    } else {
        yes(
            Reason::Available,
            format!("{} ready", pluralize(count, "add-on")),
        )
    }
}

/// Without flannel, a failed add-on is the likely cause of Nodes that are not Ready.
pub(crate) fn add_cni_hint(facts: &Facts<'_>, ready: &mut Verdict) {
    if facts.desired.cni == Cni::None
        && ready.1 == Reason::Degraded
        && let Some(failure) = describe(facts, AddonPhase::Failed)
    {
        ready.2 = format!("{failure}. {}", ready.2);
    }
}

fn describe(facts: &Facts<'_>, phase: AddonPhase) -> Option<String> {
    let addons = facts
        .status
        .addons
        .iter()
        .filter(|addon| addon.phase == phase);
    let messages: Vec<_> = addons
        .map(|addon| format!("Add-on {}: {}", addon.name, addon.message))
        .collect();
    (!messages.is_empty()).then(|| messages.join(". "))
}
