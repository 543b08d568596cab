//! Tracks one guest through a rollout.

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::operations::{Activity, Power};
use guestcluster_api::rollout::{
    GuestClusterRolloutStatus, GuestProgress, GuestState, qualified_name,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{Input, refresh, selected};
use crate::fleet::class::status::has_revision;
use crate::fleet::upkeep::{awaits_window, image_time};
use crate::model::resolved::ResolvedGuest;
use crate::model::time::after;
use crate::model::window::Calendar;

/// Keeps the status of a rollout over thousands of guests within etcd's limit.
const MAX_MESSAGE: usize = 300;

/// A selected guest and its entry in the rollout's status.
pub(super) struct Member<'a> {
    pub guest: &'a ResolvedGuest,
    pub entry: GuestProgress,
    /// Only its own maintenance window or freeze holds it up.
    pub awaits_window: bool,
    /// It has yet to get the rollout's image refresh.
    pub is_behind: bool,
}

/// Returns the selected guests with their current states. `status` has the previous entries.
pub(super) fn members<'a>(
    input: &Input<'a>,
    status: &GuestClusterRolloutStatus,
    continues: bool,
) -> Vec<Member<'a>> {
    let (revision, cutoff) = (&input.rollout.spec.revision, refresh::recorded(status));
    let is_refresh = cutoff.is_some() && status.revision.as_ref() == Some(revision);
    let entries: BTreeMap<_, _> = status
        .guests
        .iter()
        .map(|entry| (&entry.name, entry))
        .collect();
    let members = selected(input.rollout, input.guests).filter_map(|guest| {
        let (name, is_behind) = (qualified_name(guest), refresh::is_behind(guest, cutoff));
        let is_current = has_revision(guest, revision) && !is_behind;
        let entry = match entries.get(&name).copied() {
            Some(entry) if continues => entry.clone(),
            Some(entry) if goes_first(entry) => GuestProgress {
                name,
                state: GuestState::Retrying,
                ..GuestProgress::default()
            },
            // New guests start with the revision, and must not keep a rollout from finishing.
            None if continues && is_current => return None,
            // A guest with an image of its own must not halt a refresh.
            _ if is_refresh && is_current && image_time(guest).is_none() => return None,
            _ => GuestProgress {
                name,
                ..GuestProgress::default()
            },
        };
        let mut member = Member {
            guest,
            entry,
            awaits_window: false,
            is_behind,
        };
        member.observe(input);
        Some(member)
    });
    members.collect()
}

/// Returns whether the previous update may have left the guest broken.
const fn goes_first(entry: &GuestProgress) -> bool {
    match entry.state {
        GuestState::Pending | GuestState::Updated => false,
        GuestState::Updating => entry.since.is_some(),
        GuestState::Retrying | GuestState::Unhealthy => true,
    }
}

impl Member<'_> {
    pub const fn is_waiting(&self) -> bool {
        matches!(self.entry.state, GuestState::Pending | GuestState::Retrying)
    }

    pub fn enter(&mut self, state: GuestState, now: Timestamp) {
        if self.entry.state != state {
            self.entry.state = state;
            self.entry.since = Some(Time(now));
            self.entry.message = None;
        }
    }

    /// Updates the state from the guest's status.
    fn observe(&mut self, input: &Input<'_>) {
        let (spec, now) = (&input.rollout.spec, input.now);
        let has_moved = has_revision(self.guest, &spec.revision);
        let problem = match (self.entry.state, has_moved && !self.is_behind) {
            // A hibernation holds up no wave, and neither causes nor ends a halt.
            (GuestState::Updated, true) | (GuestState::Unhealthy, _) if self.is_dormant() => return,
            _ if self.is_dormant() => {
                self.entry.wave = None;
                return self.enter(GuestState::Pending, now);
            }
            (GuestState::Pending | GuestState::Retrying, false) => return,
            // Another rollout has moved the guest since.
            (GuestState::Updated, false) => {
                self.entry.wave = None;
                return self.enter(GuestState::Pending, now);
            }
            // Later machine rollouts are the tenant's own.
            (GuestState::Updated, true) => self.health_problem(),
            (_, true) => self
                .health_problem()
                .or_else(|| self.unmet(ConditionType::UpToDate)),
            (_, false) => self
                .unmet(ConditionType::Accepted)
                .or_else(|| Some("it has not taken the revision".to_owned())),
        };
        let Some(problem) = problem else {
            return self.enter(GuestState::Updated, now);
        };
        if has_moved && awaits_window(self.guest) && self.health_problem().is_none() {
            return self.suspend(&problem);
        }
        if self.is_waiting() || self.entry.since.is_none() {
            self.entry.state = GuestState::Updating;
            (self.entry.since, self.entry.message) = (Some(Time(now)), None);
        }
        let deadline = SignedDuration::from_secs(spec.progress_deadline_seconds.into());
        let is_late = self
            .entry
            .since
            .as_ref()
            .is_none_or(|since| after(since.0, deadline) <= now);
        if self.entry.state != GuestState::Updating || is_late || self.has_failed(has_moved) {
            self.enter(GuestState::Unhealthy, now);
            self.entry.message = Some(format!("{problem:.MAX_MESSAGE$}"));
        }
    }

    /// The progress deadline starts again when the window opens. A closing window ends no halt.
    fn suspend(&mut self, cause: &str) {
        if self.entry.state == GuestState::Updating {
            self.awaits_window = true;
            (self.entry.since, self.entry.message) = (None, Some(format!("{cause:.MAX_MESSAGE$}")));
        }
    }

    /// Returns whether the guest has the revision, and its machines wait for its window.
    pub fn is_suspended(&self) -> bool {
        self.awaits_window && self.entry.state == GuestState::Updating
    }

    /// Sets the message if the update cannot start. A closed window takes one of the places `ahead`.
    pub fn may_start(&mut self, input: &Input<'_>, ahead: &mut u32) -> bool {
        self.entry.message = self.blocker(input);
        if self.entry.message.is_none()
            && self.entry.state == GuestState::Pending
            && let Some(wait) = Calendar::of(self.guest).wait(input.now)
        {
            if *ahead == 0 {
                (self.entry.message, self.awaits_window) = (Some(wait), true);
            }
            *ahead = ahead.saturating_sub(1);
        }
        self.entry.message.is_none()
    }

    fn blocker(&self, input: &Input<'_>) -> Option<String> {
        let must_be_healthy =
            !input.rollout.spec.include_unhealthy && self.entry.state != GuestState::Retrying;
        let blocker = if let Some(cause) = self.guest.signals().hold(Activity::FleetRollout) {
            cause.to_owned()
        } else if self.guest.signals().has_held_edit {
            "its spec has the edit of a restore that did not complete".to_owned()
        } else {
            self.health_problem()
                .filter(|_| must_be_healthy)
                .or_else(|| {
                    // A rejected edit of the tenant holds up no image refresh.
                    let moves = !has_revision(self.guest, &input.rollout.spec.revision);
                    moves.then(|| (input.rejection)(self.guest))?
                })?
        };
        Some(format!("{blocker:.MAX_MESSAGE$}"))
    }

    /// Includes a resume, during which the guest is not Ready.
    fn is_dormant(&self) -> bool {
        self.guest.signals().power != Power::On
    }

    fn condition(&self, type_: ConditionType) -> Option<&Condition> {
        self.guest
            .status
            .as_ref()?
            .conditions
            .iter()
            .find(|c| c.type_ == type_.as_str())
    }

    fn unmet(&self, type_: ConditionType) -> Option<String> {
        match self.condition(type_) {
            Some(c) if c.status == "True" => None,
            Some(c) => Some(format!(
                "{}={} ({}): {}",
                c.type_, c.status, c.reason, c.message
            )),
            None => Some(format!("{} is not reported yet", type_.as_str())),
        }
    }

    fn health_problem(&self) -> Option<String> {
        self.unmet(ConditionType::Ready).or_else(|| {
            self.condition(ConditionType::AddonsReady)
                .filter(|c| c.status == "False")?;
            self.unmet(ConditionType::AddonsReady)
        })
    }

    /// Ready alone says too little, because it is False during a delete-first rollout.
    fn has_failed(&self, has_moved: bool) -> bool {
        // After the move, a rejection concerns the tenant's own edit.
        let is_own_edit = has_moved && self.guest.class().is_some_and(|c| c.rejection.is_some());
        (self.unmet(ConditionType::Stalled).is_none() && !is_own_edit)
            || self
                .condition(ConditionType::Ready)
                .is_some_and(|c| c.reason == Reason::BootstrapFailed.as_str())
    }
}
