//! Revokes kubeconfigs by changing the group that their certificates need.
//!
//! Invariants:
//! 1. The group depends on the CA Secret's UID and on a count in the lasting record that only grows.
//!    No reverted spec, repaired Secret or restore brings an earlier one back.
//! 2. A control plane that may start with an earlier binding gets no traffic from the endpoint
//!    Service until the current one is applied.

use guestcluster_api::labels::{ENDPOINT_CLOSED, ENDPOINT_SERVING, Role};
use guestcluster_api::operations::Mode;
use guestcluster_api::{GuestClusterStatus, Reason, names};
use serde_json::json;

use crate::facts::Context;
use crate::lifecycle::record::Revocations;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::{Action, CredentialsAction, Kind, VersionedRef};
use crate::model::desired::Desired;
use crate::model::digest::digest;
use crate::model::observed::{Observed, Secret};
use crate::model::restore;

/// The guest's ClusterRoleBinding for the current group.
pub const ADMIN_BINDING: &str = "guestcluster:admins";
const RBAC: &str = "rbac.authorization.k8s.io";

/// Returns the group that administrators must be in.
fn admin_group(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<String> {
    let ca = observed
        .secrets
        .get(&names::secrets::ca(&desired.identity.name))?;
    let count = Revocations::of(desired, observed, status).count;
    let id = digest(&format!("{}/{count}", ca.meta.uid), 16);
    Some(format!("{ADMIN_BINDING}:{id}"))
}

/// Returns the action that opens a closed endpoint, or closes an open one.
fn toggle_endpoint(desired: &Desired, observed: &Observed) -> Option<Action> {
    let name = names::endpoint_service(&desired.identity.name);
    let service = observed.services.get(&name)?;
    let digest = service.render.as_deref()?;
    let (selects, digest) = match digest.strip_prefix(ENDPOINT_CLOSED) {
        Some(digest) => (ENDPOINT_SERVING, digest.to_owned()),
        None => (ENDPOINT_CLOSED, format!("{ENDPOINT_CLOSED}{digest}")),
    };
    let service = VersionedRef::new(Kind::Service, &name, &service.meta);
    Some(Action::Credentials(CredentialsAction::SetEndpoint {
        service,
        selects,
        digest,
    }))
}

/// Returns the group for the kubeconfig Secret. It changes only once the new one works.
pub(super) fn group_to_issue(context: &Context<'_>, existing: Option<&Secret>) -> Option<String> {
    let group = admin_group(context.desired, context.observed, context.previous);
    let is_bound = context
        .observed
        .guest
        .known()
        .is_some_and(|guest| guest.admin_group == group);
    let reported = context
        .previous
        .credentials
        .as_ref()
        .map(|own| &own.admin_group);
    match existing.map(|secret| &secret.admin_group).or(reported) {
        Some(issued) if !is_bound => issued.clone(),
        _ => group,
    }
}

/// Returns what a revocation is waiting for.
pub(super) fn pending(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<&'static str> {
    let (name, recorded) = (
        &desired.identity.name,
        Revocations::of(desired, observed, status),
    );
    if recorded.generation != desired.credentials.kubeconfig_generation {
        return Some("the operator to record it");
    }
    if recorded.count == 0 {
        return None;
    }
    let group = admin_group(desired, observed, status);
    let kubeconfig = observed.secrets.get(&names::secrets::kubeconfig(name));
    let is_issued = kubeconfig.is_some_and(|secret| secret.admin_group == group);
    match observed.guest.known() {
        Some(guest) if group.is_some() && guest.admin_group != group => {
            Some("the guest to accept the new ClusterRoleBinding")
        }
        _ if is_issued => None,
        _ if group.is_none()
            || observed
                .damaged_secrets
                .contains_key(&names::secrets::ca(name)) =>
        {
            Some("a valid CA Secret")
        }
        Some(_) => Some("the kubeconfig to be renewed"),
        None => Some("the guest's API to respond"),
    }
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed, status) = (context.desired, context.observed, context.previous);
    let pending = pending(desired, observed, status).filter(|_| context.initialised);
    if let Some(cause) = pending {
        plan.block(
            Reason::Revoking,
            format!("The revocation is waiting for {cause}"),
        );
    }
    let Some(group) = admin_group(desired, observed, status) else {
        return Flow::Next;
    };
    let is_serving = !restore::is_switching(status)
        && context.machines.values().any(|m| {
            m.role == Role::ControlPlane && !m.is_stopped() && m.vm.is_some_and(|vm| vm.ready)
        });
    let (is_closed, bind) = (observed.is_endpoint_closed(), binding(&group));
    if !(is_closed || is_serving)
        && (pending.is_some() || may_rewind(context))
        && let Some(close) = toggle_endpoint(desired, observed)
    {
        let is_rejected = observed.rejections.contains_key(&close.id());
        plan.push(close);
        return if is_rejected { Flow::Next } else { Flow::Stop };
    }
    let Some(guest) = observed.guest.known() else {
        return Flow::Next;
    };
    if is_closed
        && is_serving
        && let Some(open) = toggle_endpoint(desired, observed)
    {
        // The probe may be of the previous control plane, so the binding is applied in any case.
        let is_rejected = observed.rejections.contains_key(&bind.id());
        let mut actions = [bind, open];
        // What rejects it may be a webhook whose Pods need the endpoint in order to start.
        if is_rejected {
            actions.reverse();
        }
        plan.inner.actions.extend(actions);
    } else if guest.admin_group.as_ref() != Some(&group) {
        plan.push(bind);
    }
    Flow::Next
}

/// Returns whether a restore is about to serve data that may bind a revoked group. A recreated guest
/// does not know what was revoked after its backup.
fn may_rewind(context: &Context<'_>) -> bool {
    let desired = context.desired;
    matches!(context.mode(), Mode::Switching | Mode::Rebuilding)
        && (desired.identity.taken_back_by.is_some()
            || Revocations::of(desired, context.observed, context.previous).count > 0)
}

fn binding(group: &str) -> Action {
    Action::Credentials(CredentialsAction::BindAdmins(json!({
        "apiVersion": format!("{RBAC}/v1"),
        "kind": "ClusterRoleBinding",
        "metadata": { "name": ADMIN_BINDING },
        "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin" },
        "subjects": [{ "apiGroup": RBAC, "kind": "Group", "name": group }],
    })))
}
