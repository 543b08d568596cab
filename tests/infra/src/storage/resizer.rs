//! The resizer. A Filesystem volume is a directory, so only its objects have a size.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use super::Storage;
use super::provisioner::volume_name;
use super::pvc::{is_block, is_bound};
use crate::informer::Change;
use crate::virt_handler::parse_bytes;

/// Grows the PV of each PVC that requests more than it has.
pub(super) async fn run(storage: Arc<Storage>) {
    let mut changes = storage.ctx.pvcs.subscribe();
    while let Some(change) = changes.recv().await {
        if let Change::Applied(pvc) = change
            && let Some(size) = larger_request(&pvc)
            && storage.class_of(&pvc).is_some()
            && let Err(error) = grow(&storage.ctx.clients.storage, &pvc, size).await
        {
            tracing::warn!(pvc = pvc.name_any(), %error, "resizing failed");
        }
    }
}

fn larger_request(pvc: &PersistentVolumeClaim) -> Option<&str> {
    let requests = pvc.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    let capacity = pvc.status.as_ref()?.capacity.as_ref()?;
    let (wanted, current) = (&requests.get("storage")?.0, &capacity.get("storage")?.0);
    let is_larger = parse_bytes(wanted)? > parse_bytes(current)?;
    (is_larger && is_bound(pvc) && !is_block(pvc)).then_some(wanted)
}

async fn grow(client: &Client, pvc: &PersistentVolumeClaim, size: &str) -> kube::Result<()> {
    let patch = |part: &str| Patch::Merge(json!({part: {"capacity": {"storage": size}}}));
    let (params, namespace) = (PatchParams::default(), pvc.namespace().unwrap_or_default());
    Api::<PersistentVolume>::all(client.clone())
        .patch(&volume_name(pvc), &params, &patch("spec"))
        .await?;
    Api::<PersistentVolumeClaim>::namespaced(client.clone(), &namespace)
        .patch_status(&pvc.name_any(), &params, &patch("status"))
        .await
        .map(drop)
}
