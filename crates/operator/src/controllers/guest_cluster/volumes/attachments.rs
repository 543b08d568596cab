//! Finds lasting differences between the guest's VolumeAttachments and its VMs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::volumes::attachments::{Mismatch, mismatches};
use guestcluster_runtime::clock::{Instant, monotonic};
use tracing::debug;

use super::guest_api;
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::AttachmentCheck;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::error::Error;
use crate::guest::api::GuestApi;

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
/// Outlasts the lag of the VMI cache, and the kubelet's next report of its volumes.
const GRACE_PERIOD: Duration = Duration::from_secs(90);

pub(crate) async fn check(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    check: &mut AttachmentCheck,
) -> BTreeSet<Mismatch> {
    let has_volumes = !observed.csi.objects.is_empty() && !observed.csi.data_volumes.is_empty();
    let is_needed = has_volumes && !scope.desired.paused && observed.guest.known().is_some();
    let target = is_needed.then(|| api_client_key(scope, observed)).flatten();
    let (Some(target), Some(status)) = (target, &scope.cluster.status) else {
        *check = AttachmentCheck::default();
        return BTreeSet::new();
    };
    let guest = guests.api(&target);
    let lasting = Box::pin(lasting(&guest, observed, status, check, monotonic()));
    guests.states.await_guest(scope.key, lasting).await
}

/// Returns the differences that every read has shown for [`GRACE_PERIOD`], including one made now.
async fn lasting(
    guest: &GuestApi<'_>,
    observed: &Observed,
    status: &GuestClusterStatus,
    check: &mut AttachmentCheck,
    now: Instant,
) -> BTreeSet<Mismatch> {
    let has_lasted = |since: &Instant| now >= *since + GRACE_PERIOD;
    let is_due = check.read.is_none_or(|read| now >= read + INTERVAL);
    if !is_due && !check.first_seen.values().any(has_lasted) {
        return BTreeSet::new();
    }
    let found = read(guest, observed, status).await;
    let found = found.inspect_err(|error| debug!(%error, "cannot check VolumeAttachments"));
    let first_seen = |mismatch| {
        let since = check.first_seen.get(&mismatch).copied();
        (mismatch, since.unwrap_or(now))
    };
    let current: BTreeMap<_, _> = found.into_iter().flatten().map(first_seen).collect();
    (check.read, check.first_seen) = (Some(now), current);
    let lasting = check
        .first_seen
        .iter()
        .filter(|(_, since)| has_lasted(since));
    lasting.map(|(mismatch, _)| mismatch.clone()).collect()
}

async fn read(
    guest: &GuestApi<'_>,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Result<Vec<Mismatch>, Error> {
    /// Limits the reads of Nodes. The rest follows once these are repaired.
    const MAX_MISMATCHES: usize = 32;
    let is_volume = |name: &str| observed.csi.data_volumes.contains_key(name);
    let attachments = guest_api::attachments(guest, observed.vms.len(), is_volume).await?;
    let all = mismatches(observed, status, &attachments).into_iter();
    let checks = all.take(MAX_MISMATCHES).map(|mismatch| async {
        // After a restore, a Pod that the guest has forgotten takes a while to stop.
        let is_mounted = match &mismatch {
            Mismatch::Orphaned { machine, volume } => {
                guest_api::may_use_volume(guest, machine, volume).await?
            }
            Mismatch::Stale(_) => false,
        };
        Ok::<_, Error>((!is_mounted).then_some(mismatch))
    });
    let found = futures::future::try_join_all(checks).await?;
    Ok(found.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests;
