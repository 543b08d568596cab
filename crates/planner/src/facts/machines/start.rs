//! Tells a machine that waits to start from one that has failed.

use guestcluster_api::labels::Role;
use guestcluster_bootstrap::console::Boot;
use guestcluster_capacity::Host;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{MachineView, Phase};
use crate::facts::scheduling::{self, OUT_OF_SERVICE};
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Failed starts in a row after which the VM itself is taken for the cause.
const CRASH_LOOP: u32 = 3;
/// How long after a machine starts its `postKubeadmCommands` are watched.
pub const POST_COMMANDS_PERIOD: SignedDuration = SignedDuration::from_mins(30);

impl MachineView<'_> {
    /// Returns when the machine was created. Its objects may have been recreated since.
    pub(crate) fn created(&self) -> Option<Timestamp> {
        match self.user_data {
            Some(secret) => secret.created_at.or(secret.meta.created),
            None => self.vm?.meta.created,
        }
    }

    /// Returns whether CDI is at work on the root disk that its VM waits for, and no other disk is pending.
    pub(crate) fn is_filling_disk(&self) -> bool {
        let is_filling = |disk: &crate::model::observed::Disk| {
            !disk.is_failing
                && disk
                    .phase
                    .as_ref()
                    .is_some_and(|phase| phase.ends_with("InProgress"))
        };
        self.vm.and(self.root_disk).is_some_and(is_filling)
            && self
                .disks
                .iter()
                .all(|(_, disk)| disk.is_populated() || is_filling(disk))
    }

    /// Returns whether a joined machine does not run, but could with its disks.
    pub(super) fn can_still_start(&self, observed: &Observed) -> bool {
        let is_running = self.vmi.is_some_and(|vmi| vmi.phase == "Running");
        let has_failed = self.host_is_dead || self.has_lost_disk() || self.is_crash_looping();
        if is_running || has_failed || self.vm.is_none() || self.adopted || !self.joined_before() {
            return false;
        }
        let volumes = scheduling::volumes(observed, self);
        let domain = self
            .failure_domain()
            .and_then(|label| label.split_once('='));
        let is_possible = |host: &Host| {
            // The other members have a control-plane machine's data, so it does not wait for fencing.
            (host.ready || self.role == Role::Worker)
                && host.taints.iter().all(|taint| taint.key != OUT_OF_SERVICE)
                && volumes.iter().all(|volume| volume.matches(host))
                && domain
                    .is_none_or(|(key, value)| host.labels.get(key).is_some_and(|own| own == value))
        };
        observed.infra.hosts.iter().any(is_possible)
    }

    /// Returns whether a resume still waits for the machine. A deleted VM may need an edit to return,
    /// and edits wait for the resume.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(self.phase(), Phase::Joined | Phase::Unhealthy) && self.vm.is_some()
    }

    pub(crate) fn is_crash_looping(&self) -> bool {
        self.vm.is_some_and(|vm| vm.failed_starts >= CRASH_LOOP) && self.lack_of_room().is_none()
    }

    /// Returns why a quota, a policy or the scheduler refuses the machine's VMI or Pod.
    pub(crate) fn lack_of_room(&self) -> Option<&str> {
        match self.vmi {
            Some(vmi) => vmi.unschedulable.as_deref().or(self.pod_rejection()),
            None => self.vm?.failure.as_deref(),
        }
    }

    /// Also covers a Pod that has a host, such as one whose volume cannot be mounted.
    pub(crate) fn start_problem(&self) -> Option<&str> {
        self.lack_of_room().or_else(|| {
            self.vmi
                .filter(|vmi| vmi.phase != "Running")?
                .warning
                .as_deref()
        })
    }

    /// Returns whether a joined machine's first boot is unfinished, or `None` until its console has
    /// been read. A restart would not run the rest.
    pub(crate) fn runs_post_commands(&self, desired: &Desired, now: Timestamp) -> Option<bool> {
        let placed = self
            .live_vmi()
            .filter(|vmi| vmi.phase == "Running")
            .and_then(|vmi| vmi.scheduled_at);
        let may_run = placed.is_some_and(|at| now.duration_since(at) < POST_COMMANDS_PERIOD)
            && self.joined_before()
            && !(self.adopted || self.has_restarted())
            && desired
                .pool(&self.pool)
                .is_some_and(|pool| !pool.node.merged().post_kubeadm_commands.is_empty());
        match may_run.then(|| self.boot()) {
            Some(Boot::Silent) => None,
            boot => Some(matches!(boot, Some(Boot::Running { .. }))),
        }
    }
}
