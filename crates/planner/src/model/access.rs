//! Which groups may be bound in a guest (ADR 27).

use std::collections::BTreeSet;

use guestcluster_api::spec::{ControlPlane, GroupBinding, GuestCluster};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::api::rbac::v1::{ClusterRoleBinding, Subject};
use serde_json::{Value, json};

/// Precedes the role in the name of a ClusterRoleBinding of `spec.security.groupBindings`.
pub(crate) const BINDING_PREFIX: &str = "guestcluster:groups:";
/// Each of these flags of the API server configures an identity provider.
const PROVIDER_FLAGS: [&str; 3] = [
    "authentication-config",
    "authentication-token-webhook-config-file",
    "oidc-issuer-url",
];

/// Groups with their roles, each as `ROLE/GROUP`.
pub type Grants = BTreeSet<String>;

pub(crate) fn grant(role: &str, group: &str) -> String {
    format!("{role}/{group}")
}

/// A user's copy of one of our bindings has its label, but another name.
fn grant_of(binding: &ClusterRoleBinding, subject: &Subject) -> Option<String> {
    let is_own = binding.metadata.name.as_ref()?.starts_with(BINDING_PREFIX);
    (is_own && subject.kind == "Group").then(|| grant(&binding.role_ref.name, &subject.name))
}

/// Returns what a ClusterRoleBinding with the label of the group bindings grants.
pub fn grants_of(binding: &ClusterRoleBinding) -> impl Iterator<Item = String> {
    let subjects = binding.subjects.iter().flatten();
    subjects.filter_map(|subject| grant_of(binding, subject))
}

/// Returns the subjects that such a binding keeps, if it grants more than is allowed.
pub fn remaining_subjects(binding: &ClusterRoleBinding, allowed: &Grants) -> Option<Vec<Subject>> {
    let all = binding.subjects.as_ref()?;
    let mut kept = all.clone();
    kept.retain(|subject| grant_of(binding, subject).is_none_or(|own| allowed.contains(&own)));
    (kept.len() < all.len()).then_some(kept)
}

pub(crate) fn has_provider(control_plane: &ControlPlane) -> bool {
    let is_set = |flag| control_plane.api_server.extra_args.contains_key(flag);
    control_plane.oidc.is_some() || PROVIDER_FLAGS.into_iter().any(is_set)
}

/// The same for the template of a class.
pub(crate) fn sets_provider(template: &Value) -> bool {
    let settings = &template["controlPlane"];
    let is_set = |flag: &str| !settings["apiServer"]["extraArgs"][flag].is_null();
    !settings["oidc"].is_null() || PROVIDER_FLAGS.into_iter().any(is_set)
}

/// Returns whether this flag of the API server is removed with the provider.
pub(crate) fn is_provider_flag(flag: &str) -> bool {
    flag.starts_with("oidc-") || flag.starts_with("authentication-")
}

/// Returns whether an API server may still accept a provider, although these settings have none.
pub(crate) fn is_provider_removed(settings: &ControlPlane, status: &GuestClusterStatus) -> bool {
    status.access.as_ref().is_some_and(|own| own.provider) && !has_provider(settings)
}

/// Returns whether the requested spec is not the one in force.
fn is_waiting(cluster: &GuestCluster) -> bool {
    cluster.status.iter().any(|own| own.edited_spec.is_some())
        || cluster.class().is_some_and(|class| {
            class.rejection.is_some() || class.observed_generation != cluster.metadata.generation
        })
}

/// Returns whether an edit that is not in force removes the provider.
pub(crate) fn has_held_provider_removal(cluster: &GuestCluster) -> bool {
    is_waiting(cluster)
        && has_provider(&cluster.spec.control_plane)
        && !has_provider(&cluster.requested_spec().control_plane)
        && !class_template(cluster).as_ref().is_some_and(sets_provider)
}

/// Returns the group bindings of the spec in force, without those that have been withdrawn. A
/// withdrawal waits neither for the rest of its edit nor for the rollout that removes a provider.
pub fn group_bindings(cluster: &GuestCluster) -> Vec<GroupBinding> {
    let (spec, status) = (&cluster.spec, cluster.status.as_ref());
    if status.is_some_and(|status| is_provider_removed(&spec.control_plane, status))
        || has_held_provider_removal(cluster)
    {
        return Vec::new();
    }
    let mut bindings = spec.security.group_bindings.clone();
    if !bindings.is_empty() && is_waiting(cluster) {
        // A tenant cannot withdraw what its class sets.
        let template = class_template(cluster).unwrap_or_default();
        let fixed = template["security"]["groupBindings"].as_array();
        let requested = &cluster.requested_spec().security.group_bindings;
        bindings.retain(|own| {
            requested.contains(own) || fixed.is_some_and(|fixed| fixed.contains(&json!(own)))
        });
    }
    bindings
}

fn class_template(cluster: &GuestCluster) -> Option<Value> {
    let mut definition: Value = cluster.class()?.definition.as_ref()?.parse().ok()?;
    definition.get_mut("template").map(Value::take)
}

/// Returns whether the first class of a running guest has rejected it, which leaves no spec in force.
pub(crate) fn is_unaccepted(status: &GuestClusterStatus) -> bool {
    let class = status.class.as_ref();
    status.initialised
        && class.is_some_and(|class| class.effective_spec.is_none() && class.rejection.is_some())
}

/// Returns whether the guest has no spec in force, and is reconciled only to withdraw access.
pub fn only_revokes(cluster: &GuestCluster) -> bool {
    (cluster.metadata.deletion_timestamp.is_none() || cluster.is_protected())
        && cluster.status.as_ref().is_some_and(is_unaccepted)
}
