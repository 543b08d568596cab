//! Group `fleet`: the operator with many fake guests.

pub mod copies;
pub mod hanging;
mod idle;
pub mod tenfold;

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use guestcluster_api::spec::GuestCluster;
use guestcluster_fake_guest::FakeGuests;
use kube::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, watcher};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;

/// Returns an image reference for fake VMs.
pub(crate) fn image() -> String {
    let digest = "0".repeat(64);
    format!("registry.local/guest/node:v1.36.3@sha256:{digest}")
}

/// Guests of one control-plane machine, spread over the namespaces of several tenants.
struct Fleet<'a> {
    env: &'a TestEnv,
    tenants: usize,
    fakes: FakeGuests,
}

impl<'a> Fleet<'a> {
    async fn start(env: &'a TestEnv, tenants: usize) -> Result<Self> {
        for tenant in 1..tenants {
            let namespace = format!("tenant-{tenant}");
            Cluster::new(env, &namespace, "").use_fake_vms().await?;
        }
        let fakes = Cluster::new(env, "tenant-0", "").fake_machines().await?;
        Ok(Self {
            env,
            tenants,
            fakes,
        })
    }

    /// Returns the namespace and name of a guest.
    fn key(&self, guest: usize) -> (String, String) {
        let tenant = guest % self.tenants;
        (format!("tenant-{tenant}"), format!("guest-{guest}"))
    }

    fn manifest(&self, guest: usize) -> Value {
        let (namespace, name) = self.key(guest);
        manifest(&namespace, &name)
    }

    /// Creates guests and waits until they are Ready. Returns how long that took.
    async fn add(&self, guests: std::ops::Range<usize>) -> Result<Duration> {
        let (started, batch) = (Instant::now(), guests.start.to_string());
        let mut pending = guests
            .clone()
            .map(|guest| self.key(guest).1)
            .collect::<Vec<_>>();
        let items = guests.map(|guest| {
            let mut manifest = self.manifest(guest);
            manifest["metadata"]["labels"] = json!({ "batch": batch });
            manifest
        });
        let list =
            json!({ "apiVersion": "v1", "kind": "List", "items": items.collect::<Vec<_>>() });
        apply(self.env, &list).await?;
        // Polling would load the API server with lists.
        let config = Config::default().labels(&format!("batch={batch}"));
        let changes = watcher(Api::<GuestCluster>::all(self.env.client()), config);
        let mut changes = changes.default_backoff().applied_objects().boxed();
        while !pending.is_empty() {
            if let Ok(Some(guest)) = changes.try_next().await
                && is_ready(&guest)
            {
                pending.retain(|name| Some(name) != guest.metadata.name.as_ref());
            }
        }
        Ok(started.elapsed())
    }
}

pub(super) fn manifest(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "guestcluster.dev/v1alpha1",
        "kind": "GuestCluster",
        "metadata": { "name": name, "namespace": namespace },
        "spec": {
            "version": "v1.36.3",
            "image": { "registry": image() },
            "deletion": { "protected": false },
            "controlPlane": {
                "replicas": 1,
                "machine": { "cpu": 2, "memory": "2Gi" },
                // The local load balancer has too few addresses.
                "endpoint": { "type": "ClusterIP" },
            },
        },
    })
}

async fn count_ready(client: kube::Client) -> Result<u32> {
    let api = Api::<GuestCluster>::all(client);
    let guests = api.list(&kube::api::ListParams::default()).await?.items;
    Ok(guests.into_iter().filter(is_ready).count().try_into()?)
}

fn is_ready(guest: &GuestCluster) -> bool {
    let mut conditions = guest.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
