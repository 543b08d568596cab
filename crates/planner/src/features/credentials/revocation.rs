//! Withdraws access: unbinds removed groups, and revokes kubeconfigs by changing the group that their
//! certificates need.
//!
//! Invariants:
//! 1. The group depends on the CA Secret's UID and on a count in the lasting record that only grows.
//!    No reverted spec, repaired Secret or restore brings an earlier one back.
//! 2. A control plane that may start with an earlier binding gets no traffic from the endpoint
//!    Service until that is corrected.
//! 3. This step grants nothing to the groups of the spec, so it needs no valid or accepted one.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{ENDPOINT_CLOSED, ENDPOINT_SERVING, Role};
use guestcluster_api::names;
use guestcluster_api::operations::Mode;
use guestcluster_api::status::GuestClusterStatus;
use serde_json::json;

use super::groups;
use crate::facts::Context;
use crate::facts::mode::has_stopped_vm;
use crate::lifecycle::record::Revocations;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests::security;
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
    let digest = service.manifest_digest.as_deref()?;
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
    pending_kubeconfigs(desired, observed, status).or_else(|| {
        let cause = match observed.guest.known() {
            Some(_) => "the removed groups to be unbound",
            None => "the guest's API to respond",
        };
        groups::has_withdrawn(desired, observed, status)?.then_some(cause)
    })
}

fn pending_kubeconfigs(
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
    let is_closed = observed.is_endpoint_closed();
    if !(is_closed || is_serving)
        && (pending.is_some() || may_start_with_old_bindings(context))
        && let Some(close) = toggle_endpoint(desired, observed)
    {
        let is_rejected = observed.rejections.contains_key(&close.id());
        plan.push(close);
        return if is_rejected { Flow::Next } else { Flow::Stop };
    }
    let Some(guest) = observed.guest.known() else {
        return Flow::Next;
    };
    let open = toggle_endpoint(desired, observed).filter(|_| is_closed && is_serving);
    // Before the endpoint opens, the probe may be of the previous control plane.
    let binds = open.is_some() || guest.admin_group.as_ref() != Some(&group);
    let unbinds = open.is_some() || groups::has_withdrawn(desired, observed, status) == Some(true);
    let unbind = || Action::Credentials(CredentialsAction::UnbindGroups(security::grants(desired)));
    let writes = binds.then(|| binding(&group)).into_iter();
    let (rejected, others): (Vec<_>, Vec<_>) = writes
        .chain(unbinds.then(unbind))
        .partition(|write| observed.rejections.contains_key(&write.id()));
    // A write may be rejected by a webhook whose Pods need the endpoint in order to start.
    plan.inner
        .actions
        .extend(others.into_iter().chain(open).chain(rejected));
    Flow::Next
}

/// Returns whether a restore or a resume is about to serve data with unknown bindings. A guest that
/// was recreated or taken back does not know what was withdrawn before.
fn may_start_with_old_bindings(context: &Context<'_>) -> bool {
    let (desired, observed, status) = (context.desired, context.observed, context.previous);
    let may_have_groups =
        desired.identity.taken_back_by.is_some() || groups::is_in_use(desired, status);
    if matches!(context.mode(), Mode::Switching | Mode::Rebuilding) {
        return may_have_groups || Revocations::of(desired, observed, status).count > 0;
    }
    may_have_groups
        && (has_stopped_vm(observed) || status.access.is_some())
        && context.initialised
        && groups::has_withdrawn(desired, observed, status).is_none()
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
