//! Reports the objects that a finalizer keeps after their deletion.

use guestcluster_api::quoted::quote;
use kube::api::ObjectMeta;
use kube::{Api, Resource};

use super::GuestApi;
use super::slim::SlimNode;
use crate::error::Error;

/// Fails if the object is terminating, and names what holds it. Only its owner may remove that.
pub(super) fn ensure_not_held(kind: &str, meta: &ObjectMeta) -> Result<(), Error> {
    let finalizers = meta.finalizers.as_deref().unwrap_or_default();
    if meta.deletion_timestamp.is_none() || finalizers.is_empty() {
        return Ok(());
    }
    Err(Error::Gone(format!(
        "the guest's {kind} {} is deleted, but waits for the finalizers {}",
        meta.name.as_deref().unwrap_or_default(),
        quote(&format!("{:.500}", finalizers.join(", ")))
    )))
}

impl GuestApi<'_> {
    /// Deletes the Node of a removed machine. Fails while a finalizer keeps it.
    pub(crate) async fn remove_node(&self, name: &str, uid: &str) -> Result<(), Error> {
        self.delete_node(name, uid).await?;
        let api = Api::<SlimNode>::all(self.client().await?);
        let node = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        node.map_or(Ok(()), |node| ensure_not_held("Node", node.meta()))
    }
}
