//! What runs, waits or is refused in each mode of a guest. The reference page is generated from this.

mod mode;

use crate::conditions::documented;

pub use mode::{Mode, Power, Signals};

documented! {
    /// Something that the operator does to a guest.
    Activity;
    /// Keeping each machine's address pointed at its VM.
    Routing,
    /// A host drain whose `forceAfterSeconds` has elapsed.
    ForcedDrain,
    /// Taking a guest back, and owning its objects.
    Ownership,
    /// Revoking and renewing kubeconfigs, and unbinding groups. It completes once the API responds.
    Revocation,
    /// A restore.
    Restore,
    /// Stopping the machines for a hibernation.
    Hibernation,
    /// Starting the machines that a hibernation stopped.
    Resume,
    /// Creating machines and what they need.
    Provisioning,
    /// Replacing a machine that failed to bootstrap from the current spec.
    Retry,
    /// Removing surplus machines that have joined.
    ScaleDown,
    /// Replacing outdated machines that have joined.
    Rollout,
    /// Replacing unhealthy and deleted machines.
    Remediation,
    /// Moving machines off a host.
    HostDrain,
    /// Granting the autoscaler's requests.
    Autoscaling,
    /// Showing the autoscaler its pools and their limits.
    Autoscaler,
    /// Starting the next step of a rotation.
    Rotation,
    /// Updating the guest's NetworkPolicy.
    Isolation,
    /// Applying add-ons, the CNI and the CSI driver.
    AddonSync,
    /// Repairing managed objects that others have changed.
    DriftRepair,
    /// Compacting and defragmenting etcd.
    Defragmentation,
    /// Mirroring the guest's LoadBalancer Services.
    LoadBalancers,
    /// Deleting load balancers and volume attachments that the guest no longer lists.
    Pruning,
    /// Backups and their rehearsals, once a control-plane machine serves.
    Backup,
    /// Deleting backups.
    Retention,
    /// A fleet rollout's update of the guest.
    FleetRollout,
    /// Baking a node image. A bake that no guest may wait for is abandoned, and starts again later.
    Baking,
    /// Approving and denying the certificate requests of kubelets.
    Approval,
    /// Replacing one machine on request.
    Replacement,
    /// Restarting one machine on request.
    Restart,
}

/// What becomes of an activity in a mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// It runs.
    Runs,
    /// It runs once the mode has ended.
    Waits,
    /// It does not run, and must be requested again.
    Refused,
}

impl Mode {
    /// Looks an activity up. A new mode or activity does not compile until each of its cells is filled.
    #[allow(clippy::match_same_arms, reason = "a table")]
    pub const fn rule(self, activity: Activity) -> Rule {
        use Rule::{Refused as X, Runs as R, Waits as W};
        #[rustfmt::skip]
        let row: [Rule; Self::ALL.len()] = match activity {
            //                            Creating
            //                            |  Running
            //                            |  |  InvalidSpec
            //                            |  |  |  Paused
            //                            |  |  |  |  AwaitingRestore
            //                            |  |  |  |  |  Verifying
            //                            |  |  |  |  |  |  Switching
            //                            |  |  |  |  |  |  |  Rebuilding
            //                            |  |  |  |  |  |  |  |  HibernationPending
            //                            |  |  |  |  |  |  |  |  |  Hibernated
            //                            |  |  |  |  |  |  |  |  |  |  Resuming
            //                            |  |  |  |  |  |  |  |  |  |  |  Protected
            //                            |  |  |  |  |  |  |  |  |  |  |  |  Orphaning
            //                            |  |  |  |  |  |  |  |  |  |  |  |  |  Deleting
            //                            |  |  |  |  |  |  |  |  |  |  |  |  |  |  SettingsMissing
            Activity::Routing         => [R, R, R, W, R, R, R, R, R, R, R, R, X, X, R],
            Activity::ForcedDrain     => [R, R, R, R, R, R, R, R, R, R, R, R, X, X, R],
            Activity::Ownership       => [R, R, W, W, R, R, R, R, R, R, R, W, X, X, R],
            Activity::Revocation      => [R, R, R, W, R, R, R, R, R, R, R, R, X, X, R],
            Activity::Restore         => [R, R, W, W, R, R, R, R, R, X, R, W, X, X, W],
            Activity::Hibernation     => [R, R, W, W, W, W, W, W, R, R, R, W, X, X, W],
            Activity::Resume          => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::Provisioning    => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::Retry           => [R, R, W, W, W, R, W, R, W, W, R, W, X, X, W],
            Activity::ScaleDown       => [R, R, W, W, W, R, W, W, R, W, W, W, X, X, W],
            Activity::Rollout         => [R, R, W, W, W, R, W, W, R, W, W, W, X, X, W],
            Activity::Remediation     => [R, R, W, W, W, R, W, R, R, W, W, W, X, X, W],
            Activity::HostDrain       => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::Autoscaling     => [R, R, W, W, W, W, W, W, R, W, W, W, X, X, W],
            Activity::Autoscaler      => [R, R, W, W, W, R, R, R, R, R, R, W, X, X, W],
            Activity::Rotation        => [R, R, W, W, W, W, W, W, R, W, W, W, X, X, W],
            Activity::Isolation       => [R, R, R, W, W, R, R, R, R, W, R, W, X, X, W],
            Activity::AddonSync       => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::DriftRepair     => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::Defragmentation => [R, R, W, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::LoadBalancers   => [R, R, R, W, W, R, W, R, R, W, R, W, X, X, W],
            Activity::Pruning         => [R, R, R, W, W, W, W, W, R, W, R, W, X, X, W],
            Activity::Backup          => [W, R, R, W, R, R, W, R, R, W, R, R, X, X, R],
            Activity::Retention       => [W, R, R, W, W, W, W, W, R, W, R, R, X, X, W],
            Activity::FleetRollout    => [R, R, R, W, W, W, W, W, W, W, W, X, X, X, R],
            Activity::Baking          => [R, R, W, W, R, R, R, R, R, W, R, W, X, X, W],
            Activity::Approval        => [R, R, R, W, W, R, W, R, R, W, R, R, X, X, R],
            Activity::Replacement     => [R, R, W, W, W, R, W, W, R, W, W, W, X, X, W],
            Activity::Restart         => [R, R, W, W, W, R, W, W, R, W, W, W, X, X, W],
        };
        row[self as usize]
    }

    /// Returns whether the activity runs in this mode.
    pub const fn runs(self, activity: Activity) -> bool {
        matches!(self.rule(activity), Rule::Runs)
    }

    /// Returns why the activity does not run.
    pub const fn hold(self, activity: Activity) -> Option<&'static str> {
        if self.runs(activity) {
            None
        } else {
            Some(self.cause())
        }
    }

    /// Returns the activities that must end before this mode begins.
    pub const fn awaits(self) -> &'static [Activity] {
        use Activity::{
            Backup, Defragmentation, HostDrain, Provisioning, Remediation, Replacement, Restart,
            Restore, Rollout, ScaleDown,
        };
        match self {
            Self::Hibernated => &[
                Restore,
                Provisioning,
                ScaleDown,
                Rollout,
                Remediation,
                HostDrain,
                Backup,
                Defragmentation,
                Replacement,
                Restart,
            ],
            // These are how a user gets out of an activity that is stuck.
            Self::Creating
            | Self::Running
            | Self::InvalidSpec
            | Self::SettingsMissing
            | Self::Paused
            | Self::AwaitingRestore
            | Self::Verifying
            | Self::Switching
            | Self::Rebuilding
            | Self::HibernationPending
            | Self::Resuming
            | Self::Protected
            | Self::Orphaning
            | Self::Deleting => &[],
        }
    }
}
