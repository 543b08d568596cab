//! `kubectl guestcluster undrain`: undoes a `kubectl drain`.

use anyhow::{Context as _, Result, bail};
use clap::Args;
use guestcluster_api::labels;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use k8s_openapi::api::core::v1::Node;
use kube::core::Request;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;

use crate::connection::{Connection, explain, list, server_error};
use crate::guests::object_name;

/// Undo a stuck `kubectl drain`: uncordon the host, and cancel the evictions of its guest machines.
///
/// Interrupt `kubectl drain` first, or it evicts them again. Machines that have moved stay where
/// they are.
#[derive(Args)]
pub struct Options {
    /// Name of the host.
    #[arg(value_parser = object_name)]
    host: String,
}

pub async fn run(connection: &Connection, Options { host }: &Options) -> Result<()> {
    let (client, _) = connection.open().await?;
    let nodes = Api::<Node>::all(client.clone());
    let node = nodes.get_metadata_opt(host).await.map_err(server_error)?;
    let node = node.with_context(|| format!("there is no host {host}"))?;
    if let Some(name) = node.annotations().get(labels::CORDONED_BY) {
        bail!("HostMaintenance {name} is draining {host}: delete it instead");
    }
    let vmis = list(
        Api::<VirtualMachineInstance>::all(client.clone()),
        Some(labels::MACHINE),
    )
    .await;
    let vmis = vmis.map_err(explain::<VirtualMachineInstance>)?;
    nodes.uncordon(host).await.map_err(server_error)?;
    println!("Uncordoned {host}");
    for vmi in vmis {
        if vmi
            .status
            .as_ref()
            .and_then(|status| status.evacuation_node_name.as_ref())
            != Some(host)
        {
            continue;
        }
        let (namespace, name) = (vmi.namespace().unwrap_or_default(), vmi.name_any());
        let plural = VirtualMachineInstance::plural(&());
        let path = format!("/apis/subresources.kubevirt.io/v1/namespaces/{namespace}/{plural}");
        let body = json!({ "evacuationNodeName": host })
            .to_string()
            .into_bytes();
        let request = Request::new(path).replace_subresource(
            "evacuate/cancel",
            &name,
            &kube::api::PostParams::default(),
            body,
        )?;
        let cancelled = client.request_text(request).await;
        if matches!(&cancelled, Err(kube::Error::Api(status)) if status.code == 404) {
            println!(
                "{namespace}/{name} is gone, or KubeVirt is older than v1.7 and keeps its eviction mark"
            );
            continue;
        }
        cancelled
            .map_err(server_error)
            .with_context(|| format!("cannot cancel the eviction of {namespace}/{name}"))?;
        println!("Cancelled the eviction of {namespace}/{name}");
    }
    Ok(())
}
