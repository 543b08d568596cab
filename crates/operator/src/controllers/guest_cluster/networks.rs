//! Reads NetworkAttachmentDefinitions, and collects the address claims of all guests.

use std::time::Duration;

use guestcluster_api::labels;
use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::networks::{self, AddressClaim, Networks};
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::store::NamespacedName;
use kube::{Resource, ResourceExt};

use super::state::ClusterState;
use crate::cache::convert::nic_record;
use crate::cache::stores::{Stores, cluster_of};
use crate::error::Error;
use crate::infra_api::InfraApi;

/// Attachments are not watched, because most clusters lack their CRD.
const REREAD_AFTER: Duration = Duration::from_secs(10);

/// Must run after the guest's own Secrets were read from the store, so that the claims are no older.
pub(super) async fn observe(
    infra: InfraApi<'_>,
    stores: &Stores,
    desired: &Desired,
    state: &mut ClusterState,
) -> Networks {
    let (names, now) = (networks::attachments(desired), monotonic());
    let mut observed = Networks::default();
    if names.is_empty() || desired.identity.deleting {
        return observed;
    }
    state
        .attachments
        .retain(|_, (read, _)| now.saturating_duration_since(*read) < REREAD_AFTER);
    let unread = names
        .iter()
        .filter(|name| !state.attachments.contains_key(*name));
    let reads: Vec<_> = unread
        .map(|name| async move {
            let attachment = read_attachment(infra, name).await;
            (name.clone(), (monotonic(), attachment))
        })
        .collect();
    state
        .attachments
        .extend(futures::future::join_all(reads).await);
    for name in names {
        let found = state.attachments.get(&name).map(|(_, found)| found.clone());
        observed
            .attachments
            .extend(found.map(|found| (name, found)));
    }
    observed.claims = claims(stores);
    observed
}

async fn read_attachment(
    infra: InfraApi<'_>,
    qualified: &str,
) -> Probe<Option<NetworkAttachmentDefinition>> {
    let (namespace, name) = qualified.split_once('/').unwrap_or_default();
    let api = infra.api::<NetworkAttachmentDefinition>(namespace);
    let get = async {
        match api.get(name).await {
            // Also if Multus is not installed.
            Err(error) if is_absent(&error) => Ok(None),
            result => result.map(Some),
        }
    };
    match infra
        .writer
        .with_timeout(format!("get {qualified}"), get)
        .await
    {
        Ok(attachment) => Probe::Known(attachment),
        Err(error) => Probe::Unreachable(Error::from(error).explain()),
    }
}

fn claims(stores: &Stores) -> Vec<AddressClaim> {
    let of_secrets =
        stores
            .secrets
            .fold_annotated(labels::NETWORKS, Vec::new(), |mut claims, secret| {
                let has_joined = secret
                    .annotations()
                    .get(labels::SCRUBBED)
                    .is_some_and(|value| value == "true");
                let version = secret
                    .metadata
                    .resource_version
                    .as_ref()
                    .filter(|_| !has_joined);
                claims.extend(claim(
                    secret,
                    version.and_then(|version| version.parse().ok()),
                ));
                claims
            });
    let all = stores
        .vms
        .fold_annotated(labels::NETWORKS, of_secrets, |mut claims, vm| {
            claims.extend(claim(vm, None));
            claims
        });
    let trusted = all
        .into_iter()
        .filter(|(cluster, _)| may_claim(stores, cluster));
    trusted.map(|(_, claim)| claim).collect()
}

fn claim<K: Resource>(object: &K, pending: Option<u128>) -> Option<(NamespacedName, AddressClaim)> {
    let claim = AddressClaim {
        record: nic_record(object)?,
        cluster_uid: object.labels().get(labels::CLUSTER_UID)?.clone(),
        machine: object.labels().get(labels::MACHINE)?.clone(),
        pending,
    };
    Some((cluster_of(object)?, claim))
}

/// Anyone can annotate a Secret in another namespace. An orphaned guest has no GuestCluster, and a
/// running guest's namespace may have lost its label, so either is enough.
fn may_claim(stores: &Stores, cluster: &NamespacedName) -> bool {
    let namespace = stores
        .namespaces
        .get(&NamespacedName::new("", &cluster.namespace));
    namespace.is_some_and(|namespace| namespace.labels().contains_key(labels::GUESTS_NAMESPACE))
        || stores.guest(cluster).is_some_and(|guest| {
            guest
                .status
                .as_ref()
                .is_some_and(|status| status.initialised)
        })
}
