//! Which groups may be bound in a guest (ADR 27).

use std::collections::BTreeSet;

use crate::model::resolved::ResolvedGuest;
use guestcluster_api::names::CONTROL_PLANE_POOL;
use guestcluster_api::spec::{ControlPlane, GroupBinding, GuestClusterSpec, Oidc};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::api::rbac::v1::{ClusterRoleBinding, Subject};
use serde_json::{Value, json};

/// How much of an SSH key a message shows.
const KEY_CHARS: usize = 23;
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

/// Returns whether the API servers accept the tokens of an identity provider.
pub fn has_provider(control_plane: &ControlPlane) -> bool {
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

/// Returns the settings that decide who signs in, and with which groups.
pub(crate) fn sign_in(settings: &ControlPlane) -> (Option<&Oidc>, Vec<(&String, &String)>) {
    let flags = settings.api_server.extra_args.iter();
    let flags = flags.filter(|(flag, _)| is_provider_flag(flag));
    (settings.oidc.as_ref(), flags.collect())
}

pub(crate) fn without_provider(mut settings: ControlPlane) -> ControlPlane {
    settings.oidc = None;
    let flags = &mut settings.api_server.extra_args;
    flags.retain(|flag, _| !is_provider_flag(flag));
    settings
}

/// Returns whether an API server may still accept a provider, although these settings have none.
pub(crate) fn is_provider_removed(settings: &ControlPlane, status: &GuestClusterStatus) -> bool {
    status.access.as_ref().is_some_and(|own| own.provider) && !has_provider(settings)
}

/// Returns whether the requested spec is not the one in force.
fn is_waiting(cluster: &ResolvedGuest) -> bool {
    cluster.after_restore().is_some()
        || cluster.class().is_some_and(|class| {
            class.rejection.is_some() || class.observed_generation != cluster.metadata.generation
        })
}

/// Returns whether an edit that is not in force removes the provider.
pub(crate) fn has_held_provider_removal(cluster: &ResolvedGuest) -> bool {
    let lacks_provider = |spec: &GuestClusterSpec| !has_provider(&spec.control_plane);
    has_provider(&cluster.running.control_plane)
        && (cluster.candidate().is_some_and(lacks_provider)
            || (is_waiting(cluster)
                && lacks_provider(&cluster.requested)
                && !class_template(cluster).as_ref().is_some_and(sets_provider)))
}

/// Names the access that a waiting edit withdraws, and that the running spec still gives.
pub(crate) fn withdrawn_by_candidate(cluster: &ResolvedGuest) -> Vec<String> {
    let Some(next) = cluster.candidate() else {
        return Vec::new();
    };
    let running = &cluster.running;
    let mut bindings = group_bindings(cluster);
    bindings.retain(|own| !next.security.group_bindings.contains(own));
    let groups = bindings.iter();
    let groups = groups.map(|own| format!("group {} ({})", own.group, own.cluster_role));
    groups
        .chain(withdrawn_from_machines(running, next))
        .collect()
}

/// Names the access that machines of one spec give, and those of the next do not.
pub(crate) fn withdrawn_from_machines(
    running: &GuestClusterSpec,
    next: &GuestClusterSpec,
) -> BTreeSet<String> {
    let issuer = issuer(running).filter(|old| Some(old) != issuer(next).as_ref());
    let (old, new) = (ssh_keys(running), ssh_keys(next));
    let is_withdrawn = |(pool, key): &&(&str, &str)| {
        let has_key = |(_, other): &(&str, &str)| other == key;
        let is_kept =
            next.workers.iter().any(|own| own.name == *pool) || *pool == CONTROL_PLANE_POOL;
        !new.contains(&(*pool, *key)) && (is_kept || !new.iter().any(has_key))
    };
    let keys = old
        .iter()
        .filter(is_withdrawn)
        .map(|(_, key)| describe_key(key));
    issuer.into_iter().chain(keys).collect()
}

/// Names the access that machines of a spec give.
pub(crate) fn given_by_machines(spec: &GuestClusterSpec) -> BTreeSet<String> {
    let keys = ssh_keys(spec).into_iter().map(|(_, key)| describe_key(key));
    issuer(spec).into_iter().chain(keys).collect()
}

fn issuer(spec: &GuestClusterSpec) -> Option<String> {
    let oidc = spec.control_plane.oidc.as_ref()?;
    Some(format!("client {} of {}", oidc.client_id, oidc.issuer_url))
}

/// Returns whether the candidate would give groups other members than they have now.
pub(crate) fn changes_sign_in(cluster: &ResolvedGuest) -> bool {
    let (old, new) = (
        &cluster.running.control_plane,
        &cluster.newest().control_plane,
    );
    has_provider(old) && sign_in(old) != sign_in(new)
}

/// Returns each pool with each key that opens its machines.
fn ssh_keys(spec: &GuestClusterSpec) -> BTreeSet<(&str, &str)> {
    let pools = spec.workers.iter().map(|own| (&*own.name, &own.node));
    let pools = pools.chain([(CONTROL_PLANE_POOL, &spec.control_plane.node)]);
    pools
        .flat_map(|(pool, node)| {
            let keys = [&spec.node, node].map(|own| &own.ssh_authorized_keys);
            keys.into_iter()
                .flatten()
                .map(move |key| (pool, key.trim()))
        })
        .collect()
}

/// The end of a key is its comment, or else tells it from others.
fn describe_key(key: &str) -> String {
    let start = key
        .char_indices()
        .rev()
        .nth(KEY_CHARS)
        .map_or(0, |(index, _)| index);
    format!("SSH key …{}", &key[start..])
}

/// Returns the group bindings of the spec in force, without those that have been withdrawn. A
/// withdrawal waits neither for the rest of its edit nor for the rollout that removes a provider.
pub fn group_bindings(cluster: &ResolvedGuest) -> Vec<GroupBinding> {
    let (spec, status) = (&cluster.running, cluster.status.as_ref());
    if status.is_some_and(|status| is_provider_removed(&spec.control_plane, status))
        || has_held_provider_removal(cluster)
    {
        return Vec::new();
    }
    let mut bindings = spec.security.group_bindings.clone();
    // An API server with the earlier settings would give a new group to other people.
    if let Some(status) = status.filter(|own| own.revision.iter().any(|own| own.changes_sign_in)) {
        let bound = status.access.iter().flat_map(|own| &own.bindings).flatten();
        let prefix = spec
            .control_plane
            .oidc
            .as_ref()
            .and_then(|own| own.groups_prefix.as_deref());
        bindings.retain(|own| {
            let group = format!("{}{}", prefix.unwrap_or_default(), own.group);
            bound
                .clone()
                .any(|bound| *bound == grant(&own.cluster_role, &group))
        });
    }
    if !bindings.is_empty() && is_waiting(cluster) {
        // A tenant cannot withdraw what its class sets.
        let template = class_template(cluster).unwrap_or_default();
        let fixed = template["security"]["groupBindings"].as_array();
        let requested = &cluster.requested.security.group_bindings;
        bindings.retain(|own| {
            requested.contains(own) || fixed.is_some_and(|fixed| fixed.contains(&json!(own)))
        });
    }
    bindings
}

fn class_template(cluster: &ResolvedGuest) -> Option<Value> {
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
pub fn only_revokes(cluster: &ResolvedGuest) -> bool {
    (cluster.metadata.deletion_timestamp.is_none() || cluster.is_protected())
        && cluster.status.as_ref().is_some_and(is_unaccepted)
}
