//! Translates a VMI into a [`MachineSpec`].

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::Value;

use super::migratable::pvc_name;
use super::seed::seed;
use crate::machine::MachineSpec;
use crate::network::{Binding, Port};
use crate::node_image::NodeImage;
use crate::storage::HOTPLUG_DIR;

/// Reads a Secret by name and returns the value of the first matching key.
pub type SecretReader<'a> = &'a dyn Fn(&str, &[&str]) -> Option<Vec<u8>>;

/// Inputs of a machine spec besides the VMI.
pub struct MachineInputs<'a> {
    /// Namespace of the VMI.
    pub namespace: &'a str,
    /// IP of the launcher Pod.
    pub address: Ipv4Addr,
    /// Looks up the node image on a disk. Fails if the disk is not bootable.
    pub image: &'a dyn Fn(&Path) -> anyhow::Result<NodeImage>,
    /// Looks up the directory of a PVC. Returns `None` while the PVC is unbound.
    pub disk: &'a dyn Fn(&str) -> Option<PathBuf>,
    /// Reads Secrets in the VMI's namespace.
    pub secret: SecretReader<'a>,
    /// The machine's runtime directory.
    pub run: PathBuf,
}

/// Builds the machine spec for a VMI.
///
/// The first disk with a PVC is the root disk. The etcd disk has the serial `etcd`.
pub fn from_vmi(vmi: &Value, inputs: &MachineInputs<'_>) -> anyhow::Result<MachineSpec> {
    let name = string_at(vmi, "/metadata/name").context("the VMI has no name")?;
    let hostname = string_at(vmi, "/spec/hostname").unwrap_or(name);
    let mut disks = pvc_disks(vmi, inputs, |_| true)?.into_iter();
    let hotplugged = pvc_disks(vmi, inputs, |volume| {
        volume["dataVolume"]["hotpluggable"] == true
    })?;
    let volumes = hotplugged
        .into_iter()
        .filter_map(|(dir, serial)| Some((dir, Path::new(HOTPLUG_DIR).join(serial?))));
    let (disk, _) = disks.next().context("the VMI has no PVC to boot from")?;
    Ok(MachineSpec {
        id: format!("{}.{name}", inputs.namespace),
        hostname: hostname.to_owned(),
        cpus: cpus(vmi),
        memory_bytes: memory(vmi)?,
        address: inputs.address,
        binding: binding(vmi)?,
        mac: string_at(vmi, "/spec/domain/devices/interfaces/0/macAddress")
            .filter(|_| vmi.pointer("/spec/networks/0/multus").is_none())
            .map_or_else(|| mac_of(inputs.address), str::to_owned),
        image: (inputs.image)(&disk)?,
        disk,
        etcd_disk: disks.find_map(|(dir, serial)| (serial == Some("etcd")).then_some(dir)),
        volumes: volumes.collect(),
        secondary_nics: Vec::new(),
        shared: Vec::new(),
        seed: seed(vmi, hostname, inputs)?,
        run: inputs.run.clone(),
    })
}

/// Returns the directory and serial of each selected disk that is a PVC. Fails while one is unbound.
fn pvc_disks<'a>(
    vmi: &'a Value,
    inputs: &MachineInputs<'_>,
    select: fn(&Value) -> bool,
) -> anyhow::Result<Vec<(PathBuf, Option<&'a str>)>> {
    let list = |path| {
        vmi.pointer(path)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };
    let mut disks = Vec::new();
    for device in list("/spec/domain/devices/disks") {
        let volume = list("/spec/volumes").find(|volume| volume["name"] == device["name"]);
        if let Some(pvc) = volume.filter(|volume| select(volume)).and_then(pvc_name) {
            let dir = (inputs.disk)(pvc).with_context(|| format!("PVC {pvc} is not bound"))?;
            disks.push((dir, string_at(device, "/serial")));
        }
    }
    Ok(disks)
}

/// Returns the binding of the first interface. Unsupported bindings are rejected, because an
/// approximation would make tests meaningless.
pub fn binding(vmi: &Value) -> anyhow::Result<Binding> {
    let Some(interface) = vmi.pointer("/spec/domain/devices/interfaces/0") else {
        return Ok(Binding::Bridge);
    };
    if interface.get("bridge").is_some() {
        return Ok(Binding::Bridge);
    }
    anyhow::ensure!(
        interface.get("masquerade").is_some(),
        "only bridge and masquerade bindings are supported"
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
fn cpus(vmi: &Value) -> u32 {
    ["sockets", "cores", "threads"]
        .iter()
        .filter_map(|part| vmi.pointer("/spec/domain/cpu")?.get(part)?.as_u64())
        .filter_map(|count| u32::try_from(count).ok())
        .filter(|count| *count > 0)
        .product()
}

fn memory(vmi: &Value) -> anyhow::Result<u64> {
    let quantity = string_at(vmi, "/spec/domain/memory/guest")
        .or_else(|| string_at(vmi, "/spec/domain/resources/requests/memory"))
        .context("the VMI specifies no memory")?;
    parse_bytes(quantity).with_context(|| format!("invalid memory quantity {quantity}"))
}

/// Parses a byte quantity with a binary or decimal suffix.
pub fn parse_bytes(quantity: &str) -> Option<u64> {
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

/// Derives a unique MAC from the Pod IP. KubeVirt would reuse the MAC of the Pod's interface.
fn mac_of(address: Ipv4Addr) -> String {
    let [_, _, high, low] = address.octets();
    format!("02:67:63:4d:{high:02x}:{low:02x}")
}

/// Returns the string at a JSON pointer.
pub fn string_at<'a>(value: &'a Value, path: &str) -> Option<&'a str> {
    value.pointer(path).and_then(Value::as_str)
}

#[cfg(test)]
mod tests {
    use super::{MachineInputs, from_vmi, parse_bytes};
    use crate::network::{Binding, Port};
    use crate::node_image::NodeImage;
    use crate::virt_handler::seed::secrets;
    use rstest::rstest;
    use serde_json::{Value, json};
    use std::net::Ipv4Addr;
    use std::path::PathBuf;

    fn vmi() -> Value {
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

    fn translate(vmi: &Value, bound: bool) -> anyhow::Result<crate::machine::MachineSpec> {
        from_vmi(
            vmi,
            &MachineInputs {
                namespace: "guests",
                address: Ipv4Addr::new(10, 244, 1, 10),
                image: &|_| Ok(NodeImage::fake("v1.36.3", "sha256:0")),
                disk: &|pvc| bound.then(|| pvc.into()),
                secret: &|_, keys| (keys[0] == "userdata").then(|| b"#cloud-config".to_vec()),
                run: "/run".into(),
            },
        )
    }

    #[test]
    fn translates_vmi() {
        let machine = translate(&vmi(), true).unwrap();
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
        assert_eq!(secrets(&vmi()), ["s"]);
    }

    #[test]
    fn data_disk_is_not_used_for_etcd() {
        let mut vmi = vmi();
        vmi["spec"]["domain"]["devices"]["disks"][2]["serial"] = json!("data");
        let machine = translate(&vmi, true).unwrap();
        assert_eq!(machine.etcd_disk, None);
    }

    #[test]
    fn config_drive_has_uuid_and_hostname() {
        let mut vmi = vmi();
        vmi["spec"]["volumes"][0] =
            json!({"name": "seed", "cloudInitConfigDrive": {"secretRef": {"name": "s"}}});
        let seed = translate(&vmi, true).unwrap().seed;
        assert_eq!(seed.format, crate::machine::SeedFormat::ConfigDrive);
        let expected = json!({
            "hostname": "prod-cp-1",
            "instance_id": "prod-cp-1.guests",
            "uuid": "d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab",
        });
        assert_eq!(seed.meta_data, expected.to_string());
        assert_eq!(secrets(&vmi), ["s"]);
    }

    #[test]
    fn error_names_unbound_pvc() {
        let error = translate(&vmi(), false).unwrap_err();
        assert_eq!(error.to_string(), "PVC prod-cp-1 is not bound");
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
    #[case::unsupported(json!({"sriov": {}}), None)]
    fn uses_binding_of_first_interface(
        #[case] interface: Value,
        #[case] expected: Option<Binding>,
    ) {
        let mut vmi = vmi();
        vmi["spec"]["domain"]["devices"]["interfaces"] = json!([interface]);
        let binding = translate(&vmi, true).map(|machine| machine.binding);
        assert_eq!(binding.ok(), expected);
    }

    #[test]
    fn parses_quantities() {
        assert_eq!(parse_bytes("4Gi"), Some(4 << 30));
        assert_eq!(parse_bytes("512M"), Some(512_000_000));
        assert_eq!(parse_bytes("7"), Some(7));
        assert_eq!(parse_bytes("8G1"), None);
    }
}
