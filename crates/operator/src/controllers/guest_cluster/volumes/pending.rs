//! Explains a pending PVC to the guest's users, who may not see the GuestCluster.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::labels;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::volumes::{may_provide, needs_driver, site_lacks};
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::ListParams;
use kube::core::ObjectMeta;
use kube::{Api, ResourceExt};
use tracing::debug;

use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
/// An API server keeps an event for an hour.
const REPEAT_AFTER: Duration = Duration::from_mins(50);
const PAGE_SIZE: u32 = 250;
/// The most events for one read.
const BATCH: usize = 10;

/// When the PVCs were last read, and when each got its event.
#[derive(Debug, Default)]
pub struct PendingClaims {
    read: Option<Instant>,
    reported: BTreeMap<String, Instant>,
}

/// A driver that runs reports its own errors.
pub(super) async fn report(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut PendingClaims,
) {
    let is_due = state.read.is_none_or(|read| monotonic() >= read + INTERVAL);
    let is_allowed = observed.guest.known().is_some() && !scope.desired.paused;
    if !is_due || !is_allowed || needs_driver(scope.desired, observed) {
        return;
    }
    let lack = site_lacks(scope.desired, observed);
    let Some(((_, cause), target)) = lack.zip(api_client_key(scope, observed)) else {
        return;
    };
    state.read = Some(monotonic());
    let guest = guests.api(&target);
    let publish = publish(&guest, (scope, observed), &cause, &mut state.reported);
    let result = guests
        .states
        .await_guest(scope.key, with_probe_timeout(Box::pin(publish)));
    if let Err(error) = result.await {
        debug!(%error, "cannot explain the guest's pending PVCs");
    }
}

async fn publish(
    guest: &GuestApi<'_>,
    (scope, observed): (&Scope<'_>, &Observed),
    cause: &str,
    reported: &mut BTreeMap<String, Instant>,
) -> Result<(), Error> {
    let client = guest.client().await?;
    let api = &Api::<PersistentVolumeClaim>::all(client.clone());
    let waiting = |claim: PersistentVolumeClaim| {
        let (spec, meta) = (claim.spec?, claim.metadata);
        let is_ours = may_provide(scope.desired, spec.storage_class_name.as_deref());
        (is_ours && spec.volume_name.is_none()).then_some((meta.namespace, meta.name, meta.uid))
    };
    let fetch = |params| async move {
        let page = api.list(&params).await?;
        Ok((
            page.items.into_iter().filter_map(waiting).collect(),
            page.metadata,
        ))
    };
    let lister = Lister::new(guest.calls, observed.vms.len());
    let params = ListParams::default().limit(PAGE_SIZE);
    let claims = lister.list_all("list PersistentVolumeClaims", params, fetch);
    let claims = claims
        .await?
        .into_iter()
        .map(|(namespace, name, uid)| PersistentVolumeClaim {
            metadata: ObjectMeta {
                namespace,
                name,
                uid,
                ..ObjectMeta::default()
            },
            ..PersistentVolumeClaim::default()
        });
    reported.retain(|_, time| monotonic() < *time + REPEAT_AFTER);
    let is_new =
        |claim: &PersistentVolumeClaim| !reported.contains_key(&claim.uid().unwrap_or_default());
    let new: Vec<_> = claims.filter(is_new).take(BATCH).collect();
    let events = Events::new(client, labels::OPERATOR, labels::OPERATOR);
    for claim in new {
        let event = EventRecord {
            severity: Severity::Warning,
            reason: "ProvisioningFailed",
            action: "Provision",
            text: format!("The infrastructure cluster provides no volumes. {cause}"),
            about: None,
        };
        events.publish(&claim, event).await;
        reported.insert(claim.uid().unwrap_or_default(), monotonic());
    }
    Ok(())
}
