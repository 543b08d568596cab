//! Keeps one StorageProfile for each StorageClass.

use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Patch, PatchParams};
use kube::core::DynamicObject;
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use super::{API_VERSION, Driver, REQUEUE_AFTER, Storage, resource};

/// Reconciles all profiles until it is dropped.
pub async fn run(storage: &Storage) {
    let mut classes = storage.classes.subscribe();
    loop {
        for class in storage.classes.list(|_| true) {
            if let Err(error) = reconcile(storage, &class).await {
                tracing::warn!(class = class.name_any(), %error, "failed to reconcile StorageProfile");
            }
        }
        // The timeout picks up edited profiles and failed writes.
        let _ = tokio::time::timeout(REQUEUE_AFTER, classes.recv()).await;
    }
}

async fn reconcile(storage: &Storage, class: &StorageClass) -> kube::Result<()> {
    let name = class.name_any();
    let stored = storage.profiles.find("", &name);
    let stored = stored
        .as_ref()
        .map_or(&Value::Null, |profile| &profile.data);
    let status = status(class, &stored["spec"]);
    if stored["status"] == status {
        return Ok(());
    }
    let profile = Patch::Apply(json!({
        "apiVersion": API_VERSION, "kind": "StorageProfile",
        "metadata": {"name": name, "ownerReferences": [class.owner_ref(&())]},
        "spec": {}, "status": status,
    }));
    let client = storage.ctx.clients.storage.clone();
    let api = Api::<DynamicObject>::all_with(client, &resource("StorageProfile"));
    let params = PatchParams::apply("cdi-controller").force();
    api.patch(&name, &params, &profile).await?;
    api.patch_status(&name, &params, &profile).await.map(drop)
}

/// Builds the profile status. Modes in the spec override those that CDI knows for the provisioner.
pub fn status(class: &StorageClass, spec: &Value) -> Value {
    let known = Driver::of(class).filter(|driver| driver.is_csi());
    let known = known.map(|driver| {
        let set = |(access, volume): &_| json!({"accessModes": [access], "volumeMode": volume});
        driver.modes().iter().map(set).collect()
    });
    let mut status = json!({"storageClass": class.name_any(), "provisioner": class.provisioner});
    if let Some(sets) = spec.get("claimPropertySets").cloned().or(known) {
        status["claimPropertySets"] = sets;
    }
    status
}
