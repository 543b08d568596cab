//! Finds the revisions between the running one and an edit (ADR 32).
//!
//! Each step is the edit with an earlier version, or with settings that are only [accepted](super::staged).

use guestcluster_api::class::{ClassVersion, GuestClusterClassSpec, MAX_RECORD_BYTES};
use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::ACCEPTS_ONLY;
use guestcluster_api::spec::{GuestClusterSpec, Image, WorkerPool};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{
    ENCRYPTION, ENDPOINT_TYPE, ISSUER, hint, immutable_values, is_forward,
};
use semver::Version;

use super::halves::{must_wait, one_way_changes};
use super::{encode, staged};
use crate::model::baking::is_restoring;
use crate::model::version::{minor_release, parse_version};

/// etcd 3.6, which comes with v1.34, needs the etcd of this release first.
pub(crate) const BEFORE_ETCD_3_6: Version = Version::new(1, 33, 6);
/// More than a step's images and annotation add to a spec.
const RESERVE_BYTES: usize = 32 * 1024;

/// Why no steps lead to an edit.
pub(crate) type Refusal = (Reason, String);

/// Returns the steps before `goal`. Most edits need none. `class` is its revision of a class, as JSON.
pub(crate) fn before(
    running: &GuestClusterSpec,
    goal: &GuestClusterSpec,
    status: &GuestClusterStatus,
    class: Option<&str>,
) -> Result<Vec<GuestClusterSpec>, Refusal> {
    check_direction(running, goal).map_err(|message| (Reason::StepBlocked, message))?;
    // A restore replaces all members at once, with the version of its backup.
    let is_upgrade = minor_release(&goal.version) > minor_release(&running.version)
        && !is_restoring(goal, status);
    let (mut steps, mut repeated) = (Vec::new(), Some(goal.clone()));
    if is_upgrade {
        steps = versions_between(&running.version, goal, class)?;
        repeated = at_version(goal, &running.version, &running.image, |pool| {
            let old = running.workers.iter().find(|old| old.name == pool.name);
            old.map(|old| old.image.clone())
        });
    }
    let accepted = staged::to_accept(running, goal);
    let mark = |mut step: GuestClusterSpec| {
        let annotation = accepted
            .clone()
            .map(|names| (ACCEPTS_ONLY.to_owned(), names));
        step.control_plane.machine.annotations.extend(annotation);
        step
    };
    let is_in_step = staged::accepted_only(running).is_some()
        || (is_upgrade
            && minor_release(status.version.as_ref().unwrap_or(&running.version))
                < minor_release(&running.version));
    match repeated.filter(|_| is_in_step).map(mark) {
        // The running step may be stuck, and a later edit its cure.
        Some(step) if step != *goal && must_wait(&step, running, &[]) => steps.insert(0, step),
        None if accepted.is_some() => {
            let first = if steps.is_empty() {
                goal.clone()
            } else {
                steps.remove(0)
            };
            steps.insert(0, mark(first));
        }
        _ => {}
    }
    if !steps.is_empty() && encode(goal).len() + RESERVE_BYTES > MAX_RECORD_BYTES {
        let message = format!(
            "The edit takes several steps, which need a spec below {} KiB: move large files to a ConfigMap",
            (MAX_RECORD_BYTES - RESERVE_BYTES) / 1024
        );
        return Err((Reason::StepBlocked, message));
    }
    Ok(steps)
}

/// Names a revision among its steps.
pub fn describe(step: &GuestClusterSpec) -> String {
    match staged::accepted_only(step) {
        Some(names) => format!("{} (preparing {names})", step.version),
        None => step.version.clone(),
    }
}

/// Admission compares two edits, which may both differ from what the guest runs.
fn check_direction(running: &GuestClusterSpec, goal: &GuestClusterSpec) -> Result<(), String> {
    let [old, new] = [running, goal].map(|spec| immutable_values(spec, ""));
    let flags = &running.control_plane.api_server.extra_args;
    let [old_host, new_host] = [running, goal].map(|spec| &spec.control_plane.endpoint.host);
    for path in one_way_changes(running, goal) {
        let flag = match path {
            ENCRYPTION => "encryption-provider-config",
            ISSUER => "service-account-issuer",
            _ => "",
        };
        if !is_forward(path, &old, &new) {
            return Err(format!(
                "The guest runs with spec.{path}: {}{}, which it cannot change: set that again",
                old[path],
                hint(path)
            ));
        } else if flags.contains_key(flag) {
            return Err(format!(
                "spec.{path} cannot take over from the flag {flag}, because what the API servers have stored \
                 or signed would become unreadable: revert the edit"
            ));
        } else if path == ENDPOINT_TYPE && new_host.is_some() && new_host == old_host {
            return Err("The endpoint's host must keep working while the machines move to the load balancer: \
                        remove spec.controlPlane.endpoint.host, or name the load balancer in it".to_owned());
        }
    }
    Ok(())
}

/// Returns `goal` in each version between `from` and its own: the class's newest of each minor, or
/// else a known release that the operator bakes.
pub(crate) fn versions_between(
    from: &str,
    goal: &GuestClusterSpec,
    class: Option<&str>,
) -> Result<Vec<GuestClusterSpec>, Refusal> {
    let (Some(old), Some(new)) = (parse_version(from), parse_version(&goal.version)) else {
        return Ok(Vec::new());
    };
    let class: Option<GuestClusterClassSpec> = class.and_then(|own| serde_json::from_str(own).ok());
    let advice = if class.is_some() {
        "or have the class offer it"
    } else {
        "because only a class or a baked image provides the versions between"
    };
    let offers = class.map_or_else(|| known_releases(goal), |class| class.versions);
    let last = offers.iter().find(|offer| offer.version == goal.version);
    let step = |minor: u64| {
        let of_minor = offers
            .iter()
            .filter(|own| parse_version(&own.version).is_some_and(|own| own.minor == minor));
        let offer = of_minor.max_by_key(|own| parse_version(&own.version))?;
        at_version(goal, &offer.version, &offer.image, |pool| {
            let size = &last?
                .size_images
                .iter()
                .find(|own| pool.image.as_ref() == Some(&own.image))?
                .size;
            Some(
                offer
                    .size_images
                    .iter()
                    .find(|own| own.size == *size)
                    .map(|own| own.image.clone()),
            )
        })
    };
    let needs_patch =
        old.minor == BEFORE_ETCD_3_6.minor && old < BEFORE_ETCD_3_6 && new.minor > old.minor;
    let patch = needs_patch.then(|| step(old.minor)).flatten();
    let patch = patch.filter(|step| parse_version(&step.version) >= Some(BEFORE_ETCD_3_6));
    let minors = (old.minor + 1..new.minor).map(|minor| {
        step(minor).ok_or_else(|| {
            let message = format!(
                "spec.version {} is more than one minor version ahead of the control plane ({from}), and \
                 no image of v1.{minor} is known: upgrade to v1.{minor} first, {advice}",
                goal.version
            );
            (Reason::VersionSkew, message)
        })
    });
    patch.map(Ok).into_iter().chain(minors).collect()
}

fn known_releases(goal: &GuestClusterSpec) -> Vec<ClassVersion> {
    let known = guestcluster_bootstrap::Version::KNOWN.into_iter();
    let offer = |version: &str| ClassVersion {
        version: version.to_owned(),
        ..ClassVersion::default()
    };
    known.filter(|_| goal.image.is_baked()).map(offer).collect()
}

/// `image_of` replaces the own image of a pool. Returns `None` if it knows no other.
fn at_version(
    goal: &GuestClusterSpec,
    version: &str,
    image: &Image,
    image_of: impl Fn(&WorkerPool) -> Option<Option<Image>>,
) -> Option<GuestClusterSpec> {
    let mut step = goal.clone();
    (step.version, step.image) = (version.to_owned(), image.clone());
    for pool in step.workers.iter_mut().filter(|pool| pool.image.is_some()) {
        pool.image = image_of(pool)?;
    }
    Some(step)
}
