//! Measures the MTU between a guest's hosts.
//!
//! One Pod on a control-plane machine pings a machine on each host, and the operator reads its log.
//! The targets are VMI addresses, so the check needs no CNI and covers machines that fail to join.

pub(crate) mod condition;

use guestcluster_api::status::{GuestClusterStatus, MtuStatus};

use crate::model::desired::Desired;
use crate::model::mtu::VXLAN_OVERHEAD;
use crate::model::observed::Observed;

/// Returns the next `status.mtu`. The last result stays while the check is unavailable.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<MtuStatus> {
    let measured = observed.mtu.known().map(|result| MtuStatus {
        machine: result.machine,
        pod: result.machine.saturating_sub(VXLAN_OVERHEAD),
        path: result.paths.values().min().copied(),
    });
    measured
        .or(previous.mtu)
        .filter(|_| desired.network.mtu.verify)
}
