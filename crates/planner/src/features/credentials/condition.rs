//! The CredentialsUpToDate condition and `status.credentials`.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::operations::Mode;
use guestcluster_api::spec::Credentials;
use guestcluster_api::status::{CredentialsStatus, GuestClusterStatus};
use k8s_openapi::jiff::SignedDuration;

use super::{groups, revocation};
use crate::facts::rotation;
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, unknown, yes};
use crate::lifecycle::record::Revocations;
use crate::model::access::is_provider_removed;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

const MAX_LISTED: usize = 10;
const CA_WARNING_PERIOD: SignedDuration = SignedDuration::from_hours(2 * 8760);

pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<CredentialsStatus> {
    let kubeconfig = observed
        .secrets
        .get(&names::secrets::kubeconfig(&desired.identity.name));
    let Some(kubeconfig) = kubeconfig else {
        return previous.credentials.clone();
    };
    let (keys, mut status) = (
        rotation::keys(desired, observed),
        CredentialsStatus::default(),
    );
    status.admin_group.clone_from(&kubeconfig.admin_group);
    status.revocations = Revocations::of(desired, observed, previous).text();
    (status.generation, status.also_trusted) = (keys.signing, keys.other);
    if desired.control_plane.oidc.is_some() {
        let before = || previous.credentials.as_ref()?.certificate_authority.clone();
        status.certificate_authority = observed.security.ca_bundle.clone().or_else(before);
    }
    Some(status)
}

pub(crate) fn is_in_use(facts: &Facts<'_>) -> bool {
    facts.desired.credentials != Credentials::default()
        || facts.status.access.is_some()
        || facts.desired.source.has_held_rotation
        || !facts.desired.source.withdrawn_access.is_empty()
        || facts
            .status
            .revision
            .iter()
            .any(|own| !own.withdrawn.is_empty())
        || rotation::keys(facts.desired, facts.observed).serial > 0
}

fn withdrawal(facts: &Facts<'_>) -> Option<Verdict> {
    let (desired, observed, status) = (facts.desired, facts.observed, facts.status);
    let is_removed = desired.source.has_held_provider_removal
        || is_provider_removed(&desired.control_plane, status);
    let rollout = is_removed
        .then_some("the replacement of the API servers that accept the removed identity provider");
    if let Some(cause) = revocation::pending(desired, observed, status).or(rollout) {
        let message = if desired.paused {
            format!(
                "The revocation is waiting, because {}",
                Mode::Paused.cause()
            )
        } else {
            format!("The revocation is waiting for {cause}")
        };
        return Some(no(Reason::Revoking, message));
    }
    let revision = status.revision.as_deref();
    let on_machines = revision.iter().flat_map(|own| &own.withdrawn);
    let withdrawn: BTreeSet<_> = desired
        .source
        .withdrawn_access
        .iter()
        .chain(on_machines)
        .collect();
    if !withdrawn.is_empty() {
        let listed: Vec<_> = withdrawn
            .iter()
            .take(MAX_LISTED)
            .map(|own| own.as_str())
            .collect();
        let more = withdrawn.len() - listed.len();
        let more = (more > 0).then(|| format!(" and {more} more"));
        let message = format!(
            "Withdrawn access works until its edit is rolled out: {}{}. See the UpToDate condition",
            listed.join(", "),
            more.unwrap_or_default()
        );
        return Some(no(Reason::Revoking, message));
    }
    if revision.is_some_and(|own| own.changes_sign_in) {
        let message =
            "No further group is bound until every API server has the new sign-in settings";
        return Some(no(Reason::Revoking, message));
    }
    let is_unread =
        status.access.is_some() && groups::has_withdrawn(desired, observed, status).is_none();
    let message = "The group bindings are checked once the guest's API responds";
    // A restore clears `initialised` while the old control plane still serves.
    let has_guest =
        status.initialised || status.restore.is_some() || observed.predecessor.is_some();
    (is_unread && has_guest).then(|| unknown(Reason::Pending, message))
}

pub(crate) fn up_to_date(facts: &Facts<'_>) -> Verdict {
    let (desired, observed) = (facts.desired, facts.observed);
    if let Some(verdict) = withdrawal(facts) {
        return verdict;
    }
    if desired.source.has_held_rotation {
        return no(
            Reason::Rotating,
            "The rotation is waiting for its spec to take effect: see the Stalled condition",
        );
    }
    if let Some(verdict) = blocked_by(facts, &[Reason::Rotating]) {
        return verdict;
    }
    let keys = rotation::keys(desired, observed);
    let kubeconfig = observed
        .secrets
        .get(&names::secrets::kubeconfig(&desired.identity.name));
    let is_behind = keys.next(desired.credentials.rotation).is_some()
        || kubeconfig.is_some_and(|secret| secret.keys.signing != keys.signing)
        || (keys.other.is_some() && facts.plan.sizes.is_empty())
        || facts.machines.values().any(|m| {
            m.user_data
                .is_some_and(|own| !keys.accepts(own.keys, m.role))
        });
    if is_behind {
        return no(
            Reason::Rotating,
            "The rotation is waiting: see the Reconciling condition",
        );
    }
    if keys.other.is_none() {
        return yes(
            Reason::Settled,
            format!("The CAs and keys are of generation {}", keys.signing),
        );
    }
    let identity = &desired.identity;
    no(
        Reason::AwaitingRotationStep,
        format!(
            "Now {}. For the next step, run `kubectl guestcluster rotate {} -n {}`",
            keys.describe(),
            identity.name,
            identity.namespace
        ),
    )
}

/// Returns what CertificatesReady has to say although all Secrets exist.
pub(crate) fn problem(facts: &Facts<'_>) -> Option<Verdict> {
    let (identity, observed) = (&facts.desired.identity, facts.observed);
    let name = names::secrets::kubeconfig(&identity.name);
    let group = observed.secrets.get(&name)?.admin_group.as_ref();
    if group.is_some()
        && facts.status.initialised
        && observed
            .guest
            .known()
            .is_some_and(|guest| guest.admin_group.as_ref() != group)
    {
        let message =
            format!("The guest does not grant access to the certificate in Secret {name} yet");
        return Some(no(Reason::CertificatesPending, message));
    }
    let expiry = observed
        .ca_expiry
        .filter(|at| at.duration_since(facts.now) < CA_WARNING_PERIOD)?;
    Some(yes(
        Reason::CaExpiring,
        format!(
            "A CA expires at {expiry}. Before then, run `kubectl guestcluster rotate {} -n {}`",
            identity.name, identity.namespace
        ),
    ))
}

/// Returns EndpointReady while a control plane runs behind a closed endpoint.
pub(crate) fn closed_endpoint(facts: &Facts<'_>) -> Option<Verdict> {
    let message = "The endpoint Service has no backends until the operator has unbound the revoked \
                   kubeconfigs and groups, which it does not do while the guest is paused or being deleted";
    (facts.observed.is_endpoint_closed() && facts.observed.guest.known().is_some())
        .then(|| no(Reason::Revoking, message))
}
