//! Reads and deletes the CSI driver's VolumeAttachments.

use std::collections::BTreeMap;

use guestcluster_planner::model::volumes::DRIVER;
use guestcluster_planner::model::volumes::attachments::Attachment;
use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::{Api, Client, ResourceExt};

use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

const PAGE_SIZE: u32 = 250;

/// Lists the driver's attachments. `is_volume` tells whether a DataVolume has this name.
pub(super) async fn attachments(
    guest: &GuestApi<'_>,
    machines: usize,
    is_volume: impl Fn(&str) -> bool,
) -> Result<Vec<Attachment>, Error> {
    with_probe_timeout(Box::pin(async {
        let client = guest.client().await?;
        let api = &Api::<VolumeAttachment>::all(client.clone());
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            Ok((page.iter().filter_map(attachment).collect(), page.metadata))
        };
        let lister = Lister::new(guest.calls, machines);
        let params = ListParams::default().limit(PAGE_SIZE);
        let mut all = lister
            .list_all("list VolumeAttachments", params, fetch)
            .await?;
        // Only a PV that the driver provisioned is named after its DataVolume.
        if !all.iter().all(|attachment| is_volume(&attachment.volume)) {
            let handles = volume_handles(client, &lister).await?;
            for attachment in &mut all {
                if let Some(handle) = handles.get(&attachment.volume) {
                    attachment.volume.clone_from(handle);
                }
            }
        }
        Ok(all)
    }))
    .await
}

/// Returns whether the kubelet may have the volume mounted.
pub(super) async fn may_use_volume(
    guest: &GuestApi<'_>,
    node: &str,
    volume: &str,
) -> Result<bool, Error> {
    let api = Api::<Node>::all(guest.client().await?);
    let node = guest.calls.read(&api, node).await.map_err(Error::Guest)?;
    let name = format!("kubernetes.io/csi/{DRIVER}^{volume}");
    let status = node.and_then(|node| node.status);
    Ok(status.is_none_or(|status| status.volumes_in_use.unwrap_or_default().contains(&name)))
}

/// Deletes a VolumeAttachment unless it has changed since it was read.
pub(super) async fn delete_attachment(
    guest: &GuestApi<'_>,
    attachment: &Attachment,
) -> Result<(), Error> {
    let api = Api::<VolumeAttachment>::all(guest.client().await?);
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: None,
        resource_version: Some(attachment.resource_version.clone()),
    });
    let call = format!("delete VolumeAttachment {}", attachment.name);
    let deletion = api.delete(&attachment.name, &params);
    match guest.calls.with_timeout(call, deletion).await {
        Err(error) if !error.is_not_found() => Err(Error::Guest(error)),
        _ => Ok(()),
    }
}

/// Returns the DataVolumes of the driver's PVs that have another name, by PV.
async fn volume_handles(
    client: Client,
    lister: &Lister<'_>,
) -> Result<BTreeMap<String, String>, Error> {
    let api = &Api::<PersistentVolume>::all(client);
    let handle = |volume: PersistentVolume| {
        let (name, csi) = (volume.name_any(), volume.spec?.csi?);
        (csi.driver == DRIVER && csi.volume_handle != name).then_some((name, csi.volume_handle))
    };
    let fetch = |params| async move {
        let page = api.list(&params).await?;
        Ok((
            page.items.into_iter().filter_map(handle).collect(),
            page.metadata,
        ))
    };
    let params = ListParams::default().limit(PAGE_SIZE);
    let handles = lister.list_all("list PersistentVolumes", params, fetch);
    Ok(handles.await?.into_iter().collect())
}

fn attachment(object: &VolumeAttachment) -> Option<Attachment> {
    let spec = Some(&object.spec).filter(|spec| spec.attacher == DRIVER)?;
    Some(Attachment {
        name: object.name_any(),
        resource_version: object.resource_version()?,
        node: spec.node_name.clone(),
        volume: spec.source.persistent_volume_name.clone()?,
        attached: object.metadata.deletion_timestamp.is_none()
            && object.status.as_ref().is_some_and(|status| status.attached),
    })
}
