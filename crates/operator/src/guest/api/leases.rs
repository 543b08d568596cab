//! Reads the guest's Leases, and hands over those of its controllers.

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use serde_json::json;

use super::GuestApi;
use crate::error::Error;

/// The components that elect a leader, which are also the names of their Leases.
pub(crate) const CONTROLLERS: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];

impl GuestApi<'_> {
    /// Returns a controller's Lease, unless it never had one.
    pub(crate) async fn lease(&self, name: &str) -> Result<Option<LeaseSpec>, Error> {
        let api = Api::<Lease>::namespaced(self.client().await?, "kube-system");
        let lease = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        Ok(lease.and_then(|lease| lease.spec))
    }

    /// Returns when a kubelet last renewed its Lease, by its machine's clock.
    pub(crate) async fn node_renewal(&self, node: &str) -> Result<Option<Timestamp>, Error> {
        let api = Api::<Lease>::namespaced(self.client().await?, "kube-node-lease");
        let lease = self.calls.read(&api, node).await.map_err(Error::Guest)?;
        Ok(lease.and_then(|lease| Some(lease.spec?.renew_time?.0)))
    }

    /// Frees the Leases that a machine holds, which would otherwise hold up joins and scheduling for 15 s.
    ///
    /// Its etcd member must be removed first. Its controllers then cannot write, because they use only
    /// their machine's API server.
    pub(crate) async fn release_leases(&self, machine: &str) -> Result<(), Error> {
        let api = Api::<Lease>::namespaced(self.client().await?, "kube-system");
        for name in CONTROLLERS {
            let holder = self.lease(name).await?.and_then(|own| own.holder_identity);
            let Some(holder) = holder.filter(|holder| holder.split('_').next() == Some(machine))
            else {
                continue;
            };
            let patch = json!([
                { "op": "test", "path": "/spec/holderIdentity", "value": holder },
                { "op": "replace", "path": "/spec/holderIdentity", "value": "" },
            ]);
            self.calls
                .patch(&api, name, patch)
                .await
                .map_err(Error::Guest)?;
        }
        Ok(())
    }
}
