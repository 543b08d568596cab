//! Decides which effective spec a guest with a class runs.
//!
//! [`admit`] computes `status.class`, and [`ResolvedGuest`] applies it. The rest of the planner sees
//! only effective specs.

mod bounds;
pub(crate) mod condition;
mod edit;
mod fields;
mod merge;
mod quota;
mod restore;
pub mod rollout;
pub mod sequence;
mod status;
mod update;

use std::sync::Arc;

use guestcluster_api::class::{
    AppliedClass, GuestClusterClass, GuestClusterClassSpec, MAX_RECORD_BYTES, Rejection,
};
use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

use crate::model::desired::{Desired, Settings};
use crate::model::resolved::ResolvedGuest;
use update::check_update;

pub use merge::{Merged, merge};
pub use restore::refuse_restore;
pub use status::class_status;

/// The inputs of [`admit`].
pub struct Admission<'a> {
    /// The guest.
    pub cluster: &'a ResolvedGuest,
    /// Metadata of its namespace.
    pub namespace: &'a ObjectMeta,
    /// The class that the spec names, if it exists.
    pub class: Option<&'a GuestClusterClass>,
    /// Move the guest to the class's current revision.
    pub update: bool,
    /// Lists the guests of the namespace's tenant, with their effective specs.
    pub tenant_guests: &'a dyn Fn() -> Vec<Arc<ResolvedGuest>>,
    /// The current time.
    pub now: Timestamp,
}

/// Returns the tenant that a namespace belongs to.
pub fn tenant_of(namespace: &ObjectMeta) -> &str {
    let label = namespace
        .labels
        .as_ref()
        .and_then(|all| all.get(labels::TENANT));
    label.or(namespace.name.as_ref()).map_or("", String::as_str)
}

/// Returns the classes that a namespace is tied to.
fn offered(namespace: &ObjectMeta) -> Option<Vec<&str>> {
    let list = namespace.annotations.as_ref()?.get(labels::CLASSES)?;
    Some(list.split(',').map(str::trim).collect())
}

/// Returns whether the guest's spec takes effect only through [`admit`].
pub fn needs_admission(cluster: &ResolvedGuest, namespace: &ObjectMeta) -> bool {
    cluster.class().is_some() || cluster.running.class_ref.is_some() || offered(namespace).is_some()
}

/// Returns the guest's next `status.class`. A rejection keeps the previous effective spec.
pub fn admit(input: &Admission<'_>) -> Option<AppliedClass> {
    admit_existing(input, None)
}

/// Like [`admit`], for a guest whose objects may already have the tenant label `tenant`. The label
/// is immutable, so a guest that is taken back or restored keeps it.
pub fn admit_existing(input: &Admission<'_>, tenant: Option<&str>) -> Option<AppliedClass> {
    let cluster = input.cluster;
    if !needs_admission(cluster, input.namespace) {
        return None;
    }
    if let Some(frozen) = frozen(cluster) {
        return Some(frozen);
    }
    let decide = |cluster: &ResolvedGuest| decide(&Admission { cluster, ..*input }, tenant);
    edit::track(cluster, decide)
}

fn decide(input: &Admission<'_>, tenant: Option<&str>) -> Option<AppliedClass> {
    let (cluster, requested) = (input.cluster, &*input.cluster.requested);
    let previous = cluster.class().cloned().unwrap_or_default();
    // Merging only after a change keeps a newer operator from altering the result.
    let is_current =
        previous.observed_generation == cluster.metadata.generation && previous.rejection.is_none();
    let outcome = match &requested.class_ref {
        None => without_class(input, previous),
        Some(_) if is_current && !input.update => Ok(Some(previous)),
        Some(class) => with_class(input, &class.name, &previous, tenant).map(Some),
    };
    let mut next = match outcome {
        Ok(next) => next?,
        Err((reason, message)) => with_rejection(cluster, reason, &message),
    };
    next.observed_generation = cluster.metadata.generation;
    if let Some(class) = input.class.filter(|class| class.metadata.name == next.name) {
        next.quota = Some(class.spec.quota_of(tenant_of(input.namespace)));
    }
    Some(next)
}

/// Returns the `status.class` of a paused guest that has an effective spec. Accepting an edit
/// would release quota that the machines still use.
pub fn frozen(cluster: &ResolvedGuest) -> Option<AppliedClass> {
    let class = cluster.class().filter(|_| cluster.running.paused);
    let mut class = class
        .filter(|class| class.effective_spec.is_some())?
        .clone();
    // Nothing would retry, so Pending would stay until the pause ends.
    class
        .rejection
        .take_if(|rejection| rejection.reason == Reason::Pending.as_str());
    Some(class)
}

/// Returns the guest's `status.class` with a rejection.
pub fn reject(cluster: &ResolvedGuest, reason: Reason, message: &str) -> AppliedClass {
    let decide = |cluster: &ResolvedGuest| Some(with_rejection(cluster, reason, message));
    edit::track(cluster, decide).unwrap_or_else(|| with_rejection(cluster, reason, message))
}

fn with_rejection(cluster: &ResolvedGuest, reason: Reason, message: &str) -> AppliedClass {
    AppliedClass {
        observed_generation: cluster.metadata.generation,
        rejection: Some(Rejection {
            reason: reason.as_str().to_owned(),
            message: format!("{message:.1800}"),
        }),
        ..cluster.class().cloned().unwrap_or_default()
    }
}

/// Returns the guest with the effective spec that it would get, without counting the tenant's
/// other guests. Without `namespace`, the class is assumed to be on offer.
pub fn preview(
    cluster: &GuestCluster,
    class: Option<&GuestClusterClass>,
    namespace: Option<&ObjectMeta>,
) -> Result<ResolvedGuest, String> {
    let requested = &cluster.spec;
    let assumed = ObjectMeta {
        name: requested.tenant.clone().or_else(|| cluster.namespace()),
        annotations: requested
            .class_ref
            .as_ref()
            .map(|class| [(labels::CLASSES.to_owned(), class.name.clone())].into()),
        ..ObjectMeta::default()
    };
    // Neither a pause nor a known generation may skip the merge.
    let mut result = cluster.clone();
    result.spec = GuestClusterSpec {
        paused: false,
        ..requested.clone()
    };
    result.metadata.generation = Some(0);
    let next = admit(&Admission {
        cluster: &ResolvedGuest::as_promoted(result.clone()),
        namespace: namespace.unwrap_or(&assumed),
        class,
        update: false,
        tenant_guests: &Vec::new,
        now: Timestamp::UNIX_EPOCH,
    });
    if let Some(rejection) = next.as_ref().and_then(|next| next.rejection.clone()) {
        return Err(rejection.message);
    }
    result.spec.paused = requested.paused;
    result.metadata.generation = cluster.metadata.generation;
    if next.as_ref() != cluster.class() {
        result.status.get_or_insert_default().class = next.map(Box::new);
    }
    Ok(ResolvedGuest::as_promoted(result))
}

type Checked<T> = Result<T, (Reason, String)>;

fn has_machines(cluster: &ResolvedGuest) -> bool {
    let status = cluster.status.as_ref();
    status.is_some_and(|status| status.initialised || status.control_plane.last_ordinal > 0)
}

/// A guest that had machines before its namespace was tied to classes keeps its spec of that time.
fn without_class(input: &Admission<'_>, previous: AppliedClass) -> Checked<Option<AppliedClass>> {
    let cluster = input.cluster;
    let spec = GuestClusterSpec::clone(&cluster.requested).without_operations();
    let Some(offered) = offered(input.namespace) else {
        return check_update(cluster, &spec, None).map(|()| None);
    };
    if cluster.class().is_none() && has_machines(cluster) {
        return Ok(Some(AppliedClass {
            effective_spec: Some(json!(spec).to_string()),
            ..previous
        }));
    }
    if previous.name.is_none() && previous.spec() == Some(spec) {
        return Ok(Some(AppliedClass {
            rejection: None,
            ..previous
        }));
    }
    let message = format!(
        "spec.classRef.name is required in this namespace: use one of {}",
        offered.join(", ")
    );
    Err((Reason::ClassNotAllowed, message))
}

fn with_class(
    input: &Admission<'_>,
    name: &str,
    previous: &AppliedClass,
    labelled: Option<&str>,
) -> Checked<AppliedClass> {
    let kept = Some(previous).filter(|previous| previous.name.as_deref() == Some(name));
    if kept.is_none() {
        check_offered(input.namespace, name)?;
    }
    let revision = revision(input, name, kept)?;
    let violation = |errors: String| {
        (
            Reason::ClassViolation,
            format!("Class {name} (revision {}): {errors}", revision.revision),
        )
    };
    let merged = merge(&input.cluster.requested, &revision)
        .map_err(|errors| violation(errors.to_string()))?;
    let (mut spec, before) = (merged.spec, previous.spec());
    let bounds = bounds::Bounds(&revision.allowed_overrides);
    let grows = bounds.check_growth(before.as_ref(), &input.cluster.requested);
    grows.map_err(violation)?;
    let tenant = tenant_of(input.namespace);
    let label = labelled.unwrap_or(tenant);
    spec.tenant = match (&before, &input.cluster.requested.tenant) {
        // Every machine has this label, so relabelling the namespace must not change it.
        (Some(before), _) => before.tenant.clone(),
        (None, Some(other)) if other != label => {
            return Err(violation(format!(
                "spec.tenant must be {label}: recreate the guest without it"
            )));
        }
        (None, _) => Some(label.to_owned()),
    };
    let mut next = AppliedClass {
        name: Some(name.to_owned()),
        revision: Some(revision.revision.clone()),
        definition: Some(revision.definition()),
        addon_namespaces: merged.addon_namespaces,
        inherited: merged.inherited,
        protected: Some(merged.protected),
        rejection: None,
        ..previous.clone()
    };
    if before.as_ref() != Some(&spec) {
        next.effective_spec = Some(encode(input.cluster, &spec).map_err(violation)?);
        next.effective_since = Some(Time(input.now));
        check_update(input.cluster, &spec, next.definition.as_deref())?;
    }
    let limits = input
        .class
        .map(|class| class.spec.quota_of(tenant))
        .or_else(|| previous.quota.clone());
    quota::check(
        input,
        name,
        &limits.unwrap_or_default(),
        kept.and(before.as_ref()),
        &spec,
    )?;
    Ok(next)
}

/// A class can grant settings that are reserved for administrators, so none is offered by default.
fn check_offered(namespace: &ObjectMeta, name: &str) -> Checked<()> {
    let fix = match offered(namespace) {
        Some(offered) if offered.contains(&name) => return Ok(()),
        Some(offered) => format!("use one of {}", offered.join(", ")),
        None => format!(
            "ask an administrator to run kubectl annotate namespace {} {}={name}",
            namespace.name.as_deref().unwrap_or_default(),
            labels::CLASSES
        ),
    };
    Err((
        Reason::ClassNotAllowed,
        format!("spec.classRef.name: this namespace does not offer class {name}: {fix}"),
    ))
}

/// Returns the revision that the guest keeps, or else the class's current one.
fn revision(
    input: &Admission<'_>,
    name: &str,
    kept: Option<&AppliedClass>,
) -> Checked<GuestClusterClassSpec> {
    let kept = kept
        .filter(|_| !input.update)
        .and_then(|kept| kept.definition.as_ref());
    let revision = match (kept, input.class) {
        (Some(kept), _) => serde_json::from_str(kept)
            .map_err(|error| format!("cannot be read from status: {error}")),
        (None, Some(class)) => match status::validate(&class.spec) {
            Ok(()) => Ok(class.spec.clone()),
            Err(error) => Err(format!("is invalid: {error}")),
        },
        (None, None) => Err(format!(
            "was not found: choose another class, or ask an administrator to create GuestClusterClass {name}"
        )),
    };
    revision.map_err(|error| {
        (
            Reason::ClassUnavailable,
            format!("GuestClusterClass {name} {error}"),
        )
    })
}

/// Returns an effective spec as JSON, if the planner can use it.
fn encode(cluster: &ResolvedGuest, spec: &GuestClusterSpec) -> Result<String, String> {
    let alone = GuestCluster::new(&cluster.name_any(), spec.clone());
    let desired =
        Desired::parse(&alone, &Settings::default()).map_err(|errors| errors.to_string())?;
    desired.calendar().error().map_or(Ok(()), Err)?;
    within_size_limit(json!(spec).to_string())
}

fn within_size_limit(text: String) -> Result<String, String> {
    if text.len() > MAX_RECORD_BYTES {
        return Err(format!(
            "the spec exceeds {} KiB: move large files to a ConfigMap",
            MAX_RECORD_BYTES / 1024
        ));
    }
    Ok(text)
}
