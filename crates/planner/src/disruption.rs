//! Disruption reasons, and the quorum and drain rules shared with the Cluster API provider.

use guestcluster_api::Reason;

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
}

impl DisruptionReason {
    /// Reasons that remove the machine permanently. Status records these.
    pub const PERMANENT: [Self; 5] = [
        Self::Lost,
        Self::Unhealthy,
        Self::Outdated,
        Self::Displaced,
        Self::Surplus,
    ];

    /// Returns whether the machine only moves, keeping its disks.
    pub const fn is_temporary(self) -> bool {
        matches!(self, Self::Evicted | Self::CoLocated)
    }

    /// Returns the value used in status.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Evicted => "Evicted",
            Self::CoLocated => "CoLocated",
            Self::Lost => "Lost",
            Self::Unhealthy => "Unhealthy",
            Self::Outdated => "Outdated",
            Self::Displaced => "Displaced",
            Self::Surplus => "Surplus",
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
        }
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
        }
    }
}
