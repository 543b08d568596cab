//! Disruption reasons, and the quorum and drain rules shared with the Cluster API provider.

use guestcluster_api::conditions::Reason;
use guestcluster_api::host_maintenance::CapacityPolicy;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::observed::{GuestNode, GuestPod};
use super::time::after;

/// Why the operator takes a machine down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DisruptionReason {
    /// Its host is being drained. It moves and keeps its disks.
    Evicted,
    /// It shares a host with another control-plane machine. It moves and keeps its disks.
    CoLocated,
    /// A user deleted its VM.
    Lost,
    /// It has been unhealthy for too long.
    Unhealthy,
    /// A rollout replaces it.
    Outdated,
    /// It was adopted, so it is replaced instead of moved or restarted.
    Displaced,
    /// Its pool is scaling down.
    Surplus,
    /// A user asked for its restart. It keeps its disks.
    Restart,
}

impl DisruptionReason {
    /// Reasons that remove the machine permanently. Status records these.
    pub(crate) const PERMANENT: [Self; 5] = [
        Self::Lost,
        Self::Unhealthy,
        Self::Outdated,
        Self::Displaced,
        Self::Surplus,
    ];

    /// Returns whether the machine only moves or restarts, keeping its disks.
    pub const fn is_temporary(self) -> bool {
        matches!(self, Self::Evicted | Self::CoLocated | Self::Restart)
    }

    /// Returns the value used in status.
    pub const fn as_str(self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            Evicted CoLocated Lost Unhealthy Outdated Displaced Surplus Restart
        }
    }

    /// Parses the value used in status.
    pub fn parse(text: &str) -> Option<Self> {
        Self::PERMANENT
            .into_iter()
            .find(|reason| reason.as_str() == text)
    }

    /// Returns the condition reason.
    pub const fn reason(self) -> Reason {
        match self {
            Self::Evicted | Self::Displaced => Reason::Evicted,
            Self::CoLocated => Reason::MovedApart,
            Self::Lost => Reason::Lost,
            Self::Unhealthy => Reason::Unhealthy,
            Self::Outdated => Reason::Outdated,
            Self::Surplus => Reason::Surplus,
            Self::Restart => Reason::Restarting,
        }
    }

    pub(crate) const fn is_remediation(self) -> bool {
        matches!(self, Self::Lost | Self::Unhealthy)
    }

    /// Formats a condition message such as `Replacing prod-cp-1 (spec changed)`.
    pub(crate) fn message(self, machine: &str, cause: &str) -> String {
        let verb = match self {
            Self::Evicted => "Evicting",
            Self::CoLocated => "Moving",
            Self::Surplus => "Removing",
            Self::Restart => "Restarting",
            Self::Lost | Self::Unhealthy | Self::Outdated | Self::Displaced => "Replacing",
        };
        format!("{verb} {machine} ({cause})")
    }

    /// Returns a short phrase for messages.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Evicted => "host drain",
            Self::CoLocated => "shares a host with another control-plane machine",
            Self::Lost => "VM deleted",
            Self::Unhealthy => "unhealthy",
            Self::Outdated => "outdated",
            Self::Displaced => "adopted machines cannot move or restart",
            Self::Surplus => "scale-down",
            Self::Restart => "requested",
        }
    }
}

/// Returns whether `healthy` etcd members are a majority of `voters`.
pub const fn has_quorum(healthy: usize, voters: usize) -> bool {
    healthy > voters / 2
}

/// Returns whether a HostMaintenance may evict a machine that fits on no other host. A
/// control-plane machine is redundant if etcd keeps quorum without it.
pub const fn may_evict_without_host(
    policy: CapacityPolicy,
    is_redundant_control_plane: bool,
) -> bool {
    match policy {
        CapacityPolicy::Enforce => false,
        CapacityPolicy::Warn => is_redundant_control_plane,
        CapacityPolicy::Ignore => true,
    }
}

/// The next step in draining a guest Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrainStep {
    /// Skip the drain: the kubelet would not terminate Pods, and the guest reschedules them itself.
    NodeNotReady,
    /// Cordon the Node and record the start time.
    Cordon,
    /// Wait until the Node's Pods have been listed.
    PodsUnknown,
    /// Evict Pods and wait.
    Evict {
        /// Pods that are due for an eviction request. May be empty.
        pods: Vec<GuestPod>,
        /// Number of Pods still on the Node.
        remaining: usize,
        /// Errors of refused evictions.
        blocked: Option<String>,
        /// When the drain times out.
        deadline: Option<Timestamp>,
    },
    /// The Node is empty, or the drain has timed out.
    Done,
}

/// Returns the next step in draining `node`. `pods` is `None` until they have been listed.
pub fn drain_step(
    node: &GuestNode,
    pods: Option<&[GuestPod]>,
    timeout: Option<SignedDuration>,
    now: Timestamp,
) -> DrainStep {
    if !node.ready {
        return DrainStep::NodeNotReady;
    }
    let Some(since) = node.drained_since.filter(|_| node.unschedulable) else {
        return DrainStep::Cordon;
    };
    let Some(pods) = pods else {
        return DrainStep::PodsUnknown;
    };
    let deadline = timeout.map(|timeout| after(since, timeout));
    if pods.is_empty() || deadline.is_some_and(|deadline| now >= deadline) {
        return DrainStep::Done;
    }
    let due = pods.iter().filter(|pod| !pod.deleting && pod.due);
    DrainStep::Evict {
        pods: due.cloned().collect(),
        remaining: pods.len(),
        blocked: GuestPod::eviction_errors(pods),
        deadline,
    }
}
