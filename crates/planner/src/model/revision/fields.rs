//! Combines the fields of two specs, by the lists of `updates`.

use guestcluster_api::names;
use guestcluster_api::spec::{GuestClusterSpec, MaxPerHostPolicy, WorkerPool};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{Effect, WAITS_WITH};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::model::access::{has_provider, is_provider_flag};

const POOL: &str = "workers[].";
/// Where an identity provider is configured.
const PROVIDER: [&str; 2] = ["controlPlane.apiServer", "controlPlane.oidc"];

fn get<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(object, |value, key| &value[key])
}

fn set(object: &mut Value, path: &str, value: &Value) {
    match path.split_once('.') {
        Some((key, rest)) => set(&mut object[key], rest, value),
        None if value.is_null() => drop(object.as_object_mut().map(|all| all.remove(path))),
        None => object[path] = value.clone(),
    }
}

/// Gives a spec, or a pool with the prefix [`POOL`], the selected fields of another that go into
/// machines. Also returns those that differed.
fn take<T: Serialize + DeserializeOwned>(
    into: &T,
    from: &T,
    prefix: &str,
    selects: impl Fn(&str) -> bool,
) -> Option<(T, Vec<&'static str>)> {
    let (mut into, from) = (json!(into), json!(from));
    let differing = |path: &'static str| {
        path.strip_prefix(prefix)
            .filter(|path| get(&into, path) != get(&from, path))
    };
    let fields = Effect::Rollout
        .fields()
        .iter()
        .copied()
        .filter_map(differing);
    let taken: Vec<_> = fields.filter(|path| selects(path)).collect();
    let dependents = WAITS_WITH.iter().filter_map(|(field, other)| {
        let other = other.strip_prefix(prefix)?;
        differing(field).filter(|_| taken.iter().any(|path| path.starts_with(other)))
    });
    for path in [taken.clone(), dependents.collect()].concat() {
        set(&mut into, path, get(&from, path));
    }
    Some((serde_json::from_value(into).ok()?, taken))
}

fn pool<'a>(spec: &'a GuestClusterSpec, name: &str) -> Option<&'a WorkerPool> {
    spec.workers.iter().find(|pool| pool.name == name)
}

/// Returns the running revision without a provider that the candidate removes, which must not wait.
fn withdrawn(running: &GuestClusterSpec, candidate: &GuestClusterSpec) -> GuestClusterSpec {
    let mut spec = running.clone();
    let own = &mut spec.control_plane;
    if has_provider(own) && !has_provider(&candidate.control_plane) {
        own.oidc = None;
        // Also one that the candidate keeps, because no API server starts with it alone.
        let flags = &mut own.api_server.extra_args;
        flags.retain(|flag, _| !is_provider_flag(flag));
    }
    spec
}

/// Returns the candidate with the running revision's value in each field that waits, and those fields.
pub(crate) fn hold(
    candidate: &GuestClusterSpec,
    running: &GuestClusterSpec,
    status: &GuestClusterStatus,
) -> Option<(GuestClusterSpec, Vec<String>)> {
    let (mut spec, fields) = take(candidate, &withdrawn(running, candidate), "", |_| true)?;
    let mut waiting: Vec<_> = fields.into_iter().map(str::to_owned).collect();
    // A group of the next issuer may have other members at the present one.
    let issuers = spec
        .control_plane
        .oidc
        .as_ref()
        .zip(candidate.control_plane.oidc.as_ref());
    if issuers.is_some_and(|(old, new)| old.issuer_url != new.issuer_url) {
        spec.security
            .group_bindings
            .retain(|own| running.security.group_bindings.contains(own));
    }
    for own in &mut spec.workers {
        let Some(old) = pool(running, &own.name) else {
            continue;
        };
        let (mut held, mut fields) = take(own, old, POOL, |_| true)?;
        // It is then a part of every VM.
        if running.max_per_host_policy == MaxPerHostPolicy::Enforce
            && own.max_per_host != old.max_per_host
        {
            held.max_per_host = old.max_per_host;
            fields.push("maxPerHost");
        }
        waiting.extend(
            fields
                .iter()
                .map(|path| format!("workers[{}].{path}", own.name)),
        );
        *own = held;
    }
    waiting.extend(hold_pools(&mut spec, candidate, running, status));
    Some((spec, waiting))
}

/// Adding or removing a pool is scaling. Doing both replaces machines. Returns the pools that wait.
fn hold_pools(
    spec: &mut GuestClusterSpec,
    candidate: &GuestClusterSpec,
    running: &GuestClusterSpec,
    status: &GuestClusterStatus,
) -> Vec<String> {
    let mut removed = running.workers.clone();
    removed.retain(|old| pool(candidate, &old.name).is_none());
    let waits = |new: &mut WorkerPool| {
        let has_machines = status
            .workers
            .iter()
            .any(|own| own.name == new.name && own.replicas > 0);
        let needs_upgrade = new.image.is_some() && candidate.version != running.version;
        pool(running, &new.name).is_none()
            && !has_machines
            && (needs_upgrade || !removed.is_empty())
    };
    let added: Vec<_> = spec.workers.extract_if(.., waits).collect();
    if added.is_empty() {
        return Vec::new();
    }
    spec.workers.extend_from_slice(&removed);
    let place = |own: &WorkerPool| running.workers.iter().position(|old| old.name == own.name);
    spec.workers.sort_by_key(place);
    // The new pools may be meant to take over from the others too.
    for own in &mut spec.workers {
        if let (None, Some(old)) = (own.autoscaling, pool(running, &own.name)) {
            own.replicas = own.replicas.max(old.replicas);
        }
    }
    let both = added.iter().chain(&removed);
    both.map(|own| format!("workers[{}]", own.name)).collect()
}

/// Adds the waiting edits that a single machine of these pools can have.
pub(super) fn take_for_pools(
    running: &GuestClusterSpec,
    candidate: &GuestClusterSpec,
    pools: &[String],
) -> Option<GuestClusterSpec> {
    let is_member = pools.iter().any(|name| name == names::CONTROL_PLANE_POOL);
    let selects = |path: &str| match path {
        "version" | "controlPlane.endpoint.host" => false,
        // The member would afterwards look like one whose provider was removed.
        _ if PROVIDER.contains(&path) => {
            is_member
                && has_provider(&running.control_plane) == has_provider(&candidate.control_plane)
        }
        _ if path.starts_with("controlPlane.")
            || ["imageRepository", "profile"].contains(&path) =>
        {
            is_member
        }
        _ => {
            !pools.is_empty()
                && (running.version == candidate.version || !path.starts_with("image."))
        }
    };
    let (mut spec, _) = take(running, candidate, "", selects)?;
    spec.control_plane.replicas = running.control_plane.replicas;
    if spec.control_plane.replicas > 1 {
        spec.profile = running.profile;
    }
    for own in spec
        .workers
        .iter_mut()
        .filter(|own| pools.contains(&own.name))
    {
        if let Some(new) = pool(candidate, &own.name) {
            *own = take(own, new, POOL, selects)?.0;
        }
    }
    Some(spec)
}

/// Gives a spec the fields of another that a `revertPatch` names, or all if those are unknown. No
/// admission has seen the patch's own values.
pub(super) fn take_patched(
    into: &GuestClusterSpec,
    from: &GuestClusterSpec,
    patch: Option<&str>,
    has_class: bool,
) -> GuestClusterSpec {
    fn copy(into: &mut Value, from: &Value, patch: &Value) {
        match (into, patch) {
            (Value::Object(into), Value::Object(patch)) if from.is_object() => {
                for (key, patch) in patch {
                    copy(into.entry(key).or_insert(Value::Null), &from[key], patch);
                }
                into.retain(|_, value| !value.is_null());
            }
            (into, _) => into.clone_from(from),
        }
    }
    let patch: Value = patch.and_then(|text| text.parse().ok()).unwrap_or_default();
    let (mut patch, mut object) = (patch["spec"].clone(), json!(into));
    if patch.get("classRef").is_some() {
        patch.take();
    } else if patch.get("image").is_some() || (has_class && patch.get("version").is_some()) {
        patch["image"] = Value::Null;
    }
    copy(&mut object, &json!(from), &patch);
    let mixed: GuestClusterSpec = serde_json::from_value(object).unwrap_or_else(|_| from.clone());
    let rollout_after = mixed.rollout_after.clone();
    let mut spec = GuestClusterSpec {
        rollout_after,
        ..mixed.with_operations_of(into)
    };
    spec.credentials.kubeconfig_generation = into.credentials.kubeconfig_generation;
    spec
}
