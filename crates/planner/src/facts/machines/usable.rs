//! Tells whether a machine can run Pods, which its Node shows only with a delay.

use guestcluster_api::labels::Role;
use k8s_openapi::jiff::SignedDuration;

use super::{MachineView, Phase};

/// Kubernetes marks a silent Node after 50 s. One that is still Ready long after that has a kubelet,
/// whose clock is behind.
const STALE_STATUS_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

impl MachineView<'_> {
    /// Returns whether a worker's Ready condition is from before its VMI. A kubelet always writes it
    /// when it starts. On the control plane, the API server's probe shows that the kubelet runs.
    pub(super) fn awaits_kubelet(&self) -> bool {
        let reported = self
            .node
            .filter(|node| node.ready)
            .and_then(|node| node.last_heartbeat);
        let placed = self.vmi.and_then(|vmi| vmi.scheduled_at);
        self.role == Role::Worker
            && self.boot_age < STALE_STATUS_TIMEOUT
            && reported
                .zip(placed)
                .is_some_and(|(reported, placed)| reported < placed)
    }

    /// Returns the UID of its latest VMI, unless that is its first.
    pub(crate) fn later_vmi(&self) -> Option<&String> {
        let previous = self.previous?;
        let first = previous.boot_instance.as_ref()?;
        let current = self.vmi.map(|vmi| &vmi.meta.uid);
        current
            .or(previous.instance.as_ref())
            .filter(|uid| *uid != first)
    }

    /// Returns whether it is ready, and is neither shutting down nor on a dead host.
    pub(crate) fn is_up(&self) -> bool {
        self.vm.is_some_and(|vm| !vm.meta.deleting)
            && self.vmi.is_none_or(|vmi| !vmi.meta.deleting)
            && !self.host_is_dead
            && self.phase() == Phase::Ready
    }

    /// Returns whether the operator has cordoned its Node.
    pub(crate) fn is_drained(&self) -> bool {
        self.node.is_some_and(|node| node.drained_since.is_some())
    }

    pub(crate) fn is_usable(&self) -> bool {
        !self.is_drained() && self.is_up()
    }

    /// Returns whether stopping it may stop Pods. A kubelet starts them before its report is seen.
    pub(crate) fn may_run_pods(&self) -> bool {
        let runs = self.live_vmi().is_some_and(|vmi| vmi.phase == "Running") && !self.host_is_dead;
        self.is_usable() || (runs && self.awaits_kubelet() && !self.is_drained())
    }
}
