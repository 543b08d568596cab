//! Derives a guest's mode.

use crate::conditions::{ConditionType, Reason, documented};
use crate::restore::{RestorePhase, RestoreRequest};
use crate::status::GuestClusterStatus;

documented! {
    /// The state of a guest that decides what the operator may do to it.
    Mode;
    /// The first API server has not responded yet.
    Creating,
    /// No other mode applies.
    Running,
    /// The spec does not parse. One that a class rejects leaves the last accepted spec in force.
    InvalidSpec,
    /// `spec.paused` is true.
    Paused,
    /// Only a restore may act on the spec: the guest has no machines, or a `restore --patch` is
    /// being checked, or one has ended and the spec from before it is unknown.
    AwaitingRestore,
    /// A restore is checked while the guest keeps running.
    Verifying,
    /// A restore is `Stopping` or `Cancelling`.
    Switching,
    /// A restore is `Restoring`, `Joining` or `CleaningUp`. Changes to the machines that it created
    /// count as provisioning.
    Rebuilding,
    /// `spec.hibernated` is true, and nothing has stopped yet.
    HibernationPending,
    /// The machines are stopping or stopped.
    Hibernated,
    /// They are starting again, until all are ready or one is blocked.
    Resuming,
    /// `spec.deletion.protected` blocks a deletion.
    Protected,
    /// The GuestCluster is deleted with `--cascade=orphan`.
    Orphaning,
    /// The guest is deleted.
    Deleting,
    /// After a rollback, the guest uses fields that the operator does not know or that were pruned.
    SettingsMissing,
}

/// How far a hibernation has affected the machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Power {
    /// Not at all.
    #[default]
    On,
    /// It has stopped a VM that has not been started since.
    Off,
    /// All have been started, and some are not ready.
    Starting,
}

impl Power {
    /// Reads the `Hibernated` condition.
    pub fn of(status: &GuestClusterStatus) -> Self {
        let is = |reason| has_reason(status, ConditionType::Hibernated, reason);
        if is(Reason::Hibernating) || is(Reason::Hibernated) {
            Self::Off
        } else if is(Reason::Resuming) {
            Self::Starting
        } else {
            Self::On
        }
    }
}

fn has_reason(status: &GuestClusterStatus, type_: ConditionType, reason: Reason) -> bool {
    let mut conditions = status.conditions.iter();
    conditions.any(|c| c.type_ == type_.as_str() && c.reason == reason.as_str())
}

/// What a mode is derived from. The planner sees the VMs, and corrects what status says of them.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Signals {
    /// `spec.paused`.
    pub paused: bool,
    /// `spec.hibernated`.
    pub hibernated: bool,
    /// `spec.deletion.protected`.
    pub protected: bool,
    /// The GuestCluster is terminating.
    pub deleting: bool,
    /// Its deletion keeps the guest.
    pub orphaning: bool,
    /// The spec does not parse.
    pub invalid: bool,
    /// The spec lacks settings that no user has removed.
    pub lacks_settings: bool,
    /// The spec has an edit that only a restore may act on.
    pub has_held_edit: bool,
    /// The spec from before that edit is known, and in force.
    pub has_earlier_spec: bool,
    /// `kubeadm init` has completed.
    pub initialised: bool,
    /// A control-plane machine exists.
    pub has_control_plane: bool,
    /// The effect of a hibernation.
    pub power: Power,
    /// The phase of a restore that is requested or under way.
    pub restore: Option<RestorePhase>,
}

impl Signals {
    /// Returns the signals that status and `spec.restore` give.
    pub fn new(status: &GuestClusterStatus, request: Option<&RestoreRequest>) -> Self {
        let last = status.restore.as_ref();
        let phase = last
            .map(|last| last.phase)
            .filter(|phase| request.is_some() || !phase.is_finished());
        let is_new = request.is_some_and(|request| request.is_due(last));
        Self {
            restore: is_new.then_some(RestorePhase::Verifying).or(phase),
            invalid: has_reason(status, ConditionType::Accepted, Reason::InvalidSpec),
            lacks_settings: status
                .newer_settings
                .iter()
                .any(|own| !own.missing.is_empty()),
            initialised: status.initialised,
            has_control_plane: status.control_plane.replicas > 0,
            power: Power::of(status),
            ..Self::default()
        }
    }

    /// Returns the first mode that applies.
    pub fn mode(self) -> Mode {
        use RestorePhase::{
            Cancelled, Cancelling, CleaningUp, Failed, Joining, Restoring, Stopping, Verifying,
        };
        let has_guest = self.initialised || self.has_control_plane;
        match self.restore {
            _ if self.paused => Mode::Paused,
            _ if self.deleting && self.protected => Mode::Protected,
            _ if self.deleting && self.orphaning => Mode::Orphaning,
            _ if self.deleting => Mode::Deleting,
            _ if self.invalid => Mode::InvalidSpec,
            _ if self.lacks_settings => Mode::SettingsMissing,
            Some(Stopping | Cancelling) => Mode::Switching,
            Some(Restoring | Joining | CleaningUp) => Mode::Rebuilding,
            _ if self.hibernated && self.power == Power::Off => Mode::Hibernated,
            // The edit may be what ends a rollout that is destroying workers.
            phase if self.has_held_edit && (phase == Some(Verifying) || !self.has_earlier_spec) => {
                Mode::AwaitingRestore
            }
            Some(Verifying | Failed | Cancelled) if !has_guest => Mode::AwaitingRestore,
            Some(Verifying) => Mode::Verifying,
            _ if self.hibernated => Mode::HibernationPending,
            _ if self.power != Power::On => Mode::Resuming,
            _ if self.initialised => Mode::Running,
            _ => Mode::Creating,
        }
    }

    /// Returns why an activity does not run. An invalid or incomplete spec or a blocked deletion
    /// interrupts a restore or a hibernation, and lifts none of its holds on data.
    pub fn hold(self, activity: super::Activity) -> Option<&'static str> {
        let interrupted = Self {
            invalid: false,
            deleting: false,
            ..self
        };
        let complete = Self {
            lacks_settings: false,
            ..interrupted
        };
        [self, interrupted, complete]
            .iter()
            .find_map(|signals| signals.mode().hold(activity))
    }
}

impl Mode {
    /// Returns a phrase for the messages of what waits or is refused.
    pub const fn cause(self) -> &'static str {
        match self {
            Self::Creating => "the guest is waiting for its first control-plane machine",
            Self::Running => "the guest is running",
            Self::InvalidSpec => "the guest's spec is invalid: see its Accepted condition",
            Self::SettingsMissing => {
                "the guest lacks settings after a rollback: see its Accepted condition"
            }
            Self::Paused => "the guest is paused: set spec.paused to false",
            Self::AwaitingRestore => "the guest's spec is waiting for a restore",
            Self::Verifying | Self::Switching | Self::Rebuilding => "the guest is being restored",
            Self::HibernationPending => "the guest is about to be hibernated",
            Self::Hibernated => "the guest is hibernated: set spec.hibernated to false",
            Self::Resuming => "the guest is resuming",
            Self::Protected | Self::Orphaning | Self::Deleting => "the guest is being deleted",
        }
    }
}
