//! Issues and renews the administrator's kubeconfig. It needs nothing that only new machines need.

use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_api::names;
use guestcluster_api::operations::Activity;

use super::revocation;
use crate::facts::{Context, drift, endpoint, rotation};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests;
use crate::model::action::{Action, CaKind, Kind, VersionedRef};
use crate::model::address;
use crate::model::drift::Managed;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    let (name, ca) = (
        names::secrets::kubeconfig(&desired.identity.name),
        CaKind::Kubernetes.secret(&desired.identity.name),
    );
    let can_sign = observed
        .secrets
        .get(&ca)
        .is_some_and(|ca| ca.keys == context.keys)
        && !observed.damaged_secrets.contains_key(&ca);
    let Some(endpoint) = server(context).filter(|_| can_sign) else {
        return Flow::Next;
    };
    let existing = observed.secrets.get(&name);
    // A guest that is deleted before it has started will have no API to reach.
    if existing.is_none() && desired.identity.deleting && !context.initialised {
        return Flow::Next;
    }
    let has_drifted = drift::repairs(context)
        .any(|object| matches!(object, Managed::Kubeconfig | Managed::KubeconfigRole));
    let group = revocation::group_to_issue(context, existing);
    let is_current = existing.is_some_and(|existing| {
        let is_fresh = existing.renew_at.is_none_or(|at| context.now < at);
        let is_accepted =
            existing.admin_group == group && existing.keys.signing == context.keys.signing;
        is_fresh
            && is_accepted
            && !has_drifted
            && existing.server == Some(endpoint::server(&endpoint))
    });
    // Annotating the Secret changes its resourceVersion.
    let is_annotated = |action: &Action| matches!(action, Action::Annotate { object, .. } if object.name == name && !observed.rejections.contains_key(&action.id()));
    if is_current || plan.inner.actions.iter().any(is_annotated) {
        return Flow::Next;
    }
    if plan.block_if_taken(context, &name) {
        return if context.initialised {
            Flow::Next
        } else {
            Flow::Stop
        };
    }
    let metadata = manifests::secret_metadata(desired, &name, secret_purpose::KUBECONFIG);
    let mut metadata = rotation::label(context.keys, metadata);
    if let Some(group) = group {
        metadata["annotations"][labels::ADMIN_GROUP] = group.into();
    }
    let former = existing.map(|secret| VersionedRef::new(Kind::Secret, &name, &secret.meta));
    plan.push(Action::MintKubeconfig {
        former,
        endpoint,
        metadata,
    });
    Flow::Next
}

/// The kubeconfig records the endpoint in use, which changes only while machines can follow.
fn server(context: &Context<'_>) -> Option<(String, u16)> {
    let may_move = context.runs(Activity::Provisioning) && context.preflight_error.is_none();
    let kept = address::in_kubeconfig(context.desired, context.observed);
    let current = context.endpoint.clone();
    if may_move {
        current.or(kept)
    } else {
        kept.or(current)
    }
}
