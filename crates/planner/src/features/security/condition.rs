//! The NetworkPoliciesEnforced condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::Cni;
use guestcluster_api::status::AddonPhase;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::security::policy_engine::is_enabled;
use crate::model::security::POLICY_ENGINE;

pub(crate) fn is_in_use(facts: &Facts<'_>) -> bool {
    facts.desired.security.network_policies == Some(true)
        || facts.observed.security.has_policies == Some(true)
}

pub(crate) fn enforced(facts: &Facts<'_>) -> Verdict {
    let pending = || unknown(Reason::Pending, "Waiting for the guest API");
    if facts.desired.cni != Cni::Flannel {
        return unknown(
            Reason::EnforcementDisabled,
            "NetworkPolicies are left to the guest's own CNI",
        );
    }
    let mut addons = facts.status.addons.iter();
    let engine = addons.find(|addon| addon.name == POLICY_ENGINE);
    if !is_enabled(facts.desired, facts.observed) {
        // Status lists an add-on until its objects are gone.
        if engine.is_some() {
            return unknown(
                Reason::AddonProgressing,
                "kube-network-policies is turned off, but may enforce until it is removed: see the \
                 AddonsReady condition",
            );
        }
        let advice = "The guest has NetworkPolicies, and flannel enforces none: remove \
                      spec.security.networkPolicies: false, unless you run a policy engine of your own";
        return match facts.observed.security.has_policies {
            Some(true) => no(Reason::PoliciesNotEnforced, advice),
            Some(false) => unknown(
                Reason::EnforcementDisabled,
                "The guest has no NetworkPolicies",
            ),
            None => pending(),
        };
    }
    let Some(engine) = facts.observed.guest.known().and(engine) else {
        return pending();
    };
    let message = format!("kube-network-policies: {}", engine.message);
    match engine.phase {
        AddonPhase::Ready => yes(
            Reason::Available,
            "kube-network-policies runs on every Node",
        ),
        AddonPhase::Failed => no(Reason::AddonFailed, message),
        AddonPhase::Progressing => no(Reason::AddonProgressing, message),
    }
}

/// Adds to CertificatesReady why kubelets get no certificates.
pub(crate) fn with_unread_requests(facts: &Facts<'_>, mut verdict: Verdict) -> Verdict {
    if let Some(error) = &facts.observed.security.requests_error {
        verdict.2 = format!(
            "{}. Kubelet certificates cannot be approved: {error}",
            verdict.2
        );
    }
    verdict
}
