//! Revokes kubeconfigs by changing the group that their certificates need.
//!
//! The group depends on the CA Secret's UID and on a counter that only grows. Neither a reverted
//! spec nor a restore can therefore bring an earlier one back.

use guestcluster_api::{Reason, labels, names};
use serde_json::json;

use super::action::CredentialsAction;
use crate::action::{Action, Kind, VersionedRef};
use crate::context::Context;
use crate::decide::{Flow, PlanBuilder};
use crate::desired::Desired;
use crate::observed::{Observed, Secret};
use crate::render;

/// The guest's ClusterRoleBinding for the current group.
pub const ADMIN_BINDING: &str = "guestcluster:admins";
const RBAC: &str = "rbac.authorization.k8s.io";

/// Returns the last `kubeconfigGeneration`, and how often it has changed.
fn record(ca: &Secret) -> (u32, u32) {
    let parse = || {
        let (generation, changes) = ca.revocations.as_ref()?.split_once('/')?;
        Some((generation.parse().ok()?, changes.parse().ok()?))
    };
    parse().unwrap_or_default()
}

/// Returns the group that administrators must be in.
pub(crate) fn admin_group(desired: &Desired, observed: &Observed) -> Option<String> {
    let ca = observed
        .secrets
        .get(&names::secrets::ca(&desired.identity.name))?;
    let id = render::digest(&format!("{}/{}", ca.meta.uid, record(ca).1), 16);
    Some(format!("{ADMIN_BINDING}:{id}"))
}

/// Returns the group for the kubeconfig Secret. It changes only once the new one works.
pub(crate) fn group_to_issue(context: &Context<'_>, existing: Option<&Secret>) -> Option<String> {
    let group = admin_group(context.desired, context.observed);
    let is_bound = context
        .observed
        .guest
        .known()
        .is_some_and(|guest| guest.admin_group == group);
    match existing {
        Some(secret) if context.initialised && !is_bound => secret.admin_group.clone(),
        _ => group,
    }
}

/// Returns what a revocation is waiting for.
pub(super) fn pending(desired: &Desired, observed: &Observed) -> Option<&'static str> {
    let secret = |name: fn(&str) -> String| observed.secrets.get(&name(&desired.identity.name));
    let (generation, changes) = record(secret(names::secrets::ca)?);
    let group = admin_group(desired, observed);
    if generation != desired.credentials.kubeconfig_generation {
        Some("the operator to record it")
    } else if changes == 0 {
        None
    } else if observed
        .guest
        .known()
        .is_some_and(|guest| guest.admin_group != group)
    {
        Some("the guest to accept the new ClusterRoleBinding")
    } else {
        (secret(names::secrets::kubeconfig)?.admin_group != group)
            .then_some("the guest's API to respond, and the kubeconfig to be renewed")
    }
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    let name = names::secrets::ca(&desired.identity.name);
    let (Some(ca), group) = (observed.secrets.get(&name), admin_group(desired, observed)) else {
        return Flow::Next;
    };
    if let Some(cause) = pending(desired, observed).filter(|_| context.initialised) {
        plan.block(
            Reason::Revoking,
            format!("The revocation is waiting for {cause}"),
        );
    }
    let ((generation, changes), requested) =
        (record(ca), desired.credentials.kubeconfig_generation);
    if generation != requested {
        let value = format!("{requested}/{}", changes.saturating_add(1));
        plan.push(Action::Annotate {
            object: VersionedRef::new(Kind::Secret, &name, &ca.meta),
            annotations: [(labels::REVOCATIONS, value)].into(),
        });
    } else if observed
        .guest
        .known()
        .is_some_and(|guest| guest.admin_group != group)
    {
        plan.push(Action::Credentials(CredentialsAction::BindAdmins(json!({
            "apiVersion": format!("{RBAC}/v1"),
            "kind": "ClusterRoleBinding",
            "metadata": { "name": ADMIN_BINDING },
            "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin" },
            "subjects": [{ "apiGroup": RBAC, "kind": "Group", "name": group }],
        }))));
    }
    Flow::Next
}
