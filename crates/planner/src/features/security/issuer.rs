//! Keeps the issuer's ConfigMap equal to the trusted keys.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;

use crate::facts::Context;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests::security::issuer::{config_map, current_since, with_owner};
use crate::model::action::Action;
use crate::model::security::SecurityAction;

/// Owns the ConfigMap of a guest that was taken back, also in the modes that publish no keys.
/// Otherwise verifiers would go on trusting a deleted guest.
pub(crate) fn set_owner(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if let Some(object) = with_owner(context.desired, context.observed) {
        plan.push(Action::Security(SecurityAction::PublishIssuer(object)));
    }
    Flow::Next
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    let Some(live) = &observed.security.published else {
        return Flow::Next;
    };
    let cluster = live
        .metadata
        .labels
        .as_ref()
        .and_then(|own| own.get(labels::CLUSTER));
    if let Some(name) = &live.metadata.name
        && cluster != Some(&desired.identity.name)
    {
        let message = format!(
            "ConfigMap {name} is needed for the keys of spec.security.serviceAccountIssuer: rename it"
        );
        plan.block_on_user(Reason::NameTaken, message);
    } else if current_since(desired, observed).is_none()
        && with_owner(desired, observed).is_none()
        && let Some(object) = config_map(desired, observed, context.now)
    {
        plan.push(Action::Security(SecurityAction::PublishIssuer(object)));
    }
    Flow::Next
}
