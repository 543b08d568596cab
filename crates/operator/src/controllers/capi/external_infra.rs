//! Connections to external infrastructure clusters (`infraClusterSecretRef`).
//!
//! # Guarantees
//! - Kubeconfigs are untrusted input: see [`guestcluster_runtime::kubeconfig`].
//! - Objects in an unreachable cluster are unknown, not absent.
//! - A connection outlives its deleted Secret until the operator restarts.
//! - A cluster is watched while in use and probed every [`POLL_INTERVAL`]. A changed Secret causes
//!   a reconnect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_external_apis::capk::SecretReference;
use guestcluster_pki::SecretData;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::kubeconfig;
use guestcluster_runtime::store::NamespacedName;
use kube::Client;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::infra_cluster::InfraCluster;
use crate::cache::capi_stores::{Queues, Watches};
use crate::cache::sync::wait_for_sync;
use crate::error::Error;
use crate::mutex::lock;
use crate::secrets::SecretReader;

/// How often the cluster is probed and its Secret is re-read.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
const KUBECONFIG_KEY: &str = "kubeconfig";
const NAMESPACE_KEY: &str = "namespace";

/// A namespace in an external infrastructure cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The kubeconfig Secret.
    pub secret: NamespacedName,
    /// Overrides the namespace given in the Secret.
    pub namespace: Option<String>,
}

impl Location {
    /// Resolves a Secret reference made by an object in `own_namespace`.
    pub fn new(
        secret: &SecretReference,
        own_namespace: &str,
        target_namespace: Option<&str>,
    ) -> Self {
        let named = Some(&*secret.namespace).filter(|namespace| !namespace.is_empty());
        Self {
            secret: NamespacedName::new(named.unwrap_or(own_namespace), &secret.name),
            namespace: target_namespace.map(str::to_owned),
        }
    }
}

/// A connected cluster, or the reason it is unavailable.
type Connection = Result<Arc<InfraCluster>, String>;

/// State shared between a [`Monitor`] and the reconciles.
struct Shared {
    connection: Mutex<Connection>,
    clusters: Mutex<BTreeSet<NamespacedName>>,
}

struct Entry {
    shared: Arc<Shared>,
    /// Aborts the monitor on drop.
    _task: JoinSet<()>,
}

/// The external infrastructure clusters in use.
pub struct ExternalClusters {
    secrets: SecretReader,
    writer: Writer,
    queues: Queues,
    locations: Mutex<BTreeMap<Location, Entry>>,
}

impl ExternalClusters {
    pub fn new(secrets: SecretReader, writer: Writer, queues: Queues) -> Self {
        Self {
            secrets,
            writer,
            queues,
            locations: Mutex::default(),
        }
    }

    /// Returns the connection, and subscribes `cluster` to its changes.
    pub fn get(&self, location: &Location, cluster: &NamespacedName) -> Connection {
        let mut locations = lock(&self.locations);
        let entry = locations
            .entry(location.clone())
            .or_insert_with(|| self.spawn_monitor(location));
        lock(&entry.shared.clusters).insert(cluster.clone());
        lock(&entry.shared.connection).clone()
    }

    /// Returns the connected infrastructure clusters that `cluster` uses.
    pub fn used_by(&self, cluster: &NamespacedName) -> Vec<Arc<InfraCluster>> {
        let locations = lock(&self.locations);
        let all = locations.values().map(|entry| &entry.shared);
        let own = all.filter(|shared| lock(&shared.clusters).contains(cluster));
        own.filter_map(|shared| lock(&shared.connection).clone().ok())
            .collect()
    }

    /// Unsubscribes a deleted Cluster and closes unused connections.
    pub fn forget(&self, cluster: &NamespacedName) {
        lock(&self.locations).retain(|_, entry| {
            let mut clusters = lock(&entry.shared.clusters);
            clusters.remove(cluster);
            !clusters.is_empty()
        });
    }

    fn spawn_monitor(&self, location: &Location) -> Entry {
        let reason = format!("connecting to the cluster in Secret {}", location.secret);
        let shared = Arc::new(Shared {
            connection: Mutex::new(Err(reason)),
            clusters: Mutex::default(),
        });
        let monitor = Monitor {
            location: location.clone(),
            secrets: self.secrets.clone(),
            writer: self.writer.clone(),
            queues: self.queues.clone(),
            shared: Arc::clone(&shared),
        };
        let mut task = JoinSet::new();
        task.spawn(monitor.run());
        Entry {
            shared,
            _task: task,
        }
    }
}

/// Maintains the connection to one location.
struct Monitor {
    location: Location,
    secrets: SecretReader,
    writer: Writer,
    queues: Queues,
    shared: Arc<Shared>,
}

#[derive(Clone, PartialEq, Eq)]
struct Credentials {
    kubeconfig: String,
    namespace: Option<String>,
}

impl Monitor {
    async fn run(self) {
        loop {
            if let Err(error) = self.connect_and_watch().await {
                self.publish(&Err(describe(&error)));
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Runs until the Secret changes.
    async fn connect_and_watch(&self) -> Result<(), Error> {
        let credentials = self.read().await?;
        let (client, namespace) = self.connect(&credentials)?;
        let mut watches = Watches::new(&client, Some(&namespace), &self.queues);
        let infra_cluster = InfraCluster::external(&client, &namespace, &mut watches, &self.writer);
        let infra_cluster = Arc::new(infra_cluster);
        // Probe first: a forbidden list returns an error, but a forbidden watch just never syncs.
        infra_cluster.probe().await?;
        let (feeds, gates) = (watches.feeds, watches.gates);
        let watch = async {
            if tokio::time::timeout(SYNC_TIMEOUT, wait_for_sync(&gates))
                .await
                .is_err()
            {
                return Err(self.connection_error(&format!(
                    "timed out waiting for caches to sync; grant get, list and watch on \
                     virtualmachines, virtualmachineinstances, services and secrets in namespace \
                     {namespace}"
                )));
            }
            self.poll(&infra_cluster, &credentials).await
        };
        tokio::select! {
            _ = futures::future::join_all(feeds) => Ok(()),
            end = watch => end,
        }
    }

    async fn poll(
        &self,
        infra_cluster: &Arc<InfraCluster>,
        credentials: &Credentials,
    ) -> Result<(), Error> {
        loop {
            let result = infra_cluster.probe().await;
            self.publish(&match result {
                Ok(()) => Ok(Arc::clone(infra_cluster)),
                Err(error) => Err(error.explain()),
            });
            tokio::time::sleep(POLL_INTERVAL).await;
            match self.read().await {
                Ok(current) if current != *credentials => return Ok(()),
                Err(error @ Error::Connection { .. }) => return Err(error),
                // Stay connected if the Secret is unreadable. Its namespace may be terminating and
                // waiting for the external VMs to be deleted.
                Ok(_) | Err(_) => {}
            }
        }
    }

    async fn read(&self) -> Result<Credentials, Error> {
        let secret = &self.location.secret;
        let data = self.secrets.read(&secret.namespace, &secret.name).await?;
        let text = |key: &str| text(&data, key);
        let missing =
            || self.connection_error(&format!("key {KUBECONFIG_KEY} is missing or not text"));
        let target_namespace = self.location.namespace.clone();
        Ok(Credentials {
            kubeconfig: text(KUBECONFIG_KEY).ok_or_else(missing)?,
            namespace: target_namespace.or_else(|| text(NAMESPACE_KEY)),
        })
    }

    fn connect(&self, credentials: &Credentials) -> Result<(Client, String), Error> {
        let config = kubeconfig::config(&credentials.kubeconfig);
        let mut config = config.map_err(|reason| self.connection_error(&reason))?;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        let namespace = credentials.namespace.clone();
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
        let client = guestcluster_runtime::client::connect(&config);
        let client = client.map_err(|error| self.connection_error(&error.to_string()))?;
        Ok((client, namespace))
    }

    fn connection_error(&self, reason: &str) -> Error {
        Error::Connection {
            url: format!("the cluster in Secret {}", self.location.secret),
            reason: reason.to_owned(),
        }
    }

    /// Stores the connection state and, if it changed, enqueues the subscribed Clusters.
    fn publish(&self, current: &Connection) {
        let before = std::mem::replace(&mut *lock(&self.shared.connection), current.clone());
        match (&before, current) {
            (Ok(_), Ok(_)) => return,
            (Err(before), Err(current)) if before == current => return,
            (_, Ok(_)) => info!(secret = %self.location.secret, "connected to external cluster"),
            (_, Err(reason)) => {
                warn!(secret = %self.location.secret, reason, "external cluster is unavailable");
            }
        }
        for cluster in lock(&self.shared.clusters).iter() {
            self.queues.clusters.add(cluster.clone());
        }
    }
}

/// Suggests another namespace for a missing Secret, because a terminating one rejects creates.
fn describe(error: &Error) -> String {
    let reason = error.explain();
    if !matches!(error, Error::NoSecret(_)) {
        return reason;
    }
    format!(
        "{reason}: recreate it, or point spec.infraClusterSecretRef to a copy in another \
         namespace; pending deletions will then finish"
    )
}

fn text(data: &SecretData, key: &str) -> Option<String> {
    let text = std::str::from_utf8(data.get(key)?).ok()?.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_secret_error_suggests_a_fix() {
        let message = describe(&Error::NoSecret("elsewhere".to_owned()));
        assert!(message.contains("spec.infraClusterSecretRef"), "{message}");
        let message = describe(&Error::NotLeading);
        assert!(!message.contains("spec.infraClusterSecretRef"), "{message}");
    }
}
