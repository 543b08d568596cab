//! Tracks one guest through a rollout.

use guestcluster_api::operations::{Activity, Power, Signals};
use guestcluster_api::rollout::{GuestProgress, GuestState};
use guestcluster_api::{ConditionType, GuestCluster, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::Input;
use crate::fleet::class::status::has_revision;
use crate::model::time::after;

/// Keeps the status of a rollout over thousands of guests within etcd's limit.
const MAX_MESSAGE: usize = 300;

/// A selected guest and its entry in the rollout's status.
pub(super) struct Member<'a> {
    pub guest: &'a GuestCluster,
    pub entry: GuestProgress,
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
    pub fn observe(&mut self, input: &Input<'_>) {
        let (spec, now) = (&input.rollout.spec, input.now);
        let has_moved = has_revision(self.guest, &spec.revision);
        let problem = match (self.entry.state, has_moved) {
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
        if self.is_waiting() {
            self.enter(GuestState::Updating, now);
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

    /// Returns why the guest's update cannot start.
    pub fn blocker(&self, input: &Input<'_>) -> Option<String> {
        let must_be_healthy =
            !input.rollout.spec.include_unhealthy && self.entry.state != GuestState::Retrying;
        let blocker = if let Some(cause) = Signals::of(self.guest).hold(Activity::FleetRollout) {
            cause.to_owned()
        } else {
            self.health_problem()
                .filter(|_| must_be_healthy)
                .or_else(|| (input.rejection)(self.guest))?
        };
        Some(format!("{blocker:.MAX_MESSAGE$}"))
    }

    /// Includes a resume, during which the guest is not Ready.
    fn is_dormant(&self) -> bool {
        Signals::of(self.guest).power != Power::On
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
