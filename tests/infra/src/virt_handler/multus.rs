//! Resolves the networks that virt-controller requests for a launcher Pod, as Multus would.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Pod;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

use crate::machine::SecondaryNic;

#[derive(serde::Deserialize)]
struct Selection {
    name: String,
    namespace: String,
    mac: String,
}

/// Returns the Pod's secondary NICs. Only the bridge plugin and explicit MACs are supported.
pub async fn nics(client: &Client, pod: &Pod) -> Result<Vec<SecondaryNic>> {
    let requested = pod
        .annotations()
        .get("k8s.v1.cni.cncf.io/networks")
        .map_or("[]", String::as_str);
    let requested: Vec<Selection> =
        serde_json::from_str(requested).context("unsupported network selection")?;
    let kind = GroupVersionKind::gvk("k8s.cni.cncf.io", "v1", "NetworkAttachmentDefinition");
    let resource = ApiResource::from_gvk_with_plural(&kind, "network-attachment-definitions");
    let mut nics = Vec::new();
    for Selection {
        name,
        namespace,
        mac,
    } in requested
    {
        let attachment =
            Api::<DynamicObject>::namespaced_with(client.clone(), &namespace, &resource)
                .get(&name)
                .await?;
        let config: Value =
            serde_json::from_str(attachment.data["spec"]["config"].as_str().unwrap_or("{}"))?;
        let bridge = config["bridge"]
            .as_str()
            .with_context(|| format!("network {name} names no bridge"))?;
        nics.push(SecondaryNic {
            link: format!("eth{}", nics.len() + 1),
            mac,
            bridge: bridge.to_owned(),
        });
    }
    Ok(nics)
}
