//! Merge patches for single fields. Server-side apply would drop the fields it omits, and cannot
//! remove those of other managers.

use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::store::NamespacedName;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::Context;
use crate::error::Error;
use crate::infra_api::Namespaced;

impl Context {
    /// Removes status fields, regardless of field manager and schema.
    pub(super) async fn clear_status_fields<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        fields: &[&str],
    ) -> Result<(), Error> {
        let name = object.meta().name.as_deref().unwrap_or_default();
        let nulls = fields.iter().map(|field| (*field, Value::Null));
        let patch = Patch::Merge(json!({ "status": nulls.collect::<Value>() }));
        let (api, params) = (self.local.api::<K>(&key.namespace), PatchParams::default());
        let call = format!("remove {} from the status of {name}", fields.join(" and "));
        let request = api.patch_status(name, &params, &patch);
        let written = self.status_writer.with_timeout(call, request).await?;
        self.expectations.wrote(key, &written, monotonic());
        Ok(())
    }

    /// Sets an annotation, with a UID precondition.
    pub(super) async fn annotate<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        annotation: &str,
        value: &str,
    ) -> Result<(), Error> {
        let patch = json!({ "metadata": { "annotations": { annotation: value } } });
        self.merge_patch(key, object, annotation, patch).await
    }

    /// Sets a spec field, with a UID precondition. The spec need not exist.
    pub(super) async fn set_spec_field<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        field: &str,
        value: Value,
    ) -> Result<(), Error> {
        let patch = json!({ "spec": { field: value } });
        self.merge_patch(key, object, field, patch).await
    }

    pub(super) async fn merge_patch<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        field: &str,
        mut patch: Value,
    ) -> Result<(), Error> {
        let name = object.meta().name.as_deref().unwrap_or_default();
        patch["metadata"]["uid"] = json!(object.meta().uid);
        let (api, params) = (self.local.api::<K>(&key.namespace), PatchParams::default());
        let patch = Patch::Merge(patch);
        let request = api.patch(name, &params, &patch);
        let call = format!("set {field} of {name}");
        let written = self.writer.with_timeout(call, request).await?;
        self.expectations.wrote(key, &written, monotonic());
        Ok(())
    }
}
