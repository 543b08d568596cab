//! The disks and the image of a KubevirtMachineTemplate.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{
    DataDisk, Disk, Image, ImageDataSource, ImageHttp, ImagePvc, Machine, PullMethod,
};
use serde_json::Value;

use super::value::{VM, vmi_spec};
use super::value::{list, parsed, text};

/// The CRD's limits on data disks.
const MAX_DATA_DISKS: usize = 8;
const MAX_SERIAL: usize = 20;

/// Fills in the machine's disks, and returns the names of the volumes that were read.
pub(super) fn read(template: &Value, role: Role, machine: &mut Machine) -> Vec<Value> {
    let root = root_volume(template);
    let mut read = Vec::new();
    if let Some(disk) = disk(root_spec(template)) {
        machine.root_disk = disk;
        read.push(root["name"].clone());
    }
    let vmi = vmi_spec(template);
    for volume in list(vmi, "/volumes").iter().filter(|entry| *entry != root) {
        let spec = data_volume(template, volume);
        let Some(disk) = disk(spec).filter(|_| spec["source"]["blank"].is_object()) else {
            continue;
        };
        let mut devices = list(vmi, "/domain/devices/disks").iter();
        let device = devices
            .find(|entry| entry["name"] == volume["name"])
            .unwrap_or(volume);
        let volume_name = volume["name"].as_str().unwrap_or_default();
        let name = device["serial"]
            .as_str()
            .filter(|serial| is_serial(serial))
            .unwrap_or(volume_name);
        let is_etcd =
            name == "etcd" || volume_name.contains("etcd") && !volume_name.starts_with("data-");
        if is_etcd && role == Role::ControlPlane && machine.etcd_disk.is_none() {
            machine.etcd_disk = Some(disk);
        } else if name != "etcd" && is_serial(name) && machine.data_disks.len() < MAX_DATA_DISKS {
            machine.data_disks.push(DataDisk {
                name: name.to_owned(),
                disk,
            });
        } else {
            continue;
        }
        read.push(volume["name"].clone());
    }
    read
}

fn is_serial(name: &str) -> bool {
    super::validity::is_valid_name(name, MAX_SERIAL)
}

/// The volume that the VM boots from.
pub(super) fn root_volume(template: &Value) -> &Value {
    let vmi = vmi_spec(template);
    let disks = list(vmi, "/domain/devices/disks").iter();
    let first = disks.min_by_key(|disk| disk["bootOrder"].as_u64().unwrap_or(u64::MAX));
    let mut volumes = list(vmi, "/volumes").iter();
    volumes
        .find(|volume| first.is_none_or(|disk| disk["name"] == volume["name"]))
        .unwrap_or(&Value::Null)
}

fn root_spec(template: &Value) -> &Value {
    data_volume(template, root_volume(template))
}

/// The spec of the volume's entry in `dataVolumeTemplates`.
fn data_volume<'a>(template: &'a Value, volume: &Value) -> &'a Value {
    let name = volume
        .pointer("/dataVolume/name")
        .or_else(|| volume.pointer("/persistentVolumeClaim/claimName"));
    let mut all = list(template, &format!("{VM}/spec/dataVolumeTemplates")).iter();
    let found = all.find(|entry| volume.is_null() || entry.pointer("/metadata/name") == name);
    found.map_or(&Value::Null, |entry| &entry["spec"])
}

fn disk(spec: &Value) -> Option<Disk> {
    let storage = spec.get("storage").or_else(|| spec.get("pvc"))?;
    Some(Disk {
        size: text(storage, "/resources/requests/storage").unwrap_or_else(|| Disk::default().size),
        storage_class_name: text(storage, "/storageClassName"),
        access_mode: parsed(storage, "/accessModes/0"),
        volume_mode: parsed(storage, "/volumeMode"),
    })
}

/// The source of the root disk.
pub(super) fn image(template: &Value) -> Image {
    let at = |path: &str| text(root_spec(template), path).filter(|text| !text.is_empty());
    let namespace =
        |path: &str| at(path).filter(|other| template["metadata"]["namespace"] != **other);
    let remote = |key: &str| {
        at(&format!("/source/registry/{key}")).or_else(|| at(&format!("/source/http/{key}")))
    };
    // A containerDisk is pulled by the host, with the host's credentials and mirrors.
    let container = text(root_volume(template), "/containerDisk/image");
    let by_node = container.is_some() || remote("pullMethod").as_deref() == Some("node");
    let registry = at("/source/registry/url").or(container);
    Image {
        registry: registry.map(|url| url.trim_start_matches("docker://").to_owned()),
        pvc: at("/source/pvc/name").map(|name| ImagePvc {
            name,
            namespace: namespace("/source/pvc/namespace"),
        }),
        http: at("/source/http/url").map(|url| ImageHttp {
            url,
            checksum: remote("checksum").unwrap_or_default(),
        }),
        data_source: at("/sourceRef/name").map(|name| ImageDataSource {
            name,
            namespace: namespace("/sourceRef/namespace"),
        }),
        pull_secret: remote("secretRef"),
        ca_config_map: remote("certConfigMap").filter(|_| !by_node),
        pull_method: if by_node {
            PullMethod::Node
        } else {
            PullMethod::Pod
        },
    }
}
