//! The state and lifecycle phase of each machine.
//!
//! ```text
//! Wanted ─▶ Creating ─▶ Booting ─▶ Joined ─▶ Ready ◀─▶ Unhealthy
//!                          │                   ├─▶ Stopped (by a user)
//!                          ▼                   ▼
//!                        Failed ──────────▶ Leaving
//! ```
//!
//! Status records a failed bootstrap or a removal until the machine is gone. Missing objects alone
//! never start a removal: deleting a machine's Secret does not delete the machine.

mod assemble;
mod problem;
mod start;
mod usable;

use guestcluster_api::labels::Role;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus};
use guestcluster_bootstrap::console::{self, Boot};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::model::disruption::DisruptionReason;
use crate::model::observed::{Disk, EtcdMember, GuestNode, Pause, Secret, Service, Vm, Vmi};

pub use assemble::machines;
pub use start::POST_COMMANDS_PERIOD;

/// Lifecycle phase of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Its name is reserved, but no object has been created.
    Wanted,
    /// Some objects exist, but the VMI is not running.
    Creating,
    /// The VMI is running but has not joined.
    Booting,
    /// It has joined, but its Node has never been ready.
    Joined,
    /// It is ready.
    Ready,
    /// It was ready and no longer is.
    Unhealthy,
    /// A user stopped it.
    Stopped,
    /// Bootstrap failed.
    Failed,
    /// It is being removed, and its VM is terminating or gone.
    Leaving,
}

impl Phase {
    /// Returns the value used in status.
    pub const fn as_str(self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            Wanted Creating Booting Joined Ready Unhealthy Stopped Failed Leaving
        }
    }
}

/// The observed state of one machine.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct MachineView<'a> {
    /// Name.
    pub name: String,
    /// Pool.
    pub pool: String,
    /// Ordinal in its pool; an adopted machine need not have one.
    pub ordinal: Option<u32>,
    /// Role.
    pub role: Role,
    /// Adopted from Cluster API. It has no address Service or operator-created disks, so a restart
    /// loses its IP and possibly its disk.
    pub adopted: bool,
    /// Its user-data Secret.
    pub user_data: Option<&'a Secret>,
    /// Its address Service.
    pub service: Option<&'a Service>,
    /// Its root disk.
    pub root_disk: Option<&'a Disk>,
    /// All its disks, by name.
    pub disks: Vec<(&'a str, &'a Disk)>,
    /// Its VM.
    pub vm: Option<&'a Vm>,
    /// Its VMI.
    pub vmi: Option<&'a Vmi>,
    /// Its guest Node.
    pub node: Option<&'a GuestNode>,
    /// Its etcd member.
    pub member: Option<&'a EtcdMember>,
    /// Its entry in the previous status.
    pub previous: Option<&'a MachineStatus>,
    /// Last lines of its console, during bootstrap.
    pub console: &'a [String],
    /// Whether its membership is known: the probes succeeded, or the guest is not initialised yet.
    pub is_membership_known: bool,
    /// Time since its VMI was scheduled, without the wait for its turn.
    pub boot_age: SignedDuration,
    /// How long kubeadm waits for each step of its bootstrap.
    pub kubeadm_timeout: SignedDuration,
    /// Its host is known to be dead.
    pub host_is_dead: bool,
    /// Since when its VMI has been running on a Ready host.
    pub runs_since: Option<Timestamp>,
    /// It has no live host, and either a replacement would not fit or its disks are on a cordoned
    /// host.
    pub waits_for_host: bool,
    /// It has joined, and its VM waits for something outside it, such as capacity or a volume.
    pub waits_to_start: bool,
    /// It cannot reach the guest API because the endpoint is down.
    pub is_cut_off: bool,
    /// Its API server is ready, but the operator's probe of the guest fails.
    pub is_unreachable: bool,
    /// It has not begun its bootstrap, and a replacement stands a better chance.
    pub never_started: bool,
}

/// Time a machine that restarted before joining may go without console output. It is at least
/// twice kubeadm's timeout, in case consoles cannot be read.
const RESTART_BOOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(20);
/// Upper limit for a bootstrap. It is at least three times kubeadm's timeout.
const BOOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

impl MachineView<'_> {
    /// Returns whether the machine has a Node and, on the control plane, votes in etcd.
    pub fn has_joined(&self) -> bool {
        self.node.is_some() && (self.role == Role::Worker || self.votes())
    }

    /// Returns whether bootstrap is complete: the user-data is scrubbed, or the machine was
    /// adopted.
    pub(crate) fn is_bootstrapped(&self) -> bool {
        self.adopted || self.user_data.is_some_and(|secret| secret.scrubbed)
    }

    /// Returns whether an earlier reconcile saw the machine joined.
    pub(crate) fn joined_before(&self) -> bool {
        self.is_bootstrapped() || self.was_in(&[Phase::Joined, Phase::Ready, Phase::Unhealthy])
    }

    /// Returns whether the machine has ever joined. Until then, it holds no data.
    pub(crate) fn has_ever_joined(&self) -> bool {
        self.has_joined() || self.joined_before()
    }

    /// Returns whether an earlier reconcile saw it in etcd, which it enters before it has a Node.
    pub(crate) fn was_member(&self) -> bool {
        self.joined_before() || self.previous.is_some_and(|p| p.etcd_member.is_some())
    }

    /// Returns whether the previous status had one of these phases.
    pub(crate) fn was_in(&self, phases: &[Phase]) -> bool {
        self.previous
            .is_some_and(|p| phases.iter().any(|phase| p.phase == phase.as_str()))
    }

    /// Returns whether the machine waits for its turn to join. It then holds no data.
    pub(crate) fn is_waiting(&self) -> bool {
        self.user_data.is_some_and(Secret::is_waiting)
            && self.node.is_none()
            && self.member.is_none()
    }

    /// Returns whether the machine is an etcd voter.
    pub(crate) fn votes(&self) -> bool {
        self.member
            .is_some_and(|member| !member.learner && !member.name.is_empty())
    }

    /// Returns the machine's etcd peer IP, which is that of its address Service.
    pub(crate) fn peer_address(&self) -> Option<&str> {
        let url = self.member?.peer_urls.first()?;
        url.strip_prefix("https://")?.strip_suffix(":2380")
    }

    /// Returns whether the machine is known not to have joined.
    fn never_joined(&self) -> bool {
        self.is_membership_known && !self.has_ever_joined()
    }

    /// Returns whether bootstrap failed. A restart alone is not a failure, as it may have happened
    /// before bootstrap began.
    pub(crate) fn boot_failed(&self) -> bool {
        if self.is_marked_failed() {
            return true;
        }
        let is_older = |limit: SignedDuration, timeouts: i32| {
            self.pause().is_none() && self.boot_age > limit.max(self.kubeadm_timeout * timeouts)
        };
        let has_failed = match self.boot() {
            Boot::Failed { .. } => true,
            Boot::Silent if self.has_restarted() => is_older(RESTART_BOOT_TIMEOUT, 2),
            Boot::Silent | Boot::Running { .. } => is_older(BOOT_TIMEOUT, 3),
            Boot::Succeeded | Boot::Restarted => false,
        };
        self.never_joined() && (has_failed || self.never_started || self.has_lost_disk())
    }

    /// Returns the bootstrap state according to the console.
    pub fn boot(&self) -> Boot {
        console::read(&self.console.join("\n"))
    }

    /// Quotes a component that has exited, while kubeadm still waits for it.
    pub(crate) fn exited_component(&self) -> Option<&str> {
        console::exited_component(self.console).filter(|_| self.boot() != Boot::Succeeded)
    }

    /// Returns whether the VMI differs from the one that first booted.
    fn has_restarted(&self) -> bool {
        let vmi = self.vmi.map(|vmi| vmi.meta.uid.as_str());
        let first = self
            .previous
            .and_then(|previous| previous.boot_instance.as_deref());
        matches!((first, vmi), (Some(first), Some(now)) if first != now)
    }

    /// Returns whether the root disk was deleted. It is always created before the user-data.
    pub(crate) fn has_lost_disk(&self) -> bool {
        self.user_data.is_some() && self.root_disk.is_none_or(|disk| disk.meta.deleting)
    }

    /// Returns whether status records a failed bootstrap and the machine has not joined since.
    pub(crate) fn is_marked_failed(&self) -> bool {
        let recorded = self.was_in(&[Phase::Failed, Phase::Leaving]);
        recorded && !self.is_bootstrapped() && !self.has_joined()
    }

    /// Returns whether a user stopped the VM. The operator always sets `runStrategy: Always`, but
    /// adopted VMs may use other strategies.
    pub fn is_stopped(&self) -> bool {
        let strategy = self.vm.and_then(|vm| vm.run_strategy.as_deref());
        strategy.is_some_and(|strategy| {
            if self.adopted {
                strategy == "Halted"
            } else {
                strategy != "Always"
            }
        })
    }

    /// Returns why the VM is paused. On a dead host, its last status says nothing.
    pub(crate) fn pause(&self) -> Option<Pause> {
        self.live_vmi().filter(|_| !self.host_is_dead)?.pause
    }

    /// Returns whether a user stopped or paused the VM, which rollouts and repairs respect.
    pub(crate) fn is_held_by_user(&self) -> bool {
        self.is_stopped() || self.pause() == Some(Pause::User)
    }

    /// Returns whether an adopted machine has restarted. Its new VMI lacks the operator's labels,
    /// so it is not observed.
    pub fn is_restarted(&self) -> bool {
        self.adopted && self.vmi.is_none() && self.vm.is_some_and(|vm| !vm.meta.deleting)
    }

    /// Returns the removal reason recorded in status.
    pub(crate) fn removal_reason(&self) -> Option<DisruptionReason> {
        let recorded = self.previous.and_then(|p| p.leaving.as_deref());
        recorded.and_then(DisruptionReason::parse)
    }

    /// Returns whether the operator is removing the machine. A user deleting its objects does not
    /// count.
    pub(crate) fn is_leaving(&self) -> bool {
        let decided = self.is_marked_failed() || self.removal_reason().is_some();
        decided && self.is_released() && self.vm.is_none_or(|vm| vm.meta.deleting)
    }

    /// Returns whether etcd no longer depends on the machine. Until then, a missing VM was deleted
    /// by a user and may have to be recreated.
    fn is_released(&self) -> bool {
        let was_leaving = self.was_in(&[Phase::Leaving]);
        let is_member = self.member.is_some() || !self.is_membership_known;
        was_leaving || self.role == Role::Worker || !is_member
    }

    /// Returns whether a user marked the machine as unmanaged.
    pub fn is_unmanaged(&self) -> bool {
        self.vm.is_some_and(|vm| vm.unmanaged)
    }

    /// Returns whether both the VM and the VMI are gone.
    pub const fn is_lost(&self) -> bool {
        self.vm.is_none() && self.vmi.is_none()
    }

    /// Returns when the machine became unhealthy. Outages that a replacement would not fix, such as
    /// a dead endpoint, lost quorum or a paused VM, reset the clock. So do a restart and the return
    /// of its host, after which it needs time to boot.
    pub fn unhealthy_since(&self, now: Timestamp) -> Option<Timestamp> {
        let since = self.previous.and_then(|p| p.unhealthy_since.as_ref());
        let is_at_fault = self.is_membership_known
            && !self.is_cut_off
            && !self.waits_for_host
            && !self.waits_to_start
            && !self.awaits_kubelet()
            && self.pause().is_none();
        let since = since.map_or(now, |since| since.0);
        (self.phase() == Phase::Unhealthy && is_at_fault)
            .then(|| self.runs_since.map_or(since, |start| start.max(since)))
    }

    /// Returns the lifecycle phase.
    pub fn phase(&self) -> Phase {
        if self.is_leaving() {
            return Phase::Leaving;
        }
        if self.is_stopped() {
            return Phase::Stopped;
        }
        if self.boot_failed() {
            return Phase::Failed;
        }
        let was_ready = self.was_in(&[Phase::Ready, Phase::Unhealthy]);
        let running = match self.vmi {
            Some(vmi) => vmi.phase == "Running",
            None => self.is_restarted() && self.node.is_some_and(|node| node.ready),
        };
        let joined = self.has_ever_joined();
        // Status may have forgotten that it was ready.
        let has_left_etcd =
            self.role == Role::ControlPlane && self.is_membership_known && self.member.is_none();
        let is_down = self.is_bootstrapped() && (!running || has_left_etcd);
        match (joined, running) {
            (true, true) if self.is_serving() && self.pause().is_none() => Phase::Ready,
            (true, _) if was_ready || is_down => Phase::Unhealthy,
            (true, _) => Phase::Joined,
            (false, true) => Phase::Booting,
            (false, false) => Phase::Creating,
        }
    }

    /// Returns whether the Node and, on the control plane, the API server are ready. Adopted VMs
    /// have no readiness probe, so etcd health is used instead.
    fn is_serving(&self) -> bool {
        let is_etcd_unhealthy = self.adopted && self.member.is_some_and(|member| !member.healthy);
        let is_api_ready = self.vm.is_some_and(|vm| vm.ready) && !is_etcd_unhealthy;
        let probe = self.role == Role::Worker || is_api_ready;
        match self.node {
            Some(node) => node.ready && probe && !self.awaits_kubelet(),
            None if self.is_membership_known => false,
            // The guest was not probed. Keep the last status while the readiness probe agrees.
            None => probe && self.was_in(&[Phase::Ready]),
        }
    }

    /// Returns why KubeVirt cannot create the launcher Pod.
    pub(crate) fn pod_rejection(&self) -> Option<&str> {
        let vmi = self.live_vmi().filter(|vmi| vmi.launcher.is_none())?;
        // While a disk is pending, KubeVirt only complains that its PVC is missing.
        let waits_for_disk = self
            .disks
            .iter()
            .any(|(_, disk)| !disk.is_populated() && disk.message.is_some());
        vmi.failure.as_deref().filter(|_| !waits_for_disk)
    }

    /// Returns the VMI unless it is terminating.
    pub(crate) fn live_vmi(&self) -> Option<&Vmi> {
        self.vmi.filter(|vmi| !vmi.meta.deleting)
    }

    /// Returns the host label, as `key=value`, that a required spread has assigned it to.
    pub(crate) fn failure_domain(&self) -> Option<&str> {
        let recorded = self
            .user_data
            .and_then(|secret| secret.failure_domain.as_deref());
        recorded.or_else(|| self.previous?.failure_domain.as_deref())
    }

    /// Returns the machine's host.
    pub fn host(&self) -> Option<&str> {
        self.vmi.and_then(|vmi| vmi.host.as_deref())
    }
}

/// Matches a member by name or, if it has not started and has none, by its peer URL.
pub(crate) fn is_member_of(member: &EtcdMember, machine: &str, service: Option<&Service>) -> bool {
    if !member.name.is_empty() {
        return member.name == machine;
    }
    let address = service.and_then(|service| service.cluster_ip.as_deref());
    address.is_some_and(|address| {
        member
            .peer_urls
            .iter()
            .any(|url| *url == format!("https://{address}:2380"))
    })
}

/// Returns the machines in a status by pool, the control plane first.
pub fn recorded_pools(
    status: &GuestClusterStatus,
) -> impl Iterator<Item = (&str, &[MachineStatus])> {
    let workers = status
        .workers
        .iter()
        .map(|pool| (&*pool.name, &*pool.machines));
    std::iter::once((
        guestcluster_api::names::CONTROL_PLANE_POOL,
        &*status.control_plane.machines,
    ))
    .chain(workers)
}

/// Returns all machines in a status.
pub fn recorded(status: &GuestClusterStatus) -> impl Iterator<Item = &MachineStatus> {
    status
        .control_plane
        .machines
        .iter()
        .chain(status.workers.iter().flat_map(|pool| pool.machines.iter()))
}
