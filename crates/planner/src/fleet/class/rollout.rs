//! Plans a GuestClusterRollout.
//!
//! The only output is its status. A guest that has a wave there moves to the new revision in its
//! own reconcile, so an operator restart loses nothing.

pub mod daemon_sets;
mod gates;
mod progress;
pub mod refresh;
pub mod withdrawal;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::rollout::{
    GuestClusterRollout, GuestClusterRolloutStatus, GuestProgress, GuestState, RolloutPhase,
    qualified_name,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::status::has_revision;
use crate::facts::count;
use crate::fleet::upkeep::image_time;
use crate::model::condition::new_condition;
use crate::model::resolved::ResolvedGuest;
use crate::model::time::after;
use crate::model::window::Calendar;
use progress::{Member, members};

pub use gates::InfraVersions;

/// The inputs of [`plan`].
pub struct Input<'a> {
    /// The rollout.
    pub rollout: &'a GuestClusterRollout,
    /// Its class, if that exists.
    pub class: Option<&'a GuestClusterClass>,
    /// The guests of that class, in the order of their updates.
    pub guests: &'a [&'a ResolvedGuest],
    /// Returns why the class's current revision would reject a guest.
    pub rejection: &'a dyn Fn(&ResolvedGuest) -> Option<String>,
    /// Versions of the infrastructure.
    pub infra: &'a InfraVersions,
    /// The current time.
    pub now: Timestamp,
}

type Outcome = (RolloutPhase, String);

/// Returns whether the rollout has told the guest to move to the class's current revision.
pub fn releases(
    rollout: &GuestClusterRollout,
    class: &GuestClusterClass,
    guest: &ResolvedGuest,
) -> bool {
    !has_revision(guest, &class.spec.revision) && has_turn(rollout, class, guest)
}

fn has_turn(
    rollout: &GuestClusterRollout,
    class: &GuestClusterClass,
    guest: &ResolvedGuest,
) -> bool {
    let (revision, name) = (&class.spec.revision, qualified_name(guest));
    let is_released = |entry: &GuestProgress| {
        entry.name == name && entry.wave.is_some() && entry.state != GuestState::Updated
    };
    class.metadata.name.as_ref() == Some(&rollout.spec.class_name)
        && rollout.spec.revision == *revision
        && rollout.status.as_ref().is_some_and(|status| {
            status.revision.as_ref() == Some(revision) && status.guests.iter().any(is_released)
        })
}

/// Returns whether the rollout has completed. It then stays unchanged until its spec is edited,
/// or an image refresh is due.
pub fn is_finished(rollout: &GuestClusterRollout) -> bool {
    rollout.status.as_ref().is_some_and(|status| {
        status.phase == RolloutPhase::Completed
            && status.observed_generation == rollout.metadata.generation
    })
}

/// Returns whether a [`plan`] without the rollout's DaemonSets must be repeated with them.
pub fn is_stage_due(status: &GuestClusterRolloutStatus) -> bool {
    let is_retrying = |entry: &GuestProgress| entry.state == GuestState::Retrying;
    status.phase == RolloutPhase::WaitingForInfrastructure || status.guests.iter().any(is_retrying)
}

/// Returns the next status of an unfinished rollout.
pub fn plan(input: &Input<'_>) -> GuestClusterRolloutStatus {
    let mut status = input.rollout.status.clone().unwrap_or_default();
    let (phase, message) = gates::class(input).unwrap_or_else(|| {
        let cutoff = input
            .class
            .and_then(|class| refresh::cutoff(input.rollout, class, input.guests, input.now));
        let continues = status.revision.as_ref() == Some(&input.rollout.spec.revision)
            && refresh::recorded(&status) == cutoff;
        status.images_after = cutoff.map(Time);
        let mut members = members(input, &status, continues);
        let failed = if continues {
            failed_and_gone(input, &status)
        } else {
            Vec::new()
        };
        let outcome = match failed.first().filter(|_| !input.rollout.spec.paused) {
            Some(entry) => halted(entry),
            None => advance(input, &mut members),
        };
        status.summary = format!(
            "{}/{}",
            in_state(&members, GuestState::Updated).count(),
            members.len()
        );
        status.revision = Some(input.rollout.spec.revision.clone());
        status.guests = members
            .into_iter()
            .map(|member| member.entry)
            .chain(failed)
            .collect();
        outcome
    });
    let generation = input.rollout.metadata.generation.unwrap_or_default();
    let is_idle =
        phase.is_stalled() || matches!(phase, RolloutPhase::Completed | RolloutPhase::Paused);
    let conditions = [
        (ConditionType::Ready, phase == RolloutPhase::Completed),
        (ConditionType::Reconciling, !is_idle),
        (ConditionType::Stalled, phase.is_stalled()),
    ];
    let conditions = conditions.map(|(type_, holds)| {
        let value = if holds { "True" } else { "False" };
        new_condition(
            type_.as_str(),
            value,
            phase.as_str(),
            message.clone(),
            generation,
            &status.conditions,
            input.now,
        )
    });
    GuestClusterRolloutStatus {
        observed_generation: Some(generation),
        phase,
        conditions: conditions.into(),
        ..status
    }
}

fn selected<'a>(
    rollout: &'a GuestClusterRollout,
    guests: &'a [&'a ResolvedGuest],
) -> impl Iterator<Item = &'a ResolvedGuest> {
    guests.iter().copied().filter(|guest| {
        guest.metadata.deletion_timestamp.is_none() && rollout.spec.selector.matches(*guest)
    })
}

fn in_state<'a>(
    members: &'a [Member<'_>],
    state: GuestState,
) -> impl Iterator<Item = &'a GuestProgress> {
    members
        .iter()
        .map(|member| &member.entry)
        .filter(move |entry| entry.state == state)
}

/// Starts the next stage if every gate allows it.
fn advance(input: &Input<'_>, members: &mut [Member<'_>]) -> Outcome {
    let spec = &input.rollout.spec;
    if spec.paused {
        return (
            RolloutPhase::Paused,
            "Set spec.paused to false to resume".to_owned(),
        );
    }
    let is_outdated = |guest: &&ResolvedGuest| !has_revision(guest, &spec.revision);
    if members.is_empty() && input.guests.iter().any(is_outdated) {
        return blocked("spec.selector matches no outdated guest", members);
    }
    let closed = gates::window(input).or_else(|| gates::infrastructure(input));
    if closed.is_none() {
        start(input, members, 0, u32::MAX, |member| {
            member.entry.state == GuestState::Retrying
        });
    }
    let last_wave = members.iter().filter_map(|member| member.entry.wave).max();
    let soaking = soak(input, members, last_wave);
    if let Some(outcome) = in_progress(members).or_else(|| last_wave.and(soaking.clone())) {
        return outcome;
    }
    if members.iter().all(|m| m.entry.state == GuestState::Updated) {
        return (
            RolloutPhase::Completed,
            format!(
                "All {} selected guests run revision {}",
                members.len(),
                spec.revision
            ),
        );
    }
    if let Some(outcome) = closed {
        return outcome;
    }
    if last_wave.is_none()
        && let Some(outcome) = start_canaries(input, members)
    {
        return outcome;
    }
    soaking.unwrap_or_else(|| {
        start(
            input,
            members,
            last_wave.unwrap_or(0) + 1,
            spec.waves.size,
            |_| true,
        );
        in_progress(members)
            .or_else(|| awaited_window(members.iter()))
            .unwrap_or_else(|| {
                blocked(
                    "Fix the remaining guests, or add them to spec.selector.exclude",
                    members,
                )
            })
    })
}

/// Returns `None` if an earlier rollout has already updated the canaries.
fn start_canaries(input: &Input<'_>, members: &mut [Member<'_>]) -> Option<Outcome> {
    let spec = &input.rollout.spec;
    let needs_baked = members.iter().any(|member| member.is_behind);
    let is_canary = |member: &Member<'_>| {
        spec.canary_selector.matches(member.guest)
            && (!needs_baked || image_time(member.guest).is_some())
    };
    start(input, members, 0, spec.canary.size, is_canary);
    if members.iter().any(|m| is_canary(m) && !m.is_waiting()) {
        return in_progress(members);
    }
    let summary = "No guest that matches spec.canarySelector can be updated";
    awaited_window(members.iter().filter(|m| is_canary(m)))
        .or_else(|| Some(blocked(summary, members)))
}

/// Releases up to `size` guests. Blocked ones are passed over, so that no tenant holds up the rest.
fn start(
    input: &Input<'_>,
    members: &mut [Member<'_>],
    wave: u32,
    mut size: u32,
    filter: impl Fn(&Member<'_>) -> bool,
) {
    let suspended = members
        .iter()
        .filter(|member| member.is_suspended())
        .count();
    // Guests that wait for their windows with the revision may all start together, whatever halts.
    let mut ahead = size.saturating_sub(count(suspended));
    // The oldest image first, in case the next refresh begins before every guest has had its turn.
    let mut members: Vec<_> = members.iter_mut().collect();
    members.sort_by_cached_key(|member| {
        let calendar = Calendar::of(member.guest);
        let opening = calendar
            .wait(input.now)
            .map(|_| calendar.opening(input.now));
        (
            opening,
            image_time(member.guest).filter(|_| member.is_behind),
        )
    });
    for member in members {
        if size > 0 && member.is_waiting() && filter(member) && member.may_start(input, &mut ahead)
        {
            member.enter(GuestState::Updating, input.now);
            member.entry.wave = Some(wave);
            size -= 1;
        }
    }
}

fn in_progress(members: &[Member<'_>]) -> Option<Outcome> {
    if let Some(entry) = in_state(members, GuestState::Unhealthy).next() {
        return Some(halted(entry));
    }
    let names: Vec<_> = in_state(members, GuestState::Updating)
        .filter(|entry| entry.since.is_some())
        .map(|entry| entry.name.as_str())
        .collect();
    (!names.is_empty())
        .then(|| {
            (
                RolloutPhase::Updating,
                format!("Updating {}", names.join(", ")),
            )
        })
        // Only a canary holds the others up while its own window is closed.
        .or_else(|| awaited_window(members.iter().filter(|m| m.entry.wave == Some(0))))
}

fn awaited_window<'a>(mut members: impl Iterator<Item = &'a Member<'a>>) -> Option<Outcome> {
    let entry = &members.find(|member| member.awaits_window)?.entry;
    let message = format!("{}: {}", entry.name, entry.message.as_ref()?);
    Some((RolloutPhase::WaitingForWindow, message))
}

/// The soak starts again whenever a guest recovers.
fn soak(input: &Input<'_>, members: &[Member<'_>], last_wave: Option<u32>) -> Option<Outcome> {
    let spec = &input.rollout.spec;
    let stage = if last_wave > Some(0) {
        &spec.waves
    } else {
        &spec.canary
    };
    let since = in_state(members, GuestState::Updated)
        .filter_map(|entry| entry.since.as_ref())
        .max()?;
    let end = after(
        since.0,
        SignedDuration::from_secs(stage.soak_seconds.into()),
    );
    (input.now < end).then(|| {
        (
            RolloutPhase::Soaking,
            format!("Watching the updated guests until {end:.0}"),
        )
    })
}

fn blocked(summary: &str, members: &[Member<'_>]) -> Outcome {
    let causes = members.iter().filter_map(|Member { entry, .. }| {
        Some(format!("{}: {}", entry.name, entry.message.as_ref()?))
    });
    let sentences: Vec<_> = std::iter::once(summary.to_owned())
        .chain(causes.take(3))
        .collect();
    (RolloutPhase::Blocked, sentences.join(". "))
}

fn halted(entry: &GuestProgress) -> Outcome {
    let message = format!(
        "{} is unhealthy: {}. Fix it, roll out another revision, or add it to spec.selector.exclude",
        entry.name,
        entry.message.as_deref().unwrap_or_default()
    );
    (RolloutPhase::Halted, message)
}

/// A tenant who deletes or orphans a guest that the revision broke does not release it to the others.
fn failed_and_gone(input: &Input<'_>, previous: &GuestClusterRolloutStatus) -> Vec<GuestProgress> {
    let spec = &input.rollout.spec;
    let exists = |name: &String| {
        input.guests.iter().any(|guest| {
            guest.metadata.deletion_timestamp.is_none() && qualified_name(*guest) == *name
        })
    };
    let stays = |entry: &&GuestProgress| {
        entry.state == GuestState::Unhealthy
            && !spec.selector.exclude.contains(&entry.name)
            && !exists(&entry.name)
    };
    previous.guests.iter().filter(stays).cloned().collect()
}
