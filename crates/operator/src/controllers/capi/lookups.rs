//! Reads unwatched data: the content type of user-data Secrets, and pending DataVolumes.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use guestcluster_cluster_api::serve::action::RETRY_BACKOFF;
use guestcluster_cluster_api::serve::observed::{Machine, Observed};
use guestcluster_cluster_api::serve::user_data::Content;
use guestcluster_cluster_api::serve::{DISK_POLL, pending_disks};
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::store::NamespacedName;
use tracing::debug;

use super::Context;
use super::infra_cluster::InfraCluster;
use super::observe::machine_location;
use super::user_data::USER_DATA_KEY;

/// How many machines of a Cluster are looked up at once.
const CONCURRENCY: usize = 16;

/// Cached lookups of one machine.
#[derive(Debug, Default)]
pub struct Lookups {
    /// By resource version of the Secret.
    content: Option<(String, Content)>,
    disks: Option<(Instant, Vec<DataVolume>)>,
}

impl Context {
    /// Completes the observed machines. Failed reads stay unknown and are retried.
    pub(super) async fn look_up(
        &self,
        key: &NamespacedName,
        observed: &mut Observed,
        cache: &mut BTreeMap<String, Lookups>,
    ) {
        let mut pending = Vec::new();
        for (name, machine) in &mut observed.machines {
            let location = machine_location(key, observed.infra.as_ref(), &machine.object);
            let Ok(infra_cluster) = self.infra_cluster(key, location.as_ref()) else {
                continue;
            };
            let mut cached = cache.remove(name).unwrap_or_default();
            pending.push(async move {
                self.look_up_content(key, &infra_cluster, machine, &mut cached)
                    .await;
                self.look_up_disks(&infra_cluster, machine, &mut cached)
                    .await;
                (name.clone(), cached)
            });
        }
        *cache = stream::iter(pending)
            .buffer_unordered(CONCURRENCY)
            .collect()
            .await;
    }

    async fn look_up_content(
        &self,
        key: &NamespacedName,
        infra_cluster: &InfraCluster,
        machine: &mut Machine,
        cached: &mut Lookups,
    ) {
        let namespace = machine.vm_namespace().to_owned();
        let Some(secret) = &mut machine.user_data else {
            return;
        };
        cached
            .content
            .take_if(|(version, _)| *version != secret.resource_version);
        if cached.content.is_none() {
            match infra_cluster.reader.read(&namespace, &secret.name).await {
                Ok(data) => {
                    let content = Content::of(data.get(USER_DATA_KEY).unwrap_or_default());
                    cached.content = Some((secret.resource_version.clone(), content));
                }
                Err(error) => {
                    debug!(%error, secret = secret.name, "cannot read user-data");
                    self.queue
                        .add_after(key.clone(), RETRY_BACKOFF.unsigned_abs());
                }
            }
        }
        secret.content = cached.content.as_ref().map(|(_, content)| *content);
    }

    async fn look_up_disks(
        &self,
        infra_cluster: &InfraCluster,
        machine: &mut Machine,
        cached: &mut Lookups,
    ) {
        let names = pending_disks(machine);
        if names.is_empty() {
            cached.disks = None;
            return;
        }
        let now = monotonic();
        if let Some((read, disks)) = &cached.disks
            && now.saturating_duration_since(*read) < DISK_POLL.unsigned_abs()
        {
            machine.data_volumes.clone_from(disks);
            return;
        }
        let api = infra_cluster.api::<DataVolume>(machine.vm_namespace());
        for name in names {
            match self.writer.read(&api, &name).await {
                Ok(disk) => machine.data_volumes.extend(disk),
                // An external cluster need not grant this. The VM's own status is reported then.
                Err(error) => debug!(%error, name, "cannot read DataVolume"),
            }
        }
        cached.disks = Some((now, machine.data_volumes.clone()));
    }
}
