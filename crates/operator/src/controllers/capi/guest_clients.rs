//! Clients for Cluster API guests, built from their kubeconfig Secrets.
//!
//! Kubeconfigs are untrusted input: see [`guestcluster_runtime::kubeconfig`].

use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_cluster_api::capi::KUBECONFIG_KEY;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::kubeconfig;
use guestcluster_runtime::store::NamespacedName;
use kube::{Client, Config};

use crate::error::Error;
use crate::guest::client_cache::{bounded_client, limited_client};
use crate::guest::patient::{self, ACTION_TIMEOUT, CALL_TIMEOUT};
use crate::mutex::lock;
use crate::secrets::SecretReader;

/// Caches each guest's client until its kubeconfig changes.
pub struct GuestClients {
    secrets: SecretReader,
    clients: Mutex<BTreeMap<NamespacedName, (String, Client)>>,
}

impl GuestClients {
    pub fn new(secrets: SecretReader) -> Self {
        Self {
            secrets,
            clients: Mutex::default(),
        }
    }

    /// Returns a client for the kubeconfig in `secret`, cached by the Secret's resourceVersion.
    pub async fn client(
        &self,
        cluster: &NamespacedName,
        secret: &str,
        version: &str,
    ) -> Result<Client, Error> {
        if let Some((cached_version, client)) = lock(&self.clients).get(cluster)
            && cached_version == version
        {
            return Ok(client.clone());
        }
        let client = self.connect(cluster, secret, bounded_client).await?;
        lock(&self.clients).insert(cluster.clone(), (version.to_owned(), client.clone()));
        Ok(client)
    }

    /// Returns a new client, whose writes wait for the guest's webhooks.
    pub async fn patient(&self, cluster: &NamespacedName, secret: &str) -> Result<Client, Error> {
        let build = |config| limited_client(config, CALL_TIMEOUT);
        let client = self.connect(cluster, secret, build).await?;
        Ok(patient::client(client, Some(monotonic() + ACTION_TIMEOUT)))
    }

    async fn connect(
        &self,
        cluster: &NamespacedName,
        secret: &str,
        build: fn(Config) -> kube::Result<Client>,
    ) -> Result<Client, Error> {
        let data = self.secrets.read(&cluster.namespace, secret).await?;
        let connection_error = |reason: String| Error::Connection {
            url: format!("the guest in Secret {secret}"),
            reason,
        };
        let value = data.iter().find(|(key, _)| *key == KUBECONFIG_KEY);
        let text = value.and_then(|(_, value)| std::str::from_utf8(value).ok());
        let text = text.ok_or_else(|| {
            connection_error(format!("key {KUBECONFIG_KEY} is missing or not text"))
        })?;
        let config = kubeconfig::config(text).map_err(connection_error)?;
        build(config).map_err(|error| connection_error(error.to_string()))
    }

    pub fn forget(&self, cluster: &NamespacedName) {
        lock(&self.clients).remove(cluster);
    }
}
