//! The API calls of leader election.

use std::future::Future;

use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;

/// Access to one Lease.
pub trait LeaseApi: Send + Sync {
    /// Reads the Lease, if it exists.
    fn get(&self) -> impl Future<Output = kube::Result<Option<Lease>>> + Send;
    /// Creates the Lease. Fails if it exists.
    fn create(&self, lease: &Lease) -> impl Future<Output = kube::Result<Lease>> + Send;
    /// Updates the Lease. Fails with a conflict if its resource version is stale.
    fn replace(&self, lease: &Lease) -> impl Future<Output = kube::Result<Lease>> + Send;
}

/// A Lease on a real API server.
#[derive(Clone, Debug)]
pub struct NamedLease {
    api: Api<Lease>,
    name: String,
}

impl NamedLease {
    /// Refers to the Lease `name` in the namespace of `api`.
    pub fn new(api: Api<Lease>, name: &str) -> Self {
        Self {
            api,
            name: name.to_owned(),
        }
    }
}

impl LeaseApi for NamedLease {
    async fn get(&self) -> kube::Result<Option<Lease>> {
        self.api.get_opt(&self.name).await
    }

    async fn create(&self, lease: &Lease) -> kube::Result<Lease> {
        let mut lease = lease.clone();
        lease.metadata.name = Some(self.name.clone());
        self.api.create(&PostParams::default(), &lease).await
    }

    async fn replace(&self, lease: &Lease) -> kube::Result<Lease> {
        // `lease` was read earlier, so it has the resource version that makes this PUT conditional.
        self.api
            .replace(&self.name, &PostParams::default(), lease)
            .await
    }
}
