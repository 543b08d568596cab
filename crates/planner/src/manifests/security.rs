//! Renders the objects of `spec.security`.

pub(crate) mod issuer;
pub(crate) mod policy_engine;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::model::desired::Desired;

/// Renders one ClusterRoleBinding for each role, because its `roleRef` is immutable.
pub(crate) fn group_bindings(desired: &Desired) -> Vec<Value> {
    let (oidc, bindings) = (
        &desired.control_plane.oidc,
        &desired.security.group_bindings,
    );
    let prefix = oidc
        .as_ref()
        .and_then(|oidc| oidc.groups_prefix.as_deref())
        .unwrap_or_default();
    let roles: BTreeSet<_> = bindings
        .iter()
        .map(|binding| &binding.cluster_role)
        .collect();
    let of_role = |role: &String| {
        let own = bindings
            .iter()
            .filter(|binding| binding.cluster_role == *role);
        let subjects =
            own.map(|own| json!({ "kind": "Group", "name": format!("{prefix}{}", own.group) }));
        binding(
            &format!("guestcluster:groups:{role}"),
            role,
            &subjects.collect(),
        )
    };
    roles.into_iter().map(of_role).collect()
}

fn binding(name: &str, role: &str, subjects: &Value) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": { "name": name },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
        "subjects": subjects,
    })
}
