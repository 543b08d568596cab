//! Clients for Cluster API guests, built from their kubeconfig Secrets.
//!
//! Kubeconfigs are untrusted input: see [`guestcluster_shell::kubeconfig`].

use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_bridge::capi::KUBECONFIG_KEY;
use guestcluster_shell::{NamespacedName, kubeconfig};
use kube::Client;

use crate::error::Error;
use crate::guest::client_cache::bounded_client;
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
        let client = connect(text).await.map_err(connection_error)?;
        lock(&self.clients).insert(cluster.clone(), (version.to_owned(), client.clone()));
        Ok(client)
    }

    pub fn forget(&self, cluster: &NamespacedName) {
        lock(&self.clients).remove(cluster);
    }
}

async fn connect(text: &str) -> Result<Client, String> {
    let config = kubeconfig::config(text).await?;
    bounded_client(config).map_err(|error| error.to_string())
}
