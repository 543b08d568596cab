//! Reads from a guest's status what keeps it from being current. A healthy idle guest yields nothing.

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::names;
use guestcluster_api::requests::Request;
use guestcluster_api::status::MachineStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::tz::Offset;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use crate::facts::machines::{Phase, recorded};
use crate::model::resolved::ResolvedGuest;

/// When an image is old, unless a class sets a maximum age.
const OLD_IMAGE: SignedDuration = SignedDuration::from_hours(90 * 24);

/// A state that needs attention if it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// `spec.paused` is true.
    Paused,
    /// An add-on has failed, or is not available yet.
    AddonsNotReady,
    /// Certificates are due for renewal, and no maintenance window holds that up.
    RenewalDue,
    /// A machine's baked image has twice its class's maximum age, or else 90 days.
    ImageOld,
    /// A machine runs a version whose support its class has ended.
    VersionUnsupported,
    /// The guest refuses an eviction, or a drain does not begin because it could not finish.
    DrainBlocked,
    /// kube-scheduler or kube-controller-manager holds no Lease.
    ControllersUnavailable,
    /// DNS, kube-proxy, sign-in, or logs and exec do not work.
    ComponentFailing,
}

impl Concern {
    /// Returns the value of the metric label.
    pub const fn as_str(self) -> &'static str {
        guestcluster_api::variant_name! { self => Paused AddonsNotReady RenewalDue ImageOld VersionUnsupported DrainBlocked ControllersUnavailable ComponentFailing }
    }
}

/// Returns the concerns of a guest that has its spec in force.
pub fn concerns(
    guest: &ResolvedGuest,
    class: Option<&GuestClusterClass>,
    now: Timestamp,
) -> Vec<Concern> {
    let old = class
        .and_then(max_image_age)
        .map_or(OLD_IMAGE, |age| age * 2);
    let all = [
        (Concern::Paused, guest.running.paused),
        (
            Concern::AddonsNotReady,
            condition(guest, ConditionType::AddonsReady, "False").is_some(),
        ),
        (
            Concern::RenewalDue,
            is_renewal_due(guest, now) && !awaits_window(guest),
        ),
        (
            Concern::ImageOld,
            image_time(guest).is_some_and(|time| now.duration_since(time) > old),
        ),
        (
            Concern::VersionUnsupported,
            class.is_some_and(|class| is_unsupported(guest, class, now)),
        ),
        (
            Concern::DrainBlocked,
            condition(guest, ConditionType::Stalled, "False")
                .is_some_and(|c| c.reason == Reason::DrainBlocked.as_str()),
        ),
        (
            Concern::ControllersUnavailable,
            condition(guest, ConditionType::ControllersAvailable, "False").is_some(),
        ),
        (
            Concern::ComponentFailing,
            condition(guest, ConditionType::ComponentsHealthy, "False").is_some(),
        ),
    ];
    let applies = |(concern, holds)| {
        (holds && (concern == Concern::Paused || is_running(guest))).then_some(concern)
    };
    all.into_iter().filter_map(applies).collect()
}

/// While a rollout should advance, returns a number that changes when a machine joins or is removed.
/// Replacements that never join leave it alone.
pub fn rollout_progress(guest: &ResolvedGuest) -> Option<u32> {
    condition(guest, ConditionType::UpToDate, "False")
        .filter(|_| is_running(guest) && !guest.running.paused && !awaits_window(guest))?;
    let (name, status) = (guest.metadata.name.as_ref()?, guest.status.as_ref()?);
    let workers = status
        .workers
        .iter()
        .map(|pool| (&*pool.name, &pool.machines));
    let pools = workers.chain([(names::CONTROL_PLANE_POOL, &status.control_plane.machines)]);
    let ordinals = pools.flat_map(|(pool, machines)| {
        let joined = machines.iter().filter(|machine| machine.version.is_some());
        joined.filter_map(move |machine| names::ordinal(name, pool, &machine.name))
    });
    Some(ordinals.fold(0, u32::wrapping_add))
}

/// Returns the machines that are being removed, evicted from their hosts, or restarted.
pub fn draining(guest: &ResolvedGuest) -> impl Iterator<Item = &str> {
    // An unmanaged machine has a blocked eviction even if nobody drains its host.
    let mut conditions = guest.status.iter().flat_map(|status| &status.conditions);
    let lacks_host = conditions.any(|c| c.reason == Reason::NoOtherHost.as_str());
    let machines = guest.status.iter().flat_map(recorded);
    machines
        .filter(move |machine| {
            machine.leaving.is_some()
                || awaits_restart(guest, machine)
                || machine
                    .eviction
                    .iter()
                    .any(|own| !own.blocked || lacks_host)
        })
        .map(|machine| &*machine.name)
}

fn awaits_restart(guest: &ResolvedGuest, machine: &MachineStatus) -> bool {
    let key = format!("{}{}", Request::Restart.prefix(), machine.name);
    let requested = guest.annotations().get(&key);
    requested.is_some()
        && requested == guest.request_value(Request::Restart, &machine.name)
        && machine.phase != Phase::Stopped.as_str()
        && is_running(guest)
}

pub(super) fn image_time(guest: &ResolvedGuest) -> Option<Timestamp> {
    let time = guest.status.as_ref()?.node_image_time.as_ref()?;
    guest.running.image.is_baked().then_some(time.0)
}

pub(super) fn max_image_age(class: &GuestClusterClass) -> Option<SignedDuration> {
    let days = class.spec.image_refresh.as_ref()?.max_age_days?;
    Some(SignedDuration::from_hours(24 * i64::from(days)))
}

pub(super) fn awaits_window(guest: &ResolvedGuest) -> bool {
    condition(guest, ConditionType::UpToDate, "False")
        .is_some_and(|c| c.reason == Reason::AwaitingWindow.as_str())
}

fn condition<'a>(
    guest: &'a ResolvedGuest,
    type_: ConditionType,
    status: &str,
) -> Option<&'a Condition> {
    let mut conditions = guest.status.as_ref()?.conditions.iter();
    conditions.find(|c| c.type_ == type_.as_str() && c.status == status)
}

fn is_running(guest: &ResolvedGuest) -> bool {
    guest
        .status
        .as_ref()
        .is_some_and(|status| status.initialised)
        && condition(guest, ConditionType::Hibernated, "True").is_none()
}

fn is_renewal_due(guest: &ResolvedGuest, now: Timestamp) -> bool {
    let life = guest
        .running
        .control_plane
        .certificate_validity_period
        .parse::<SignedDuration>();
    let expiry = guest
        .status
        .as_ref()
        .and_then(|status| status.control_plane.certificates_expire.as_ref());
    expiry
        .zip(life.ok())
        .is_some_and(|(expiry, life)| expiry.0.duration_since(now) < life / 3)
}

fn is_unsupported(guest: &ResolvedGuest, class: &GuestClusterClass, now: Timestamp) -> bool {
    let today = Offset::UTC.to_datetime(now).date();
    let ends = class.spec.end_of_support.iter();
    let mut ended = ends.filter(|end| end.date.parse().is_ok_and(|date| today >= date));
    ended.any(|end| {
        let machines = guest.status.iter().flat_map(recorded);
        let mut rests =
            machines.filter_map(|machine| machine.version.as_ref()?.strip_prefix(&end.version));
        rests.any(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    })
}
