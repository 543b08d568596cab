//! Single fields of Cluster API's objects, written by merge patches: an apply would take back what it does not
//! repeat, and leaves what others wrote.

use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::monotonic;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::Context;
use super::site::Namespaced;
use crate::error::Error;

impl Context {
    /// Takes fields out of the status of an object, whoever wrote them, and in whatever schema.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) async fn forget<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        fields: &[&str],
    ) -> Result<(), Error> {
        let name = object.meta().name.as_deref().unwrap_or_default();
        let nothing = fields.iter().map(|field| (*field, Value::Null));
        let patch = Patch::Merge(json!({ "status": nothing.collect::<Value>() }));
        let (api, params) = (self.here.api::<K>(&key.namespace), PatchParams::default());
        let call = format!("take {} out of the status of {name}", fields.join(" and "));
        let writing = api.patch_status(name, &params, &patch);
        let written = self.status_writer.within(call, writing).await?;
        self.ledger.wrote(key, &written, monotonic());
        Ok(())
    }

    /// Sets an annotation of exactly the object that was seen.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) async fn annotate<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        (annotation, value): (&str, &str),
    ) -> Result<(), Error> {
        let patch = json!({ "metadata": { "annotations": { annotation: value } } });
        self.merge(key, object, (annotation, patch)).await
    }

    /// Sets a field in the specification of exactly the object that was seen, which may have had none.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) async fn set<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        (field, value): (&str, Value),
    ) -> Result<(), Error> {
        let patch = json!({ "spec": { field: value } });
        self.merge(key, object, (field, patch)).await
    }

    pub(super) async fn merge<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        (what, mut patch): (&str, Value),
    ) -> Result<(), Error> {
        let name = object.meta().name.as_deref().unwrap_or_default();
        patch["metadata"]["uid"] = json!(object.meta().uid);
        let (api, params) = (self.here.api::<K>(&key.namespace), PatchParams::default());
        let patch = Patch::Merge(patch);
        let writing = api.patch(name, &params, &patch);
        let call = format!("set {what} of {name}");
        let written = self.writer.within(call, writing).await?;
        self.ledger.wrote(key, &written, monotonic());
        Ok(())
    }
}
