//! Reads the specs of PVCs, which the stores leave out.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};

use crate::error::Error;
use crate::infra_api::InfraApi;

/// Returns the spec of a PVC that can hold the data of the PVC `name`.
pub(crate) async fn claim_like(
    infra: InfraApi<'_>,
    namespace: &str,
    name: &str,
) -> Result<Value, Error> {
    let pvc: Option<PersistentVolumeClaim> = infra.read(namespace, name).await?;
    let pvc = json!(pvc.ok_or_else(|| Error::Gone(format!("PVC {name} no longer exists")))?);
    let spec = &pvc["spec"];
    // A provisioner may round the size up, and a snapshot needs all of it.
    let size = pvc.pointer("/status/capacity/storage");
    let size = size.unwrap_or(&spec["resources"]["requests"]["storage"]);
    Ok(json!({
        "storageClassName": spec["storageClassName"], "volumeMode": spec["volumeMode"],
        "accessModes": spec["accessModes"], "resources": { "requests": { "storage": size } },
    }))
}
