//! Hands over the leadership of a removed machine's controllers.

use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use serde_json::json;

use super::GuestApi;
use crate::error::Error;

impl GuestApi<'_> {
    /// Frees the Leases that a machine holds, which would otherwise hold up joins and scheduling for 15 s.
    ///
    /// Its etcd member must be removed first. Its controllers then cannot write, because they use only
    /// their machine's API server.
    pub(crate) async fn release_leases(&self, machine: &str) -> Result<(), Error> {
        let api = Api::<Lease>::namespaced(self.client().await?, "kube-system");
        for name in ["kube-controller-manager", "kube-scheduler"] {
            let lease = self.calls.read(&api, name).await.map_err(Error::Guest)?;
            let holder = lease.and_then(|lease| lease.spec?.holder_identity);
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
