//! Repairs VolumeAttachments, and issues the CSI controller's kubeconfig.

use guestcluster_api::names;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_pki::ClientProfile;
use guestcluster_planner::model::action::VersionedRef;
use guestcluster_planner::model::volumes::attachments::Mismatch;
use http::Request;
use serde_json::{Value, json};

use super::guest_api;
use crate::controllers::guest_cluster::execute::credentials::Credentials;
use crate::controllers::guest_cluster::execute::objects::Objects;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets::API_SERVER_SAN;
use crate::error::Error;

pub(crate) async fn repair_attachment(
    objects: Objects<'_>,
    guest: GuestWriter<'_>,
    mismatch: &Mismatch,
    state: &mut ClusterState,
) -> Result<(), Error> {
    match mismatch {
        Mismatch::Stale(attachment) => {
            // The driver would unplug a volume that only a stale cache has missed.
            let vmis = &objects.run.observed.vmis;
            if vmis.contains_key(&attachment.node) {
                ensure_lacks(objects, &attachment.node, &attachment.volume).await?;
            }
            guest
                .write(state, async |api| {
                    guest_api::delete_attachment(api, attachment).await
                })
                .await?;
        }
        Mismatch::Orphaned { machine, volume } => unplug(objects, machine, volume).await?,
    }
    // Unplugging takes a while, during which it must not be repeated.
    state.volume_attachments.first_seen.remove(mismatch);
    Ok(())
}

async fn ensure_lacks(objects: Objects<'_>, machine: &str, volume: &str) -> Result<(), Error> {
    let namespace = &objects.run.scope.key.namespace;
    let vmi: Option<VirtualMachineInstance> = objects.infra.read(namespace, machine).await?;
    let status = vmi.and_then(|vmi| vmi.status).unwrap_or_default();
    if status.hotplugged.iter().any(|name| name == volume) {
        return Err(Error::Gone(format!("{machine} has volume {volume} again")));
    }
    Ok(())
}

/// Makes the request that the driver makes to detach a volume.
async fn unplug(objects: Objects<'_>, machine: &str, volume: &str) -> Result<(), Error> {
    let path = format!(
        "/apis/subresources.kubevirt.io/v1/namespaces/{}/virtualmachines/{machine}/removevolume",
        objects.run.scope.key.namespace
    );
    let request = Request::put(path)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(json!({ "name": volume }).to_string().into_bytes())
        .map_err(|error| Error::Malformed(error.to_string()))?;
    let call = format!("unplug volume {volume} from {machine}");
    let response = objects.infra.client.request_text(request);
    objects.infra.writer.with_timeout(call, response).await?;
    Ok(())
}

/// Writes the kubeconfig of a controller beside the VMs. It bypasses the load balancer and its source ranges.
pub(crate) async fn issue_kubeconfig(
    credentials: Credentials<'_>,
    profile: ClientProfile,
    metadata: &Value,
    previous: Option<&VersionedRef>,
) -> Result<(), Error> {
    let scope = credentials.objects.run.scope;
    let (key, port) = (scope.key, scope.desired.endpoint().port);
    let address = format!(
        "{}.{}.svc:{port}",
        names::endpoint_service(&key.name),
        key.namespace
    );
    let (metadata, data) = credentials
        .kubeconfig(profile, &address, Some(API_SERVER_SAN), metadata)
        .await?;
    credentials
        .write_kubeconfig(metadata, previous, &data)
        .await
}
