//! The two halves of a spec. An edit of the machines' half waits whole, and the live half does not.

use std::collections::BTreeMap;

use guestcluster_api::spec::{
    ControlPlane, Endpoint, EndpointType, GuestClusterSpec, MaxPerHostPolicy, WorkerPool,
};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{Effect, KUBE_PROXY, immutable_values};
use serde_json::{Value, json};

use crate::model::access::{has_provider, sign_in, without_provider};
use crate::model::digest::digest;

const POOL: &str = "workers[].";

fn pool<'a>(spec: &'a GuestClusterSpec, name: &str) -> Option<&'a WorkerPool> {
    spec.workers.iter().find(|pool| pool.name == name)
}

/// Joins the live half of the newest spec and the machines' half of a revision.
pub fn join(newest: &GuestClusterSpec, revision: &GuestClusterSpec) -> GuestClusterSpec {
    let (mut spec, old) = (newest.clone(), revision.clone());
    (spec.class_ref, spec.version, spec.profile) = (old.class_ref, old.version, old.profile);
    (spec.image, spec.image_repository) = (old.image, old.image_repository);
    (spec.node, spec.max_per_host_policy) = (old.node, old.max_per_host_policy);
    spec.network.mtu.machine = old.network.mtu.machine;
    spec.security.hardened = old.security.hardened;
    spec.security.kubelet_certificates = old.security.kubelet_certificates;
    // The host of such an endpoint is of no use behind a load balancer.
    if let type_ @ (EndpointType::NodePort | EndpointType::ClusterIp) =
        old.control_plane.endpoint.type_
    {
        set_endpoint_type(&mut spec, type_);
    }
    spec.control_plane = ControlPlane {
        drain_timeout_seconds: spec.control_plane.drain_timeout_seconds,
        endpoint: Endpoint {
            host: old.control_plane.endpoint.host,
            cert_sans: old.control_plane.endpoint.cert_sans,
            ..spec.control_plane.endpoint
        },
        ..old.control_plane
    };
    spec.workers = old.workers;
    for own in &mut spec.workers {
        if let Some(new) = pool(newest, &own.name) {
            own.drain_timeout_seconds = new.drain_timeout_seconds;
            own.rollout.clone_from(&new.rollout);
        }
    }
    // A group is meant for the new sign-in settings, and may have other members under the old ones.
    let (bindings, granted) = (
        &mut spec.security.group_bindings,
        old.security.group_bindings,
    );
    if sign_in(&newest.control_plane) != sign_in(&revision.control_plane)
        && bindings.iter().any(|own| !granted.contains(own))
    {
        *bindings = granted;
    }
    spec
}

/// Gives a spec the one-way settings of another.
pub fn with_one_way_of(mut spec: GuestClusterSpec, other: &GuestClusterSpec) -> GuestClusterSpec {
    spec.control_plane.encryption_at_rest = other.control_plane.encryption_at_rest;
    spec.security
        .service_account_issuer
        .clone_from(&other.security.service_account_issuer);
    set_endpoint_type(&mut spec, other.control_plane.endpoint.type_);
    spec
}

fn set_endpoint_type(spec: &mut GuestClusterSpec, type_: EndpointType) {
    let endpoint = &mut spec.control_plane.endpoint;
    endpoint.type_ = type_;
    if type_ != EndpointType::LoadBalancer {
        (endpoint.load_balancer_class, endpoint.source_ranges) = (None, None);
    }
}

/// Returns the one-way fields that differ, and that machines depend on.
pub(crate) fn one_way_changes(old: &GuestClusterSpec, new: &GuestClusterSpec) -> Vec<&'static str> {
    let [old, new] = [old, new].map(|spec| immutable_values(spec, ""));
    let paths = Effect::OneWay.fields().iter().copied();
    paths
        .filter(|path| *path != KUBE_PROXY && old[path] != new[path])
        .collect()
}

/// Returns the machines' half alone.
pub fn machines(spec: &GuestClusterSpec) -> GuestClusterSpec {
    let mut half = join(&GuestClusterSpec::default(), spec);
    for pool in &mut half.workers {
        (pool.drain_timeout_seconds, pool.rollout) = Default::default();
    }
    half
}

/// Lets the running pools grow to their newest sizes. The result is never stored.
pub fn grown(mut running: GuestClusterSpec, newest: &GuestClusterSpec) -> GuestClusterSpec {
    for own in &mut running.workers {
        let Some(new) = pool(newest, &own.name) else {
            continue;
        };
        own.replicas = own.replicas.max(new.replicas);
        if let Some(range) = &mut own.autoscaling {
            let limit = new.autoscaling.map_or(0, |range| range.max_replicas);
            range.max_replicas = range.max_replicas.max(limit).max(own.replicas);
        }
    }
    running
}

/// A pool whose removal waits keeps the size that it has grown to, which no spec states any more.
pub(super) fn keep_removed_pools(
    running: &mut GuestClusterSpec,
    newest: &GuestClusterSpec,
    status: &GuestClusterStatus,
) {
    for own in &mut running.workers {
        let last = status.workers.iter().find(|last| last.name == own.name);
        let size = last.and_then(|last| i32::try_from(last.desired_replicas?).ok());
        if let Some(size) = size.filter(|_| pool(newest, &own.name).is_none()) {
            let limit = own
                .autoscaling
                .as_mut()
                .map_or(&mut own.replicas, |range| &mut range.max_replicas);
            *limit = size.max(*limit);
        }
    }
}

/// Returns the values of the fields with these effects, by paths such as `workers[general].machine`.
fn values(spec: &GuestClusterSpec, effects: &[Effect]) -> BTreeMap<String, Value> {
    let get =
        |object: &Value, path: &str| path.split('.').fold(object, |own, key| &own[key]).clone();
    let (object, mut all) = (json!(spec), BTreeMap::new());
    for path in effects.iter().flat_map(|effect| effect.fields()) {
        let Some(field) = path.strip_prefix(POOL) else {
            all.insert((*path).to_owned(), get(&object, path));
            continue;
        };
        for (index, own) in spec.workers.iter().enumerate() {
            let value = get(&object["workers"][index], field);
            all.insert(format!("workers[{}].{field}", own.name), value);
        }
    }
    all
}

/// Returns the values that machines are built from.
fn templates(spec: &GuestClusterSpec) -> BTreeMap<String, Value> {
    let mut all = values(spec, &[Effect::Rollout]);
    let is_enforced = spec.max_per_host_policy == Some(MaxPerHostPolicy::Enforce);
    all.retain(|path, _| is_enforced || !path.ends_with(".maxPerHost"));
    all
}

/// Identifies a revision, whatever the sizes of its pools. Unset fields do not count, so that a
/// release can add some.
pub(crate) fn template_digest(spec: &GuestClusterSpec) -> String {
    let mut all = templates(spec);
    all.retain(|_, value| !value.is_null());
    digest(&json!(all).to_string(), 32)
}

/// Returns the paths that both have, with different values.
fn changed(old: &BTreeMap<String, Value>, new: BTreeMap<String, Value>) -> Vec<String> {
    let differs = |(path, value)| {
        old.get(&path)
            .is_some_and(|old| *old != value)
            .then_some(path)
    };
    new.into_iter().filter_map(differs).collect()
}

/// Returns the paths of the pools that only the first spec has.
fn extra_pools(spec: &GuestClusterSpec, other: &GuestClusterSpec) -> Vec<String> {
    let extra = spec
        .workers
        .iter()
        .filter(|own| pool(other, &own.name).is_none());
    extra.map(|own| format!("workers[{}]", own.name)).collect()
}

/// Returns the fields and pools in which two specs differ.
pub(crate) fn differences(old: &GuestClusterSpec, new: &GuestClusterSpec) -> Vec<String> {
    let [before, after] =
        [old, new].map(|spec| values(spec, &[Effect::Rollout, Effect::InPlace, Effect::Policy]));
    [
        changed(&before, after),
        Vec::from_iter(one_way_changes(old, new).into_iter().map(str::to_owned)),
        extra_pools(new, old),
        extra_pools(old, new),
    ]
    .concat()
}

/// Returns whether an edit needs a promotion. `waiting` names what already waits for one.
pub(crate) fn must_wait(
    newest: &GuestClusterSpec,
    revision: &GuestClusterSpec,
    waiting: &[String],
) -> bool {
    let mut revision = revision.clone();
    // Removing the identity provider is a revocation.
    if !has_provider(&newest.control_plane) && has_provider(&revision.control_plane) {
        revision.control_plane = without_provider(revision.control_plane);
    }
    // Removing a pool is scaling, unless another one is, or was, meant to replace it.
    let has_new_pool = !extra_pools(newest, &revision).is_empty();
    let is_replaced = |pool: &String| has_new_pool || waiting.contains(pool);
    !changed(&templates(&revision), templates(newest)).is_empty()
        || !one_way_changes(&revision, newest).is_empty()
        || extra_pools(&revision, newest).iter().any(is_replaced)
}
