//! What can happen in a simulation.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::RotationStep;

use super::{Fault, Feature, RestoreKind};

/// A fault injected into one reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileFault {
    /// No fault.
    None,
    /// The operator crashes before the n-th action, counting from 0.
    Crash(usize),
    /// The n-th action is rejected.
    Rejected(usize),
    /// The n-th action takes effect, but its response is lost.
    LostResponse(usize),
    /// Watches lag: objects come from the previous observation.
    StaleCache,
    /// Probe results come from the previous observation.
    StaleProbes,
    /// Both objects and probe results come from the previous observation.
    StaleAll,
    /// The final status write fails.
    StatusLost,
}

/// A simulation step. Machine and host indices wrap around, and `usize::MAX` is the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The operator reconciles.
    Reconcile(ReconcileFault),
    /// Time advances by this many ticks.
    Advance(u8),
    /// The n-th running machine restarts with a new VMI.
    PowerCycle(usize),
    /// An administrator live-migrates the last worker to the n-th host.
    MoveWorker(usize),
    /// The n-th host fails.
    KillHost(usize),
    /// The n-th host recovers.
    ReviveHost(usize),
    /// The guest's API server and etcd become unreachable.
    DisconnectGuest,
    /// The guest becomes reachable again.
    ReconnectGuest,
    /// A user stops the n-th VM.
    Stop(usize),
    /// A user starts the n-th VM.
    Start(usize),
    /// A user deletes the n-th VM.
    DeleteVm(usize),
    /// A user adds a worker to each pool.
    AddWorker,
    /// A user scales the control plane.
    Scale(i32),
    /// A user removes a worker from each pool.
    RemoveWorker,
    /// A user renames the first pool, or reverts that.
    RenamePool(bool),
    /// A user changes every pool's machines, with this `maxSurge` and `maxUnavailable`.
    ReplaceWorkers(u8, u8),
    /// A user upgrades to this patch version.
    Upgrade(u8),
    /// A user changes the endpoint's hostname.
    Rename(u8),
    /// A user sets `spec.hibernated`.
    Hibernate(bool),
    /// A user revokes the kubeconfigs.
    Revoke,
    /// A user makes the group `dev` cluster-admin, or removes it.
    BindGroup(bool),
    /// A user asks for this step of a rotation to generation 2, or cancels it.
    Rotate(Option<RotationStep>),
    /// A user drains the n-th host.
    Drain(usize),
    /// A platform gives the n-th host KubeVirt's drain taint, or removes it.
    TaintHost(usize, bool),
    /// A descheduler evicts the n-th running machine.
    Rebalance(usize),
    /// A user uncordons the n-th host.
    Uncordon(usize),
    /// A HostMaintenance starts on the n-th host. Policy 0 is Enforce, 1 Warn and 2 Ignore.
    StartMaintenance(usize, u8),
    /// The maintenance of the n-th host ends.
    EndMaintenance(usize),
    /// The n-th running machine hangs.
    Freeze(usize),
    /// A user sets `spec.paused`.
    Pause(bool),
    /// A backup of a serving guest completes, with snapshots of its volumes.
    Backup,
    /// A user asks the plugin for a restore.
    Restore(RestoreKind),
    /// A user runs `restore --cancel`: it cancels a restore, or reverts the edit of one that ended.
    CancelRestore,
    /// A user deletes the GuestCluster with `--cascade=orphan`, and applies it again.
    Orphan,
    /// The GuestCluster comes back without its status and without notice, as from Velero.
    LoseStatus,
    /// A user replaces the CA Secret from a current backup, or else from the last one.
    ReplaceCa(bool),
    /// A user gives the guest a class.
    AddClass,
    /// An administrator lowers the class's quota below the guest's usage, or removes it.
    LimitQuota(bool),
    /// A user adds `autoscaling` to the pool [`super::ELASTIC_POOL`], or removes it.
    Autoscaling(bool),
    /// The autoscaler asks for this size of that pool.
    Autoscale(u32),
    /// A user names a StorageClass that does not exist, or corrects that.
    BreakStorageClass(bool),
    /// A user adds `preKubeadmCommands` that fail, or removes them.
    BreakBootstrap(bool),
    /// A user writes a spec that does not parse, or corrects it.
    BreakSpec(bool),
    /// A user removes `spec.image`.
    RemoveImage,
    /// Kubelets get certificates of the guest's CA.
    VerifyKubelets,
    /// A user turns a feature on or off.
    Switch(Feature, bool),
    /// A user asks for the replacement of the first machine of this role, or cancels that.
    Replace(Role, bool),
    /// The same for a restart.
    Restart(Role, bool),
    /// A user freezes the guest, or ends that.
    CloseWindow(bool),
    /// A fault begins or ends.
    Inject(Fault, bool),
    /// A user deletes the Service of a restore's Pod.
    DeleteSnapshotService,
}

/// Lists the steps. The match does not compile while one is missing.
macro_rules! names {
    ($($name:ident)+) => {
        impl Step {
            /// The names of all steps.
            pub const NAMES: &[&str] = &[$(stringify!($name),)+];

            /// Returns the name of the variant.
            pub const fn name(self) -> &'static str {
                guestcluster_api::variant_name! { self => $($name)+ }
            }
        }
    };
}

names! {
    Switch TaintHost Rebalance MoveWorker
    Replace Restart CloseWindow
    Reconcile Advance PowerCycle KillHost ReviveHost DisconnectGuest ReconnectGuest Stop Start
    DeleteVm AddWorker Scale RemoveWorker Upgrade Rename Hibernate Revoke BindGroup Rotate Drain Uncordon
    StartMaintenance EndMaintenance Freeze Pause Backup Restore CancelRestore Orphan LoseStatus
    ReplaceCa AddClass LimitQuota Autoscaling Autoscale BreakStorageClass BreakBootstrap BreakSpec
    Inject DeleteSnapshotService RemoveImage VerifyKubelets RenamePool ReplaceWorkers
}
