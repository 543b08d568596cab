//! Image refreshes. A rollout takes a cutoff time from its class, and hands it to each guest in turn.
//!
//! A guest's need follows from its root disks, so a lost status only makes it wait for its turn again.

use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::rollout::{
    GuestClusterRollout, GuestClusterRolloutStatus, GuestState, RolloutPhase,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::{has_turn, selected};
use crate::fleet::upkeep::{image_time, max_image_age};
use crate::model::resolved::ResolvedGuest;

/// Returns whether the guest runs an image from before the cutoff, and has not been told to leave it.
pub(super) fn is_behind(guest: &ResolvedGuest, cutoff: Option<Timestamp>) -> bool {
    image_time(guest).is_some_and(|time| Some(time).max(received(guest)) < cutoff)
}

fn received(guest: &ResolvedGuest) -> Option<Timestamp> {
    Some(guest.class()?.images_after.as_ref()?.0)
}

pub(super) fn recorded(status: &GuestClusterRolloutStatus) -> Option<Timestamp> {
    status.images_after.as_ref().map(|time| time.0)
}

/// Status stores no fractions.
fn whole(time: Timestamp) -> Option<Timestamp> {
    Timestamp::from_second(time.as_second()).ok()
}

/// Takes a cutoff back as far as the class no longer asks for it.
fn still_wanted(class: &GuestClusterClass, cutoff: Option<Timestamp>) -> Option<Timestamp> {
    let refresh = class.spec.image_refresh.as_ref()?;
    match refresh.max_age_days {
        Some(_) => cutoff,
        None => cutoff.min(whole(refresh.after.as_ref()?.0)),
    }
}

/// Returns the rollout's next `status.imagesAfter`.
pub(super) fn cutoff(
    rollout: &GuestClusterRollout,
    class: &GuestClusterClass,
    guests: &[&ResolvedGuest],
    now: Timestamp,
) -> Option<Timestamp> {
    let after = class.spec.image_refresh.as_ref()?.after.as_ref();
    let after = after
        .and_then(|time| whole(time.0))
        .filter(|time| *time <= now);
    let status = rollout.status.as_ref();
    // A recreated rollout continues the refresh, and so finds a failed canary.
    let last = status
        .and_then(recorded)
        .or_else(|| selected(rollout, guests).filter_map(received).max());
    let cutoff = still_wanted(class, last).max(after);
    let is_old = |time| max_image_age(class).is_some_and(|age| now.duration_since(time) >= age);
    let starts = cutoff.is_none_or(is_old)
        && status.is_none_or(is_at_rest)
        && selected(rollout, guests).filter_map(image_time).any(is_old);
    if starts { whole(now) } else { cutoff }
}

/// Age neither interrupts a rollout nor ends a halt. Guests that were passed over do not count,
/// or one hibernated guest would keep the fleet from ever being patched again.
fn is_at_rest(status: &GuestClusterRolloutStatus) -> bool {
    match status.phase {
        RolloutPhase::Completed | RolloutPhase::Blocked => true,
        RolloutPhase::WaitingForWindow => status
            .guests
            .iter()
            .all(|entry| entry.state == GuestState::Updated || entry.message.is_some()),
        _ => false,
    }
}

/// Returns whether a finished rollout must be planned again.
pub fn is_refresh_due(
    rollout: &GuestClusterRollout,
    class: &GuestClusterClass,
    guests: &[&ResolvedGuest],
    now: Timestamp,
) -> bool {
    let cutoff = cutoff(rollout, class, guests, now);
    rollout.spec.revision == class.spec.revision
        && selected(rollout, guests).any(|guest| is_behind(guest, cutoff))
}

/// Adds to the guest's `next` `status.class` the image refresh that has reached it.
pub(crate) fn with_refresh<'a>(
    mut next: AppliedClass,
    guest: &ResolvedGuest,
    class: Option<&GuestClusterClass>,
    rollouts: impl Iterator<Item = &'a GuestClusterRollout>,
    now: Timestamp,
) -> AppliedClass {
    if let Some(class) = class {
        let has_revision = next.revision.as_ref() == Some(&class.spec.revision);
        let offered = rollouts.filter_map(|rollout| {
            let cutoff = recorded(rollout.status.as_ref()?);
            cutoff.filter(|_| {
                has_revision && is_behind(guest, cutoff) && has_turn(rollout, class, guest)
            })
        });
        next.images_after = still_wanted(class, offered.chain(received(guest)).max()).map(Time);
    }
    let own = guest.requested.rollout_after.as_ref();
    let future = own.filter(|own| own.0 > now && next.images_after.is_some());
    next.future_rollout_after = future.and_then(|own| whole(own.0)).map(Time);
    next
}
