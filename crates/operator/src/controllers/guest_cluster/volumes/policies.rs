//! Reads the reclaim policies of the guest's PersistentVolumes and VolumeSnapshotContents.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_planner::model::desired::{Desired, Identity};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::volumes::{CsiState, DRIVER, ReclaimPolicy};
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::error::Error as CallError;
use kube::api::ListParams;
use kube::core::{ObjectList, Request};
use serde::Deserialize;
use tracing::debug;

use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::error::Error;
use crate::guest::addresses::control_plane_addresses;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
const PAGE_SIZE: u32 = 250;
const VOLUMES: &str = "/api/v1/persistentvolumes";
const CONTENTS: &str = "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents";

type Policies = BTreeMap<String, ReclaimPolicy>;

/// The latest read.
#[derive(Debug, Default)]
pub struct PolicyCheck {
    /// Its time, and the GuestCluster's generation.
    read: Option<(Instant, i64)>,
    found: Option<Policies>,
}

impl PolicyCheck {
    /// A deletion changes the generation too. It reads for one probe at most, so that the guest cannot hold it up.
    fn is_due(&self, identity: &Identity, is_hibernating: bool, now: Instant) -> bool {
        self.read.is_none_or(|(time, generation)| {
            let is_stale = now >= time + INTERVAL || (is_hibernating && self.found.is_none());
            generation != identity.generation || (is_stale && !identity.deleting)
        })
    }
}

/// Returns the policies of the latest read, if that succeeded.
pub(crate) async fn check(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut ClusterState,
) -> Option<Policies> {
    let (desired, check, now) = (scope.desired, &mut state.reclaim_policies, monotonic());
    if !is_needed(desired, observed) {
        *check = PolicyCheck::default();
    } else if check.is_due(&desired.identity, desired.hibernated, now) {
        (check.read, check.found) = (Some((now, desired.identity.generation)), None);
        control_plane_addresses(observed).next()?;
        let target = api_client_key(scope, observed)?;
        let guest = guests.api(&target);
        let read = with_probe_timeout(Box::pin(read_last(
            &guest,
            observed,
            desired.identity.deleting,
        )));
        let found = guests.states.await_guest(scope.key, read).await;
        let found = found.inspect_err(|error| debug!(%error, "cannot read reclaim policies"));
        check.found = found.ok();
    }
    check.found.clone()
}

/// A guest that is being deleted is not probed, but may still answer.
fn is_needed(desired: &Desired, observed: &Observed) -> bool {
    let has_data = !observed.csi.data_volumes.is_empty() || has_snapshots(&observed.csi);
    let may_answer = desired.identity.deleting || observed.guest.known().is_some();
    has_data && may_answer && !desired.paused
}

fn has_snapshots(csi: &CsiState) -> bool {
    let mut all = csi.snapshots.iter().flatten();
    all.any(|(_, snapshot)| snapshot.backup.is_none())
}

/// Repeats the last read of a guest until the probe times out, because the record may be a minute old.
async fn read_last(
    guest: &GuestApi<'_>,
    observed: &Observed,
    is_last: bool,
) -> Result<Policies, Error> {
    loop {
        match read(guest, observed).await {
            Err(_) if is_last => tokio::time::sleep(Duration::from_secs(2)).await,
            result => return result,
        }
    }
}

async fn read(guest: &GuestApi<'_>, observed: &Observed) -> Result<Policies, Error> {
    let (client, csi) = (&guest.client().await?, &observed.csi);
    let is_ours = &|(name, _): &(String, ReclaimPolicy)| {
        csi.data_volumes.contains_key(name) || csi.snapshots.iter().any(|s| s.contains_key(name))
    };
    let (lister, mut all) = (
        Lister::new(guest.calls, observed.vms.len()),
        Policies::new(),
    );
    let paths = [Some(VOLUMES), has_snapshots(csi).then_some(CONTENTS)];
    for path in paths.into_iter().flatten() {
        let fetch = |params| async move {
            let request = Request::new(path).list(&params);
            let request = request.map_err(kube::Error::BuildRequest)?;
            let page: ObjectList<Item> = client.request(request).await?;
            let policies = page.items.into_iter().filter_map(Item::policy);
            Ok((policies.filter(is_ours).collect(), page.metadata))
        };
        let params = ListParams::default().limit(PAGE_SIZE);
        let found = match lister.list_all(path, params, fetch).await {
            // A guest without the snapshot CRDs has no contents. Its response has no reason.
            Err(Error::Guest(CallError::Kube {
                source: kube::Error::Api(status),
                ..
            })) if path == CONTENTS && status.code == 404 => continue,
            found => found?,
        };
        // Several objects can name the same data. One that retains it is enough.
        for (name, policy) in found {
            let known = all.entry(name).or_insert(policy);
            *known = policy.max(*known);
        }
    }
    Ok(all)
}

/// A PersistentVolume or a VolumeSnapshotContent.
#[derive(Clone, Deserialize)]
struct Item {
    spec: Spec,
    status: Option<Source>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(alias = "deletionPolicy", default)]
    persistent_volume_reclaim_policy: String,
    driver: Option<String>,
    csi: Option<Source>,
    source: Option<Source>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Source {
    driver: Option<String>,
    volume_handle: Option<String>,
    snapshot_handle: Option<String>,
}

impl Item {
    /// The driver's handle is the name of the infrastructure's object.
    fn policy(self) -> Option<(String, ReclaimPolicy)> {
        let spec = self.spec;
        let (driver, handle) = if let Some(csi) = spec.csi {
            (csi.driver, csi.volume_handle)
        } else {
            let mut sources = self.status.into_iter().chain(spec.source);
            (spec.driver, sources.find_map(|one| one.snapshot_handle))
        };
        let policy = ReclaimPolicy::parse(&spec.persistent_volume_reclaim_policy);
        (driver? == DRIVER).then_some((handle?, policy))
    }
}

#[cfg(test)]
mod tests;
