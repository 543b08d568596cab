//! The machine that an instance asks for.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::Value;

use super::hardware::hardware;
use super::seed::seed;
use crate::machine::{DiskSource, MachineSpec};
use crate::network::{Binding, Port};
use crate::node_image::NodeImage;

/// Reads a value of a Secret, by name and the keys under which it may stand.
pub type SecretReader<'a> = &'a dyn Fn(&str, &[&str]) -> Option<Vec<u8>>;

/// Everything about an instance that stands elsewhere.
pub struct Surroundings<'a> {
    /// The namespace of the instance.
    pub namespace: &'a str,
    /// The address of its Pod.
    pub address: Ipv4Addr,
    /// The node image on a disk; an error says that nothing on it boots.
    pub image: &'a dyn Fn(&Path) -> anyhow::Result<NodeImage>,
    /// The volume behind a PVC; none while the PVC is not bound.
    pub disk: &'a dyn Fn(&str) -> Option<DiskSource>,
    /// The Secrets of its namespace.
    pub secret: SecretReader<'a>,
    /// The folder of this run.
    pub run: PathBuf,
}

/// The machine for `instance`, an object of KubeVirt's API.
///
/// The first disk with a PVC is the root disk. The etcd disk is the one with the serial `etcd`.
pub fn machine(instance: &Value, around: &Surroundings<'_>) -> anyhow::Result<MachineSpec> {
    let name = text(instance, "/metadata/name").context("the instance has no name")?;
    let hostname = text(instance, "/spec/hostname").unwrap_or(name);
    let hardware = hardware(instance, around)?;
    let mut disks = hardware.disks.iter().filter_map(|disk| match &disk.source {
        DiskSource::Pvc { folder, .. } => Some((folder.clone(), disk.serial.as_deref())),
        DiskSource::CloudInit | DiskSource::Unsupported(_) => None,
    });
    let (disk, _) = disks
        .next()
        .context("the instance has no disk with a claim to boot from")?;
    Ok(MachineSpec {
        id: format!("{}.{name}", around.namespace),
        hostname: hostname.to_owned(),
        cpus: cpus(instance),
        memory_bytes: memory(instance)?,
        address: around.address,
        binding: binding(instance)?,
        mac: text(instance, "/spec/domain/devices/interfaces/0/macAddress")
            .map_or_else(|| mac_of(around.address), str::to_owned),
        image: (around.image)(&disk)?,
        disk,
        etcd_disk: disks.find_map(|(folder, serial)| (serial == Some("etcd")).then_some(folder)),
        hardware,
        seed: seed(instance, hostname, around)?,
        run: around.run.clone(),
    })
}

/// How the first interface is bound. Any binding that is not played is refused: one that is played wrong shows
/// nothing.
pub fn binding(instance: &Value) -> anyhow::Result<Binding> {
    let Some(interface) = instance.pointer("/spec/domain/devices/interfaces/0") else {
        return Ok(Binding::Bridge);
    };
    if interface.get("bridge").is_some() {
        return Ok(Binding::Bridge);
    }
    anyhow::ensure!(
        interface.get("masquerade").is_some(),
        "the machine host has no network binding but bridge and masquerade"
    );
    let ports = interface["ports"].as_array().map_or(&[][..], Vec::as_slice);
    let port = |port: &Value| {
        let number = port["port"].as_u64().and_then(|n| u16::try_from(n).ok());
        Some(Port {
            udp: port["protocol"] == "UDP",
            number: number?,
        })
    };
    Ok(Binding::Masquerade(ports.iter().filter_map(port).collect()))
}

/// Virtual CPUs: sockets × cores × threads.
fn cpus(instance: &Value) -> u32 {
    ["sockets", "cores", "threads"]
        .iter()
        .filter_map(|part| instance.pointer("/spec/domain/cpu")?.get(part)?.as_u64())
        .filter_map(|count| u32::try_from(count).ok())
        .filter(|count| *count > 0)
        .product()
}

fn memory(instance: &Value) -> anyhow::Result<u64> {
    let stated = text(instance, "/spec/domain/memory/guest")
        .or_else(|| text(instance, "/spec/domain/resources/requests/memory"))
        .context("the instance states no memory")?;
    bytes(stated).with_context(|| format!("{stated} is no amount of memory"))
}

/// A quantity of bytes with a binary or decimal suffix.
pub fn bytes(quantity: &str) -> Option<u64> {
    let split = quantity
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(quantity.len());
    let (number, suffix) = quantity.split_at(split);
    let factor: u64 = match suffix {
        // The API server writes a fractional size such as 1.1Gi in thousandths.
        "m" => return Some(number.parse::<u64>().ok()?.div_ceil(1000)),
        "" => 1,
        "k" => 1000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(factor)
}

/// The address that KubeVirt would take over from the Pod's interface: any, but one per Pod.
fn mac_of(address: Ipv4Addr) -> String {
    let [_, _, high, low] = address.octets();
    format!("02:67:63:4d:{high:02x}:{low:02x}")
}

/// The string at a JSON pointer.
pub fn text<'a>(value: &'a Value, path: &str) -> Option<&'a str> {
    value.pointer(path).and_then(Value::as_str)
}

#[cfg(test)]
mod tests {
    use super::{Surroundings, bytes, machine};
    use crate::handler::seed::secrets;
    use crate::machine::{DiskSource, Firmware};
    use crate::network::{Binding, Port};
    use crate::node_image::NodeImage;
    use rstest::rstest;
    use serde_json::{Value, json};
    use std::net::Ipv4Addr;
    use std::path::PathBuf;

    fn instance() -> Value {
        json!({
            "metadata": {"name": "prod-cp-1"},
            "spec": {
                "domain": {
                    "cpu": {"sockets": 1, "cores": 2, "threads": 1},
                    "memory": {"guest": "4Gi"},
                    "firmware": {"uuid": "d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab"},
                    "devices": {"disks": [{"name": "root"}, {"name": "seed"}, {"name": "etcd", "serial": "etcd"}]},
                },
                "volumes": [
                    {"name": "seed", "cloudInitNoCloud": {"secretRef": {"name": "s"}}},
                    {"name": "etcd", "dataVolume": {"name": "prod-cp-1-etcd"}},
                    {"name": "root", "dataVolume": {"name": "prod-cp-1"}},
                ],
            },
        })
    }

    fn plan(instance: &Value, bound: bool) -> anyhow::Result<crate::machine::MachineSpec> {
        machine(
            instance,
            &Surroundings {
                namespace: "guests",
                address: Ipv4Addr::new(10, 244, 1, 10),
                image: &|_| Ok(NodeImage::fake("v1.36.3", "sha256:0")),
                disk: &|claim| {
                    bound.then(|| DiskSource::Pvc {
                        folder: claim.into(),
                        bytes: 1 << 30,
                    })
                },
                secret: &|_, keys| (keys[0] == "userdata").then(|| b"#cloud-config".to_vec()),
                run: "/run".into(),
            },
        )
    }

    #[test]
    fn the_machine_is_what_the_instance_says() {
        let machine = plan(&instance(), true).unwrap();
        assert_eq!((machine.id.as_str(), machine.cpus), ("guests.prod-cp-1", 2));
        assert_eq!(machine.memory_bytes, 4 << 30);
        assert_eq!(machine.disk, PathBuf::from("prod-cp-1"));
        assert_eq!(machine.etcd_disk, Some(PathBuf::from("prod-cp-1-etcd")));
        assert!(
            machine
                .seed
                .meta_data
                .contains("d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab")
        );
        assert_eq!(secrets(&instance()), ["s"]);
    }

    #[test]
    fn a_data_disk_is_not_used_for_etcd() {
        let mut instance = instance();
        instance["spec"]["domain"]["devices"]["disks"][2]["serial"] = json!("data");
        let machine = plan(&instance, true).unwrap();
        assert_eq!(machine.etcd_disk, None);
        assert_eq!(machine.hardware.disks[1].source, DiskSource::CloudInit);
        assert_eq!(machine.hardware.disks[2].serial.as_deref(), Some("data"));
    }

    #[rstest]
    #[case(json!({}), Firmware::Bios)]
    #[case(json!({"efi": {}}), Firmware::SecureBoot)]
    #[case(json!({"efi": {"secureBoot": false}}), Firmware::Efi)]
    fn efi_defaults_to_secure_boot(#[case] bootloader: Value, #[case] expected: Firmware) {
        let mut instance = instance();
        instance["spec"]["domain"]["firmware"]["bootloader"] = bootloader;
        assert_eq!(plan(&instance, true).unwrap().hardware.firmware, expected);
    }

    #[test]
    fn a_config_drive_tells_the_uuid_and_the_host_name() {
        let mut instance = instance();
        instance["spec"]["volumes"][0] =
            json!({"name": "seed", "cloudInitConfigDrive": {"secretRef": {"name": "s"}}});
        let seed = plan(&instance, true).unwrap().seed;
        assert_eq!(seed.format, crate::machine::SeedFormat::ConfigDrive);
        let expected = json!({
            "hostname": "prod-cp-1",
            "instance_id": "prod-cp-1.guests",
            "uuid": "d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab",
        });
        assert_eq!(seed.meta_data, expected.to_string());
        assert_eq!(secrets(&instance), ["s"]);
    }

    #[test]
    fn a_claim_that_is_not_bound_is_named() {
        let error = plan(&instance(), false).unwrap_err();
        assert_eq!(error.to_string(), "claim prod-cp-1 is not bound");
    }

    #[rstest]
    #[case::bridge(json!({"bridge": {}}), Some(Binding::Bridge))]
    #[case::all_ports(json!({"masquerade": {}}), Some(Binding::Masquerade(vec![])))]
    #[case::listed_ports(
        json!({"masquerade": {}, "ports": [{"port": 6443}, {"port": 53, "protocol": "UDP"}]}),
        Some(Binding::Masquerade(vec![
            Port { udp: false, number: 6443 },
            Port { udp: true, number: 53 },
        ])))]
    #[case::not_played(json!({"sriov": {}}), None)]
    fn a_machine_is_bound_as_its_first_interface_says(
        #[case] interface: Value,
        #[case] expected: Option<Binding>,
    ) {
        let mut instance = instance();
        instance["spec"]["domain"]["devices"]["interfaces"] = json!([interface]);
        let binding = plan(&instance, true).map(|machine| machine.binding);
        assert_eq!(binding.ok(), expected);
    }

    #[test]
    fn amounts_of_memory_are_read() {
        assert_eq!(bytes("4Gi"), Some(4 << 30));
        assert_eq!(bytes("512M"), Some(512_000_000));
        assert_eq!(bytes("7"), Some(7));
        assert_eq!(bytes("8G1"), None);
    }
}
