//! Renders the objects of `spec.security`.

pub(crate) mod issuer;
pub(crate) mod policy_engine;

use std::collections::BTreeSet;

use guestcluster_api::spec::GroupBinding;
use serde_json::{Value, json};

use crate::model::access::{BINDING_PREFIX, Grants, grant};
use crate::model::desired::Desired;

/// Returns the group as the API server names it.
fn group(desired: &Desired, binding: &GroupBinding) -> String {
    let oidc = desired.control_plane.oidc.as_ref();
    let prefix = oidc.and_then(|oidc| oidc.groups_prefix.as_deref());
    format!("{}{}", prefix.unwrap_or_default(), binding.group)
}

/// Returns what [`group_bindings`] grant.
pub(crate) fn grants(desired: &Desired) -> Grants {
    let bindings = desired.security.group_bindings.iter();
    bindings
        .map(|own| grant(&own.cluster_role, &group(desired, own)))
        .collect()
}

/// Renders one ClusterRoleBinding for each role, because its `roleRef` is immutable.
pub(crate) fn group_bindings(desired: &Desired) -> Vec<Value> {
    let bindings = &desired.security.group_bindings;
    let roles: BTreeSet<_> = bindings
        .iter()
        .map(|binding| &binding.cluster_role)
        .collect();
    let of_role = |role: &String| {
        let own = bindings
            .iter()
            .filter(|binding| binding.cluster_role == *role);
        let subjects = own.map(|own| json!({ "kind": "Group", "name": group(desired, own) }));
        binding(
            &format!("{BINDING_PREFIX}{role}"),
            role,
            &subjects.collect(),
        )
    };
    roles.into_iter().map(of_role).collect()
}

pub(super) fn binding(name: &str, role: &str, subjects: &Value) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": { "name": name },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
        "subjects": subjects,
    })
}
