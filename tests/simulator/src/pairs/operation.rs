//! The operations that the pair simulation crosses.

use guestcluster_api::labels::Role::{ControlPlane, Worker};
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::RotationStep;

use crate::world::{Fault, Feature, ReconcileFault, RestoreKind, Step};

macro_rules! operations {
    ($(#[doc = $doc:literal] $name:ident: $start:expr, undo $undo:expr;)+) => {
        /// Something that a user, an administrator or a fault does to a running guest.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Operation { $(#[doc = $doc] $name,)+ }

        impl Operation {
            /// All operations.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the steps that start it.
            pub const fn start(self) -> &'static [Step] {
                match self { $(Self::$name => const { &$start },)+ }
            }

            /// Returns the steps that cancel, revert or end it.
            pub const fn undo(self) -> &'static [Step] {
                match self { $(Self::$name => const { &$undo },)+ }
            }
        }
    };
}

const RECONCILE: Step = Step::Reconcile(ReconcileFault::None);

const fn on(feature: Feature) -> Step {
    Step::Switch(feature, true)
}

const fn off(feature: Feature) -> Step {
    Step::Switch(feature, false)
}

operations! {
    /// The guest is paused.
    Pause: [Step::Pause(true)], undo [Step::Pause(false)];
    /// It is hibernated.
    Hibernate: [Step::Hibernate(true)], undo [Step::Hibernate(false)];
    /// A pool gets another worker.
    ScaleUp: [Step::AddWorker], undo [];
    /// A pool loses a worker.
    ScaleDown: [Step::RemoveWorker], undo [Step::AddWorker];
    /// A pool goes while another comes.
    RenamePool: [Step::RenamePool(true)], undo [Step::RenamePool(false)];
    /// Workers are deleted before they are replaced, two at a time.
    DeleteFirst: [on(Feature::SmallWorkers)], undo [off(Feature::SmallWorkers)];
    /// Kubernetes is upgraded.
    Upgrade: [Step::Upgrade(4)], undo [];
    /// The machines move to an image that the operator bakes.
    Bake: [Step::RemoveImage], undo [on(Feature::OwnImage)];
    /// Kubelets get certificates of the guest's CA.
    VerifyKubelets: [Step::VerifyKubelets], undo [off(Feature::KubeletCertificates)];
    /// The guest is hardened, and gets an issuer. Neither can be undone once it has begun.
    Secure: [on(Feature::Security)], undo [];
    /// The pools' rollouts are paused.
    PausePools: [on(Feature::PausedPools)], undo [off(Feature::PausedPools)];
    /// The guest gets an add-on and a group binding.
    Addons: [on(Feature::Addons)], undo [off(Feature::Addons)];
    /// It admits every source, and exposes a LoadBalancer Service.
    Expose:
        [on(Feature::Isolation), on(Feature::Service)],
        undo [off(Feature::Isolation), off(Feature::Service)];
    /// It gets a backup and then a second one, which displaces the first.
    Backups:
        [on(Feature::Backups), RECONCILE, Step::Advance(5), on(Feature::NewBackupKey)],
        undo [off(Feature::Backups)];
    /// A worker is replaced on request.
    Replace: [Step::Replace(Worker, true)], undo [Step::Replace(Worker, false)];
    /// A worker and a control-plane machine are restarted on request.
    Restart:
        [Step::Restart(Worker, true), Step::Restart(ControlPlane, true)],
        undo [Step::Restart(Worker, false), Step::Restart(ControlPlane, false)];
    /// The maintenance window closes.
    CloseWindow: [Step::CloseWindow(true)], undo [Step::CloseWindow(false)];
    /// A revision of its class is rolled out, to another guest first.
    FleetRollout: [on(Feature::ClassLabel)], undo [off(Feature::ClassLabel)];
    /// A worker hangs, and is remediated.
    Hang: [Step::Freeze(usize::MAX)], undo [];
    /// A worker's host dies, and nobody fences it.
    HostLoss:
        [Step::Inject(Fault::NoFencer, true), Step::MoveWorker(1), Step::KillHost(1)],
        undo [Step::ReviveHost(1), Step::Inject(Fault::NoFencer, false)];
    /// A PVC is bound to a local PV on a worker.
    LocalVolume: [on(Feature::LocalVolume)], undo [off(Feature::LocalVolume)];
    /// The host of most machines is drained.
    Drain: [Step::StartMaintenance(0, 1)], undo [Step::EndMaintenance(0)];
    /// A platform empties that host with a taint.
    DrainTaint: [Step::TaintHost(0, true)], undo [Step::TaintHost(0, false)];
    /// The kubeconfigs are revoked.
    Revoke: [Step::Revoke], undo [];
    /// A group of the backup loses its role.
    RemoveGroup: [Step::BindGroup(false)], undo [Step::BindGroup(true)];
    /// The CAs and keys are rotated to the end.
    Rotate: [Step::Rotate(Some(RotationStep::Drop))], undo [Step::Rotate(None)];
    /// The backup is restored with its volumes.
    RestoreVolumes: [Step::Restore(RestoreKind::Volumes)], undo [Step::CancelRestore];
    /// It is restored without them.
    Restore: [Step::Restore(RestoreKind::Plain)], undo [Step::CancelRestore];
    /// It is restored with a patch that shrinks the pools.
    RestorePatch: [Step::Restore(RestoreKind::Shrinking)], undo [Step::CancelRestore];
    /// Such a restore is refused.
    RefusedRestore:
        [Step::Inject(Fault::BackupUnreadable, true), Step::Restore(RestoreKind::Shrinking)],
        undo [Step::CancelRestore, Step::Inject(Fault::BackupUnreadable, false)];
    /// A restore's Service is deleted.
    LoseSnapshotService: [Step::DeleteSnapshotService], undo [];
    /// The guest is orphaned and taken back.
    Orphan: [Step::Orphan], undo [];
    /// Its GuestCluster comes back from Velero.
    LoseStatus: [Step::LoseStatus], undo [];
    /// Its CA Secret is replaced from the backup, which a rotation outdates.
    ReplaceCa: [Step::ReplaceCa(false)], undo [Step::ReplaceCa(true)];
    /// It gets a class, whose quota it then exceeds.
    OverQuota: [Step::AddClass, RECONCILE, Step::LimitQuota(true)], undo [Step::LimitQuota(false)];
    /// It gets a class that rejects its next edit.
    RejectedEdit:
        [Step::AddClass, RECONCILE, Step::LimitQuota(true), Step::AddWorker],
        undo [Step::LimitQuota(false)];
    /// The autoscaler adds a worker.
    Autoscale: [Step::Autoscale(3)], undo [];
    /// Autoscaling is turned off.
    EndAutoscaling: [Step::Autoscaling(false)], undo [Step::Autoscaling(true)];
    /// The spec names a missing StorageClass.
    MissingStorageClass: [Step::BreakStorageClass(true)], undo [Step::BreakStorageClass(false)];
    /// New machines fail their bootstrap.
    FailingBootstrap: [Step::BreakBootstrap(true)], undo [Step::BreakBootstrap(false)];
    /// The spec does not parse.
    InvalidSpec: [Step::BreakSpec(true)], undo [Step::BreakSpec(false)];
    /// A pool's workers cannot start.
    NoRoom: [Step::Inject(Fault::ZoneFull, true)], undo [Step::Inject(Fault::ZoneFull, false)];
}

impl Operation {
    /// Whether it ends only when it is undone.
    pub(super) const fn lasts(self) -> bool {
        matches!(
            self,
            Self::Pause
                | Self::Hibernate
                | Self::Addons
                | Self::Expose
                | Self::HostLoss
                | Self::LocalVolume
                | Self::Drain
                | Self::DrainTaint
                | Self::CloseWindow
                | Self::PausePools
                | Self::RefusedRestore
                | Self::ReplaceCa
                | Self::OverQuota
                | Self::RejectedEdit
                | Self::MissingStorageClass
                | Self::FailingBootstrap
                | Self::InvalidSpec
                | Self::NoRoom
        )
    }

    /// Returns how many of the guest's workers it asks to be deleted. A restore's patch counts only
    /// if it stays.
    pub(super) const fn deletes(self) -> usize {
        match self {
            Self::Upgrade
            | Self::Bake
            | Self::VerifyKubelets
            | Self::Secure
            | Self::Rotate
            | Self::DeleteFirst => super::WORKERS.len(),
            Self::ScaleDown | Self::Hang | Self::RenamePool | Self::Replace => 1,
            _ => 0,
        }
    }
}

/// Returns an operation that exercises the activity, or why none does and what tests it instead.
pub const fn covering(activity: Activity) -> Result<Operation, &'static str> {
    Ok(match activity {
        Activity::Routing | Activity::HostDrain => Operation::Drain,
        Activity::Ownership => Operation::Orphan,
        Activity::Revocation => Operation::Revoke,
        Activity::Restore => Operation::Restore,
        Activity::Hibernation | Activity::Resume => Operation::Hibernate,
        Activity::Provisioning => Operation::ScaleUp,
        Activity::Retry => Operation::FailingBootstrap,
        Activity::ScaleDown => Operation::ScaleDown,
        Activity::Baking => Operation::Bake,
        Activity::Approval => Operation::VerifyKubelets,
        Activity::Rollout => Operation::Upgrade,
        Activity::Replacement => Operation::Replace,
        Activity::Restart => Operation::Restart,
        Activity::Remediation => Operation::Hang,
        Activity::Autoscaling | Activity::Autoscaler => Operation::Autoscale,
        Activity::Rotation => Operation::Rotate,
        Activity::Backup | Activity::Retention => Operation::Backups,
        Activity::AddonSync => Operation::Addons,
        Activity::Isolation | Activity::LoadBalancers | Activity::Pruning => Operation::Expose,
        Activity::FleetRollout => Operation::FleetRollout,
        Activity::ForcedDrain => {
            return Err("needs a HostMaintenance's clock: the tests of maintenance");
        }
        Activity::Defragmentation => return Err("needs a database: e2e safety"),
        Activity::DriftRepair => return Err("needs whole objects: the situations of drift"),
    })
}
