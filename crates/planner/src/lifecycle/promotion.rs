//! Decides when a candidate becomes the running revision (ADR 29).

use guestcluster_api::class::MAX_RECORD_BYTES;
use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::Edit;
use guestcluster_api::status::{GuestClusterStatus, Revision};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::{PlanBuilder, defaults, history, record};
use crate::facts::preflight::candidate_error;
use crate::facts::{Context, revision, steps};
use crate::manifests;
use crate::model::access;
use crate::model::action::Blocker;
use crate::model::baking::is_restoring;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::{Observed, Vm};
use crate::model::revision::halves::{differences, one_way_changes, template_digest};
use crate::model::revision::steps::describe;
use crate::model::revision::{encode, fits_record, staged};
use crate::model::version::{minor_release, parse_version};

/// Returns a status that puts another spec in force. Write it and start again, before any plan.
pub fn promote(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Option<GuestClusterStatus> {
    if let Some(status) = defaults::record(desired, observed, previous) {
        return Some(status);
    }
    let with = |revision| GuestClusterStatus {
        revision: Some(Box::new(revision)),
        ..previous.clone()
    };
    if previous.revision.is_none()
        && let Some(recorded) = record::revision(desired, observed)
    {
        return Some(with(recorded));
    }
    let (candidate, context) = (
        desired.candidate()?,
        Context::new(desired, observed, previous, now),
    );
    if !is_due(&context, candidate) {
        return None;
    }
    let mut status = with(promoted(&context, candidate));
    status.pinned_release = None;
    if let Some(image) = candidate
        .source
        .node_image
        .as_ref()
        .filter(|_| desired.version != candidate.version || !desired.image.is_baked())
    {
        status
            .node_images
            .retain(|other| other.version != image.version);
        status.node_images.insert(0, image.clone());
    }
    Some(status)
}

fn promoted(context: &Context<'_>, candidate: &Desired) -> Revision {
    let (source, next) = (&context.desired.source, &candidate.source.spec);
    let before = context.previous.revision.as_deref();
    // Machines of still earlier revisions may be left, and a revert gives their access again.
    let mut withdrawn = access::withdrawn_from_machines(&source.spec, next);
    let (earlier, given) = (
        before.iter().flat_map(|own| &own.withdrawn),
        access::given_by_machines(next),
    );
    withdrawn.extend(earlier.filter(|own| !given.contains(*own)).cloned());
    // Repeating a reverted edit is no revert.
    let running = source.running().filter(|_| !is_revert(context, candidate));
    Revision {
        spec: for_status(encode(next)),
        since: Some(Time(context.now)),
        previous: running.map(template_digest),
        waiting: source
            .route()
            .skip(1)
            .last()
            .map_or_default(|goal| differences(next, goal)),
        steps: source.route().skip(1).map(describe).collect(),
        withdrawn: withdrawn.into_iter().collect(),
        changes_sign_in: source.changes_sign_in || before.is_some_and(|own| own.changes_sign_in),
        ..Revision::default()
    }
}

fn for_status(text: String) -> Option<String> {
    Some(text).filter(|text| text.len() <= MAX_RECORD_BYTES)
}

fn is_due(context: &Context<'_>, candidate: &Desired) -> bool {
    let (desired, status) = (context.desired, context.previous);
    let is_valid = candidate_error(desired, context.observed, status).is_none()
        && steps::hold(context).is_none();
    let is_ready = is_valid
        && desired.calendar().wait(context.now).is_none()
        // A revision that fails its own checks imports no image, and could repair nothing meanwhile.
        && (context.preflight_error.is_some() || revision::lacks(context.images()).is_none());
    if is_restoring(&desired.source.spec, status) {
        return !desired.paused
            && desired.source.refusal().is_none()
            && !staged::advances(&desired.source.spec, &candidate.source.spec)
            && (is_for_restore(context, candidate)
                || (is_ready && desired.awaited_version().is_none()));
    }
    context.runs(Activity::Rollout)
        && (is_ready || (is_valid && needs_no_window(context, candidate)))
}

/// Without a `revertPatch`, only its arrival or its version shows that an edit is meant for a restore.
fn is_for_restore(context: &Context<'_>, candidate: &Desired) -> bool {
    let (desired, status) = (context.desired, context.previous);
    let is_meant = match status
        .restore
        .as_ref()
        .filter(|own| !own.phase.is_finished())
    {
        Some(running) => {
            candidate.version == running.version
                && minor_release(&desired.version) != minor_release(&running.version)
        }
        None => {
            status.revision.iter().any(|own| own.waiting.is_empty())
                || parse_version(&candidate.version) < parse_version(&desired.version)
        }
    };
    is_meant && desired.source.edit == Edit::None
}

fn runs(vm: &Vm, desired: &Desired) -> bool {
    let pool = vm.meta.pool.as_ref().and_then(|name| desired.pool(name));
    pool.is_some_and(|pool| {
        vm.template_hash
            .iter()
            .all(|hash| manifests::template_hashes(desired, pool).contains(hash))
    })
}

/// Returns whether the candidate is a revert, repairs a dead endpoint, or replaces no machine.
fn needs_no_window(context: &Context<'_>, candidate: &Desired) -> bool {
    let source = &context.desired.source;
    is_revert(context, candidate)
        || (context.observed.is_endpoint_down()
            && source.waiting() == ["controlPlane.endpoint.host"])
        || spares_machines(context, candidate)
}

fn is_revert(context: &Context<'_>, candidate: &Desired) -> bool {
    let stored = context.previous.revision.as_ref();
    let previous = stored.and_then(|own| own.previous.as_ref());
    let (running, next) = (&context.desired.source.spec, &candidate.source.spec);
    previous.is_some_and(|own| *own == template_digest(next))
        && !staged::advances(running, next)
        && one_way_changes(running, next).is_empty()
}

fn spares_machines(context: &Context<'_>, candidate: &Desired) -> bool {
    let desired = context.desired;
    let joined = context
        .machines
        .values()
        .filter(|m| m.joined_before() && !m.is_leaving());
    let joined: Vec<_> = joined.filter_map(|m| m.vm).collect();
    // Templates do not cover these.
    let of_certificates = |path: &String| {
        path.starts_with("controlPlane.endpoint") || path.starts_with("controlPlane.certificate")
    };
    // An empty pool's next machine would be the first to try the edit. A new pool is scaling.
    let is_proven = |pool: &Pool| {
        desired.pool(&pool.name).is_none()
            || joined
                .iter()
                .any(|vm| vm.meta.pool.as_ref() == Some(&pool.name))
            || context.is_current_hash(&pool.name, &manifests::template_hash(candidate, pool))
    };
    candidate.pools.iter().all(is_proven)
        && joined.iter().all(|vm| runs(vm, candidate))
        && !desired.source.waiting().iter().any(of_certificates)
}

/// Returns `status.revision`.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    initialised: bool,
    now: Timestamp,
) -> Option<Box<Revision>> {
    // A deletion ignores errors, but a guest that it orphans keeps its revision.
    if desired.source.is_invalid {
        return previous.revision.clone();
    }
    let running = desired
        .source
        .running()
        .filter(|_| initialised || previous.revision.is_some())?;
    let mut next = previous.revision.clone().unwrap_or_default();
    let are_current = |pool: Option<&str>| {
        let mut vms = observed.vms.values();
        vms.all(|vm| {
            pool.is_some_and(|pool| vm.meta.pool.as_deref() != Some(pool)) || runs(vm, desired)
        })
    };
    let is_kept = |name: &String| observed.revisions.iter().any(|own| own.name == *name);
    let was_stored = next.spec.is_some() || next.stored_in.iter().any(is_kept);
    next.lost =
        (next.lost || !was_stored) && desired.calendar().wait(now).is_some() && !are_current(None);
    if !next.withdrawn.is_empty() && are_current(None) {
        next.withdrawn.clear();
    }
    next.changes_sign_in = next.changes_sign_in && !are_current(Some(names::CONTROL_PLANE_POOL));
    let text = encode(running);
    next.stored_in = if fits_record(&text) {
        None
    } else {
        history::current_name(desired, &observed.revisions)
            .cloned()
            .or(next.stored_in)
    };
    (next.spec, next.waiting) = (for_status(text), desired.source.waiting().to_vec());
    let route: Vec<_> = desired.source.route().map(describe).collect();
    let is_step =
        route.len() > 1 || !next.steps.is_empty() || staged::accepted_only(running).is_some();
    next.steps = if is_step { route } else { Vec::new() };
    Some(next)
}

/// Reports what holds the candidate, unless a rollout is seeing to that.
pub(crate) fn report_hold(context: &Context<'_>, plan: &mut PlanBuilder) {
    let is_open = context.desired.calendar().wait(context.now).is_none();
    let is_news =
        |own: &Blocker| own.needs_intervention || (is_open && !steps::awaits_rollout(context));
    if let Some(blocker) = steps::hold(context).filter(is_news) {
        plan.block_once(blocker);
        plan.requeue_at(context.in_seconds(10), "next step");
    }
}

/// The waiting edit may be the cure for a revision that can make no machine.
pub(crate) fn advise(context: &Context<'_>, plan: &mut PlanBuilder) {
    const CAUSES: [Reason; 4] = [
        Reason::BootstrapFailed,
        Reason::ImagePending,
        Reason::NetworkUnavailable,
        Reason::UserDataInvalid,
    ];
    let (desired, own) = (context.desired, context.preflight_error.as_ref());
    if let Some(edit) = revision::subject(desired)
        && let Some(wait) = desired.calendar().wait(context.now)
    {
        for blocker in &mut plan.inner.blockers {
            if CAUSES.contains(&blocker.reason)
                || own.is_some_and(|own| own.reason == blocker.reason)
            {
                blocker.message = format!("{}. {edit} is not in force. {wait}", blocker.message);
            }
        }
    }
}
