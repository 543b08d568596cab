//! Renders the DataVolume of a node image, and its builder.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::spec::{Disk, Toleration};
use guestcluster_bootstrap::{Error, USER_DATA_KEY, bake};
use serde_json::{Value, json};

use super::image::{image_volume, source_in};
use super::machine::network_data;
use super::{flannel, object};
use crate::model::action::{Kind, Object};
use crate::model::baking::{BakeSettings, NodeImage, Record};
use crate::model::desired::Settings;

/// Renders the import of the base disk.
pub(crate) fn data_volume(settings: &BakeSettings, disk: &Disk, record: &Record) -> Object {
    let image = &record.image;
    let (field, source) = source_in(&image.namespace, &settings.base());
    let labels = json!({
        labels::MANAGED_BY: labels::OPERATOR,
        labels::DISK: labels::DISK_BAKED,
        labels::IMAGE: image.version,
    });
    let metadata = json!({ "name": image.name, "namespace": image.namespace, "labels": labels });
    let mut volume = image_volume(metadata, json!({ field: source }), disk);
    volume.body["metadata"]["annotations"][labels::BAKE] = json!(record).to_string().into();
    volume
}

/// Renders the builder's user-data Secret and VM. They have the image's name, and go with it.
pub(crate) fn builder(
    settings: &Settings,
    image: &NodeImage,
    tolerations: &[Toleration],
) -> Result<[Object; 2], Error> {
    let (site, status) = (&settings.node_images, image.status());
    // The chart's admission policy requires the last three of every VM.
    let labels = json!({
        labels::MANAGED_BY: labels::OPERATOR,
        labels::IMAGE: status.version,
        labels::TENANT: status.namespace,
        labels::CLUSTER: status.name,
        labels::ROLE: Role::Worker.as_str(),
    });
    let metadata = json!({
        "name": status.name,
        "namespace": status.namespace,
        "labels": labels,
        "ownerReferences": [{
            "apiVersion": Kind::DataVolume.api_version(),
            "kind": Kind::DataVolume.name(),
            "name": status.name,
            "uid": image.disk.meta.uid,
        }],
    });
    let optional = [
        flannel::IMAGE,
        &settings.csi.driver_image,
        &settings.csi.registrar_image,
    ];
    let user_data = bake::user_data(&site.sources, status.version.parse()?, &optional)?;
    let secret = Object {
        kind: Kind::Secret,
        name: status.name.clone(),
        body: json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": metadata,
            "stringData": { USER_DATA_KEY: user_data.expose() },
        }),
    };
    let mut template = json!({ "metadata": { "labels": labels }, "spec": vmi_spec(settings, &status.name, tolerations) });
    settings.helper_pods.apply_to_vmi(&mut template);
    // A second boot would find a half-made disk.
    let spec = json!({ "runStrategy": "Once", "template": template });
    Ok([secret, object(Kind::VirtualMachine, &metadata, &spec)])
}

fn vmi_spec(settings: &Settings, name: &str, tolerations: &[Toleration]) -> Value {
    let site = &settings.node_images;
    let cloud_init = json!({ "secretRef": { "name": name }, "networkData": network_data(settings.infra_pod_mtu) });
    let mut volumes = vec![
        json!({ "name": "root", "dataVolume": { "name": name } }),
        json!({ "name": "cloud-init", "cloudInitNoCloud": cloud_init }),
    ];
    // cloud-init would copy a password in the user-data to the root disk.
    if !site.sources.proxy_secret.is_empty() {
        volumes.push(
            json!({ "name": "proxy", "secret": { "secretName": site.sources.proxy_secret } }),
        );
    }
    let disk = |volume: &Value| json!({ "name": volume["name"], "serial": volume["name"], "disk": { "bus": "virtio" } });
    let size = json!({ "cpu": "2", "memory": "2Gi" });
    json!({
        "evictionStrategy": "None",
        "nodeSelector": site.node_selector,
        "tolerations": tolerations,
        "domain": {
            "cpu": { "cores": 2 },
            "resources": { "requests": size, "limits": size },
            "devices": {
                // A stock GRUB may not boot without one.
                "autoattachGraphicsDevice": true,
                "logSerialConsole": true,
                "rng": {},
                "disks": volumes.iter().map(disk).collect::<Value>(),
                // Every site permits this binding.
                "interfaces": [{ "name": "default", "masquerade": {}, "model": "virtio" }],
            },
        },
        "networks": [{ "name": "default", "pod": {} }],
        "volumes": volumes,
    })
}
